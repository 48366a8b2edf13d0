use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Mutex as StdMutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use redb::{BackendError, DatabaseError, ReadableTable};
use tempfile::TempDir;

use super::table::ENTRIES;
use super::*;
use crate::disk::DataFolder;
use crate::disk::tests::{TestRootKey, identity, open, options};
use crate::disk_space::{DiskCalls, Reserve};

const ALL: usize = usize::MAX;

fn record(term: u64, index: u64, payload: &str) -> LogRecord {
    let log_id = Bytes::from(format!("{term}-{index}"));
    LogRecord {
        index,
        term,
        log_id,
        payload: Bytes::copy_from_slice(payload.as_bytes()),
    }
}

fn records(term: u64, range: Range<u64>) -> Vec<LogRecord> {
    range
        .map(|index| record(term, index, &format!("payload {term}/{index}")))
        .collect()
}

async fn append(log: &LogStore, records: Vec<LogRecord>) {
    let (done, waiting) = oneshot::channel();
    log.append(records, move |result| done.send(result).unwrap())
        .await
        .unwrap();
    waiting.await.unwrap().unwrap();
}

/// Copies the log as a kill at this moment would leave it. The store must not be writing.
fn killed(folder: &Path) -> TempDir {
    let copy = TempDir::new().unwrap();
    fs::copy(folder.join("log.redb"), copy.path().join("log.redb")).unwrap();
    copy
}

/// Modifies the entries table of a closed log directly.
fn edit(folder: &Path, change: impl FnOnce(&mut redb::Table<'_, u64, &'static [u8]>)) {
    let database = table::open_database(&folder.join("log.redb"), 1 << 20, &Reserve::none(folder)).unwrap();
    let transaction = database.begin_write().unwrap();
    change(&mut transaction.open_table(ENTRIES).unwrap());
    transaction.commit().unwrap();
}

/// Controls and observes an in-memory disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestDisk {
    /// Whether syncs fail from now on.
    pub(crate) failing: Arc<AtomicBool>,
    syncs: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct TestBackend {
    memory: redb::backends::InMemoryBackend,
    disk: TestDisk,
}

impl redb::StorageBackend for TestBackend {
    fn len(&self) -> Result<u64, BackendError> {
        self.memory.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.memory.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.memory.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.disk.syncs.fetch_add(1, Ordering::SeqCst);
        if self.disk.failing.load(Ordering::SeqCst) {
            return Err(io::Error::other("fsync failed").into());
        }
        self.memory.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.memory.write(offset, data)
    }
}

/// Creates an empty log on an in-memory disk.
pub(crate) fn log_on_test_disk(options: LogOptions) -> (LogStore, TestDisk) {
    let disk = TestDisk::default();
    let memory = redb::backends::InMemoryBackend::new();
    let backend = TestBackend {
        memory,
        disk: disk.clone(),
    };
    let database = redb::Builder::new().create_with_backend(backend).unwrap();
    table::create_tables(&database).unwrap();
    let cipher = Arc::new(StorageCipher::new(zeroize::Zeroizing::new([1; 32]), 1));
    (
        LogStore::start(database, cipher, options, Reserve::none(Path::new(""))).unwrap(),
        disk,
    )
}

#[test]
fn vote_is_visible_before_its_callback_runs() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    let log = disk.log();
    let (sender, shown) = std::sync::mpsc::channel();
    for number in 0..10 {
        let vote = Bytes::copy_from_slice(&[number]);
        let (sender, seen) = (sender.clone(), log.clone());
        // This callback runs on the writer thread at the moment a caller would be notified.
        let done = Box::new(move |_| sender.send(seen.vote()).unwrap());
        let saving = Operation::SaveVote {
            vote: vote.clone(),
            done,
        };
        log.enqueue(saving, |_| ()).unwrap();
        assert_eq!(shown.recv_timeout(Duration::from_secs(60)).unwrap(), Some(vote));
    }
}

