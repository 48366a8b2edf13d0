use std::collections::BTreeSet;
use std::time::Instant;

use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::disk::DataFolder;
use crate::disk::tests::{TestRootKey, identity, options};
use crate::log::{LogOptions, LogRecord};

const BLOCK_BYTES: u64 = 4096;
const RESERVE_BYTES: u64 = 16 << 20;

/// Simulates a disk of limited size. The first write to a block allocates it, and truncating the reserve file
/// frees its blocks.
#[derive(Debug)]
struct SmallDisk {
    folder: PathBuf,
    /// The allocated blocks, as (inode, block number).
    used: Mutex<BTreeSet<(u64, u64)>>,
    bytes_max: AtomicU64,
    /// Imitates a thin volume with a full pool, which accepts a write and then fails the sync.
    fails_syncs: AtomicBool,
}

impl SmallDisk {
    fn new(folder: &Path) -> Arc<Self> {
        Arc::new(Self {
            folder: folder.to_owned(),
            used: Mutex::default(),
            bytes_max: AtomicU64::new(1 << 30),
            fails_syncs: AtomicBool::new(false),
        })
    }

    fn used_bytes(&self) -> u64 {
        let mut used = self.used.lock().unwrap();
        if let Ok(reserve) = std::fs::metadata(self.folder.join(RESERVE_FILE)) {
            let end = reserve.len().div_ceil(BLOCK_BYTES);
            let freed = (reserve.ino(), end)..=(reserve.ino(), u64::MAX);
            used.extract_if(freed, |_| true).for_each(drop);
        }
        used.len() as u64 * BLOCK_BYTES
    }

    /// Simulates another process taking all free space.
    fn fill(&self) {
        self.bytes_max.store(self.used_bytes(), Ordering::Relaxed);
    }

    fn take(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        let before = self.used_bytes();
        let inode = file.metadata()?.ino();
        let mut used = self.used.lock().unwrap();
        let blocks = offset / BLOCK_BYTES..(offset + bytes).div_ceil(BLOCK_BYTES);
        let new: Vec<_> = blocks
            .map(|block| (inode, block))
            .filter(|block| !used.contains(block))
            .collect();
        if !new.is_empty() && before + new.len() as u64 * BLOCK_BYTES > self.bytes_max.load(Ordering::Relaxed)
        {
            return Err(io::ErrorKind::StorageFull.into());
        }
        used.extend(new);
        Ok(())
    }
}

impl DiskCalls for SmallDisk {
    fn free_bytes(&self, _folder: &Path) -> io::Result<Option<u64>> {
        let free = self
            .bytes_max
            .load(Ordering::Relaxed)
            .saturating_sub(self.used_bytes());
        Ok(Some(free))
    }

    fn allocate(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        self.take(file, offset, bytes)?;
        allocate_by_writing(file, offset, bytes)
    }

    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.take(file, offset, bytes.len() as u64)?;
        file.write_all_at(bytes, offset)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        if self.fails_syncs.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        file.sync_data()
    }
}

fn open_on(disk: &Arc<SmallDisk>) -> DataFolder {
    let options = LogOptions {
        reserve_bytes: RESERVE_BYTES,
        disk: disk.clone(),
        ..options()
    };
    DataFolder::open_or_format(&disk.folder, &identity(1), &TestRootKey(9), options).unwrap()
}

async fn append(folder: &DataFolder, index: u64) {
    let record = LogRecord {
        index,
        term: 1,
        log_id: Bytes::new(),
        payload: Bytes::from(vec![u8::try_from(index % 251).unwrap(); 20_000]),
    };
    folder.log().append(vec![record], |_| ()).await.unwrap();
    folder.log().flush().await.expect("a full disk fails no write");
}

fn count(folder: &DataFolder) -> usize {
    folder.log().read_blocking(0..u64::MAX, usize::MAX).unwrap().len()
}

#[tokio::test]
async fn log_uses_the_reserve_on_a_full_disk_and_recovers() {
    let path = TempDir::new().unwrap();
    let disk = SmallDisk::new(path.path());
    let folder = open_on(&disk);
    assert_eq!(folder.space().kept_aside_bytes, RESERVE_BYTES);
    append(&folder, 0).await;
    disk.fill();
    let mut next = 1;
    while folder.log().writable() == Writable::Everything {
        append(&folder, next).await;
        next += 1;
        assert!(next < 10_000, "the disk never became full");
    }
    let space = folder.space();
    assert!(
        space.refuses_changes && space.free_bytes < Some(1 << 20),
        "{space:?}"
    );
    assert_eq!(folder.log().writable(), Writable::Revocations);
    for index in next..next + 100 {
        append(&folder, index).await;
        folder
            .log()
            .save_vote(Bytes::from(index.to_string()))
            .await
            .unwrap();
    }
    next += 100;

    // The disk is still full after a restart.
    drop(folder);
    let folder = open_on(&disk);
    assert_ne!(folder.log().writable(), Writable::Everything);
    assert_eq!(count(&folder) as u64, next);
    append(&folder, next).await;

    disk.bytes_max.store(1 << 30, Ordering::Relaxed);
    let since = Instant::now();
    while folder.log().writable() != Writable::Everything {
        assert!(since.elapsed() < Duration::from_secs(60), "{:?}", folder.space());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(folder.space().kept_aside_bytes, RESERVE_BYTES);
    append(&folder, next + 1).await;
    assert_eq!(count(&folder) as u64, next + 2);
}

/// The writes that keep the node in its Raft group are the last to be restricted.
#[tokio::test]
async fn writable_level_drops_in_steps_as_the_reserve_shrinks() {
    let path = TempDir::new().unwrap();
    let disk = SmallDisk::new(path.path());
    let folder = open_on(&disk);
    disk.fill();
    let mut seen = vec![folder.log().writable()];
    for index in 0.. {
        append(&folder, index).await;
        let writable = folder.log().writable();
        if seen.last() != Some(&writable) {
            seen.push(writable);
        }
        if writable == Writable::Membership {
            break;
        }
    }
    assert_eq!(
        seen,
        [
            Writable::Everything,
            Writable::Revocations,
            Writable::SmallRevocations,
            Writable::Removals,
            Writable::Accepted,
            Writable::Membership
        ]
    );
    // Each vote overwrites the previous one, so votes do not exhaust the reserve.
    for number in 0..1_000 {
        folder
            .log()
            .save_vote(Bytes::from(number.to_string()))
            .await
            .unwrap();
    }
    assert!(folder.space().kept_aside_bytes > 0);
}

#[tokio::test]
async fn sync_that_finds_no_space_says_why_the_reserve_is_unused() {
    let path = TempDir::new().unwrap();
    let disk = SmallDisk::new(path.path());
    let folder = open_on(&disk);
    disk.fails_syncs.store(true, Ordering::Relaxed);
    let error = folder.log().save_vote(Bytes::new()).await.unwrap_err();
    assert!(error.to_string().contains("a sync failed"), "{error}");
    assert_eq!(folder.space().kept_aside_bytes, RESERVE_BYTES);
}