#[tokio::test]
async fn flushed_data_survives_reopening() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..10)).await;
    disk.log().save_vote(Bytes::from_static(b"vote 7")).await.unwrap();
    disk.log()
        .save_committed(Some(Bytes::from_static(b"1-9")))
        .unwrap();
    drop(disk);
    let disk = open(folder.path());
    let log = disk.log();
    assert_eq!(log.read(0..100, ALL).await.unwrap(), records(1, 0..10));
    assert_eq!(log.vote().unwrap(), "vote 7");
    assert_eq!(log.committed().unwrap(), "1-9");
    assert_eq!(log.last(), Some(record(1, 9, "").mark()));
    assert_eq!(log.first_index(), Some(0));
    assert_eq!(log.flushed_index(), Some(9));
}

#[tokio::test]
async fn acknowledged_entries_survive_a_kill() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    for index in 0..20 {
        append(disk.log(), records(1, index..index + 1)).await;
        let copy = killed(folder.path());
        let survivor = open(copy.path());
        assert_eq!(survivor.log().last().unwrap().index, index);
    }
}

#[tokio::test]
async fn unflushed_entries_are_readable_with_no_cache() {
    let folder = TempDir::new().unwrap();
    let no_memory = LogOptions {
        recent_bytes_max: 0,
        ..options()
    };
    let disk = DataFolder::open_or_format(folder.path(), &identity(1), &TestRootKey(9), no_memory).unwrap();
    for index in 0..200 {
        disk.log()
            .append(records(1, index..index + 1), |_| ())
            .await
            .unwrap();
        let start = index.saturating_sub(20);
        let read = disk.log().read(start..index + 1, ALL).await.unwrap();
        assert_eq!(read, records(1, start..index + 1));
    }
}

#[tokio::test]
async fn callbacks_run_in_append_order_after_the_sync() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    let log = disk.log().clone();
    let seen = Arc::new(StdMutex::new(Vec::new()));
    for index in 0..500 {
        let (seen, reader) = (Arc::clone(&seen), log.clone());
        let flushed = move |result: io::Result<()>| {
            result.unwrap();
            assert!(
                reader.flushed_index().unwrap() >= index,
                "the callback ran before the entry was durable"
            );
            seen.lock().unwrap().push(index);
        };
        log.append(records(1, index..index + 1), flushed).await.unwrap();
    }
    log.flush().await.unwrap();
    assert_eq!(*seen.lock().unwrap(), (0..500).collect::<Vec<u64>>());
}

#[tokio::test]
async fn saving_a_vote_also_flushes_earlier_appends() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    disk.log().append(records(1, 0..5), |_| ()).await.unwrap();
    disk.log().save_vote(Bytes::from_static(b"v")).await.unwrap();
    let survivor = killed(folder.path());
    let survivor = open(survivor.path());
    assert_eq!(survivor.log().last().unwrap().index, 4);
    assert_eq!(survivor.log().vote().unwrap(), "v");
}

#[tokio::test]
async fn saving_the_committed_id_causes_no_sync() {
    let (log, disk) = log_on_test_disk(options());
    append(&log, records(1, 0..1)).await;
    let before = disk.syncs.load(Ordering::SeqCst);
    append(&log, records(1, 1..2)).await;
    let of_one_append = disk.syncs.load(Ordering::SeqCst) - before;
    for _ in 0..1000 {
        log.save_committed(Some(Bytes::from_static(b"1-1"))).unwrap();
    }
    append(&log, records(1, 2..3)).await;
    assert_eq!(disk.syncs.load(Ordering::SeqCst) - before, 2 * of_one_append);
}

#[tokio::test]
async fn committed_id_is_durable_after_the_next_append() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..2)).await;
    disk.log()
        .save_committed(Some(Bytes::from_static(b"1-1")))
        .unwrap();
    append(disk.log(), records(1, 2..3)).await;
    let survivor = killed(folder.path());
    assert_eq!(open(survivor.path()).log().committed().unwrap(), "1-1");
}

#[tokio::test]
async fn truncate_then_append_shows_only_the_new_entries() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    let log = disk.log();
    log.append(records(1, 0..10), |_| ()).await.unwrap();
    log.truncate_after(Some(record(1, 4, "").mark())).await.unwrap();
    assert_eq!(log.last().unwrap().index, 4);
    assert_eq!(log.flushed_index(), Some(4));
    append(log, records(2, 5..8)).await;
    let expected = [records(1, 0..5), records(2, 5..8)].concat();
    assert_eq!(log.read(0..100, ALL).await.unwrap(), expected);
    drop(disk);
    assert_eq!(
        open(folder.path()).log().read(0..100, ALL).await.unwrap(),
        expected
    );
}

#[tokio::test]
async fn truncating_everything_leaves_an_empty_log() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..3)).await;
    disk.log().truncate_after(None).await.unwrap();
    assert_eq!(disk.log().last(), None);
    assert_eq!(disk.log().read(0..10, ALL).await.unwrap(), []);
    append(disk.log(), records(2, 0..1)).await;
    assert_eq!(disk.log().read(0..10, ALL).await.unwrap(), records(2, 0..1));
}

#[tokio::test]
async fn purge_removes_entries_and_stores_the_purge_point() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..10)).await;
    disk.log().purge_upto(record(1, 6, "").mark()).unwrap();
    assert_eq!(disk.log().read(0..100, ALL).await.unwrap(), records(1, 7..10));
    drop(disk);
    let disk = open(folder.path());
    assert_eq!(disk.log().purged(), Some(record(1, 6, "").mark()));
    assert_eq!(disk.log().first_index(), Some(7));
    assert_eq!(disk.log().read(0..100, ALL).await.unwrap(), records(1, 7..10));
}

#[tokio::test]
async fn purge_beyond_the_last_entry_advances_the_log_end() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..3)).await;
    disk.log().purge_upto(record(4, 100, "").mark()).unwrap();
    assert_eq!(disk.log().last().unwrap().index, 100);
    append(disk.log(), records(4, 101..103)).await;
    drop(disk);
    let disk = open(folder.path());
    assert_eq!(disk.log().read(0..200, ALL).await.unwrap(), records(4, 101..103));
}

#[tokio::test]
async fn out_of_order_append_is_rejected() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..3)).await;
    for start in [2, 4] {
        let refused = disk
            .log()
            .append(records(1, start..start + 1), |_| panic!("not to be called"))
            .await;
        assert!(matches!(
            refused,
            Err(StorageError::OutOfOrder { expected: 3, .. })
        ));
    }
}

#[tokio::test]
async fn read_respects_the_byte_limit_but_returns_one_entry() {
    let folder = TempDir::new().unwrap();
    let small_memory = LogOptions {
        recent_bytes_max: 2_000,
        ..options()
    };
    let disk =
        DataFolder::open_or_format(folder.path(), &identity(1), &TestRootKey(9), small_memory).unwrap();
    let big = "x".repeat(1_000);
    append(disk.log(), (0..20).map(|index| record(1, index, &big)).collect()).await;
    for start in 0..20 {
        assert_eq!(
            disk.log().read(start..20, 1).await.unwrap().len(),
            1,
            "from {start}"
        );
        let five = disk.log().read(start..20, 5_000).await.unwrap();
        assert_eq!(five.len() as u64, (20 - start).min(5), "from {start}");
        assert_eq!(five[0].index, start);
    }
    assert_eq!(disk.log().read(0..20, ALL).await.unwrap().len(), 20);
}

#[tokio::test]
async fn oversized_entry_is_rejected() {
    let folder = TempDir::new().unwrap();
    let small = LogOptions {
        entry_bytes_max: 10,
        ..options()
    };
    let disk = DataFolder::open_or_format(folder.path(), &identity(1), &TestRootKey(9), small).unwrap();
    let refused = disk.log().append(vec![record(1, 0, "eleven byte")], |_| ()).await;
    assert!(matches!(
        refused,
        Err(StorageError::TooLarge {
            bytes: 11,
            bytes_max: 10,
            ..
        })
    ));
}

#[tokio::test]
async fn append_waits_while_the_queue_is_full() {
    let folder = TempDir::new().unwrap();
    let small = LogOptions {
        queue_bytes_max: 1,
        batch_operations_max: 1,
        ..options()
    };
    let disk = DataFolder::open_or_format(folder.path(), &identity(1), &TestRootKey(9), small).unwrap();
    let waiting = Arc::new(AtomicUsize::new(0));
    for index in 0..50 {
        let counter = Arc::clone(&waiting);
        counter.fetch_add(1, Ordering::SeqCst);
        let flushed = move |_| {
            counter.fetch_sub(1, Ordering::SeqCst);
        };
        disk.log()
            .append(records(1, index..index + 1), flushed)
            .await
            .unwrap();
        assert!(waiting.load(Ordering::SeqCst) <= 2, "the queue exceeds its limit");
    }
}

#[tokio::test]
async fn payloads_are_not_readable_on_disk() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), vec![record(1, 0, "canary-of-the-payload")]).await;
    disk.log()
        .save_vote(Bytes::from_static(b"canary-of-the-vote"))
        .await
        .unwrap();
    drop(disk);
    let file = fs::read(folder.path().join("log.redb")).unwrap();
    assert!(!file.windows(9).any(|window| window == b"canary-of"));
}

#[tokio::test]
async fn edited_entry_is_detected() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..3)).await;
    drop(disk);
    edit(folder.path(), |entries| {
        let mut value = entries.get(1).unwrap().unwrap().value().to_vec();
        *value.last_mut().unwrap() ^= 1;
        entries.insert(1, value.as_slice()).unwrap();
    });
    let disk = open(folder.path());
    assert!(matches!(
        disk.log().read(0..3, ALL).await,
        Err(StorageError::Tampered(_))
    ));
    assert_eq!(disk.log().read(0..1, ALL).await.unwrap(), records(1, 0..1));
}

#[tokio::test]
async fn entry_moved_to_another_index_or_term_is_detected() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..4)).await;
    drop(disk);
    edit(folder.path(), |entries| {
        let moved = entries.get(0).unwrap().unwrap().value().to_vec();
        entries.insert(1, moved.as_slice()).unwrap();
        let mut of_another_term = entries.get(2).unwrap().unwrap().value().to_vec();
        of_another_term[..8].copy_from_slice(&9u64.to_be_bytes());
        entries.insert(2, of_another_term.as_slice()).unwrap();
    });
    let disk = open(folder.path());
    for index in [1, 2] {
        let read = disk.log().read(index..index + 1, ALL).await;
        assert!(matches!(read, Err(StorageError::Tampered(_))), "entry {index}");
    }
}

#[tokio::test]
async fn log_with_a_missing_entry_fails_to_open() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    append(disk.log(), records(1, 0..4)).await;
    drop(disk);
    edit(folder.path(), |entries| drop(entries.remove(2).unwrap()));
    let opened = DataFolder::open(folder.path(), &identity(1), &TestRootKey(9), options());
    assert!(matches!(opened.err(), Some(StorageError::Corrupt(_))));
}

#[test]
fn open_errors_name_the_file_and_the_remedy() {
    let refused = |kind: io::ErrorKind| DatabaseError::Storage(redb::StorageError::Io(kind.into()));
    let cases = [
        (
            refused(io::ErrorKind::PermissionDenied),
            "must belong to the user",
        ),
        (
            refused(io::ErrorKind::StorageFull),
            "free some space on this disk",
        ),
        (refused(io::ErrorKind::ReadOnlyFilesystem), "mounted read-only"),
        (DatabaseError::DatabaseAlreadyOpen, "in use by another process"),
        (refused(io::ErrorKind::UnexpectedEof), "storage is damaged"),
    ];
    for (error, expected) in cases {
        let damaged = expected.contains("damaged");
        let message = table::open_error(Path::new("/data/log.redb"), error).to_string();
        assert!(
            message.contains("/data/log.redb") && message.contains(expected),
            "{message}"
        );
        assert_eq!(message.contains("run `kmsctl recover`"), damaged, "{message}");
    }
}

/// A disk whose writes wait while the lock is held.
#[derive(Debug, Default)]
struct HeldDisk(StdMutex<()>);

impl DiskCalls for HeldDisk {
    fn write(&self, file: &fs::File, bytes: &[u8], offset: u64) -> io::Result<()> {
        let _turn = self.0.lock().unwrap();
        file.write_all_at(bytes, offset)
    }
}

#[tokio::test]
async fn long_purge_yields_to_writes_and_survives_a_crash() {
    let folder = TempDir::new().unwrap();
    let held = Arc::new(HeldDisk::default());
    let with_held_disk = LogOptions {
        disk: Arc::clone(&held) as _,
        ..options()
    };
    let disk =
        DataFolder::open_or_format(folder.path(), &identity(1), &TestRootKey(9), with_held_disk).unwrap();
    append(disk.log(), records(1, 0..20_000)).await;
    let mark = LogMark {
        index: 18_000,
        term: 1,
        log_id: Bytes::from_static(b"1-18000"),
    };
    disk.log().purge_upto(mark.clone()).unwrap();
    assert_eq!(disk.log().first_index(), Some(18_001));
    disk.log().save_vote(Bytes::from_static(b"passes")).await.unwrap();
    let copy = {
        let _nothing_is_written = held.0.lock().unwrap();
        killed(folder.path())
    };
    let crashed = open(copy.path());
    let purged = crashed.log().purged().unwrap().index;
    assert!(purged < mark.index, "the vote waited for the whole purge");
    assert_eq!(crashed.log().first_index(), Some(purged + 1));
    assert_eq!(crashed.log().vote(), Some(Bytes::from_static(b"passes")));

    drop(disk);
    let reopened = open(folder.path());
    assert_eq!(reopened.log().purged(), Some(mark));
    assert_eq!(reopened.log().last().unwrap().index, 19_999);
}

#[tokio::test]
async fn failed_sync_poisons_the_store_and_fails_all_writes() {
    let fatal_calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&fatal_calls);
    let fatal: FatalHook = Arc::new(move |_| {
        counter.fetch_add(1, Ordering::SeqCst);
    });
    let (log, disk) = log_on_test_disk(LogOptions { fatal, ..options() });
    append(&log, records(1, 0..1)).await;
    disk.failing.store(true, Ordering::SeqCst);
    let (sender, outcome) = oneshot::channel();
    log.append(records(1, 1..2), move |result| sender.send(result).unwrap())
        .await
        .unwrap();
    assert!(outcome.await.unwrap().is_err());
    assert_eq!(fatal_calls.load(Ordering::SeqCst), 1);
    disk.failing.store(false, Ordering::SeqCst);
    let vote = log.save_vote(Bytes::new()).await;
    assert!(matches!(vote, Err(StorageError::Poisoned(_))), "no retry");
    let appended = log.append(records(1, 2..3), |_| ()).await;
    assert!(matches!(appended, Err(StorageError::Poisoned(_))));
    assert_eq!(log.flushed_index(), Some(0));
}

#[tokio::test]
async fn callback_can_drop_the_last_handle() {
    let folder = TempDir::new().unwrap();
    let log = open(folder.path()).log().clone();
    let (sender, outcome) = oneshot::channel();
    let last = log.clone();
    let flushed = move |result: io::Result<()>| {
        drop(last);
        sender.send(result).unwrap();
    };
    log.append(records(1, 0..1), flushed).await.unwrap();
    drop(log);
    outcome.await.unwrap().unwrap();
}

#[tokio::test]
async fn queued_appends_share_a_sync() {
    let (log, disk) = log_on_test_disk(options());
    let (entered, has_entered) = oneshot::channel();
    let (release, released) = std::sync::mpsc::channel();
    // This callback blocks the writer thread while the other appends are queued.
    let block_writer = move |_| {
        entered.send(()).unwrap();
        released.recv().unwrap();
    };
    log.append(records(1, 0..1), block_writer).await.unwrap();
    has_entered.await.unwrap();
    let before = disk.syncs.load(Ordering::SeqCst);
    for index in 1..=200 {
        log.append(records(1, index..index + 1), |_| ()).await.unwrap();
    }
    release.send(()).unwrap();
    log.flush().await.unwrap();
    let syncs = disk.syncs.load(Ordering::SeqCst) - before;
    assert!((1..10).contains(&syncs), "{syncs} syncs");
}
