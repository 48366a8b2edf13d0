use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use std::{fs, io};

use tempfile::TempDir;

use super::*;
use crate::disk::tests::{TestRootKey, identity, open as open_disk, options as log_options};
use crate::disk_space::DiskCalls;
use crate::log::{LogOptions, LogRecord};

mod journal;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A minimal state machine that holds rows and their hash.
struct Model {
    rows: Rows,
    hash: StateHash,
}

fn options() -> ImageOptions {
    ImageOptions {
        gather_ms: 5,
        rebuild_interval_ms_min: 0,
        ..ImageOptions::default()
    }
}

fn record(index: u64) -> LogRecord {
    LogRecord {
        index,
        term: 1,
        log_id: Bytes::from(format!("1-{index}")),
        payload: Bytes::from_static(b"p"),
    }
}

fn meta(index: u64, state_hash: StateHash) -> ImageMeta {
    ImageMeta {
        applied: record(index).mark(),
        membership: Bytes::from_static(b"members"),
        state_hash,
    }
}

impl Model {
    fn new() -> Self {
        Self {
            rows: Rows::new(),
            hash: StateHash::default(),
        }
    }

    /// Applies entry `index`, which inserts, updates or deletes some rows.
    fn apply(&mut self, index: u64) -> ImageBatch {
        let mut changes = ImageChanges::default();
        for (key, value) in [
            (format!("key/{}", index % 7), Some(format!("value {index}"))),
            (
                format!("gone/{}", index % 3),
                index.is_multiple_of(2).then(|| format!("short {index}")),
            ),
        ] {
            let old = self.rows.get(key.as_bytes()).cloned();
            let new = value.as_ref().map(String::as_bytes);
            self.hash.apply(key.as_bytes(), old.as_deref(), new);
            changes.push(key.as_bytes(), old.as_deref(), new);
            match &value {
                Some(value) => self
                    .rows
                    .insert(key.clone().into_bytes(), value.clone().into_bytes()),
                None => self.rows.remove(key.as_bytes()),
            };
        }
        ImageBatch {
            changes,
            meta: meta(index, self.hash),
        }
    }

    fn image_rows(&self) -> ImageRows {
        let rows = self.rows.clone().into_iter();
        Box::new(rows.map(|(key, value)| (Bytes::from(key), Bytes::from(value))))
    }
}

fn open(disk: &DataFolder, snapshot: Option<&LogMark>) -> (ImageStore, ImageOutcome, Rows) {
    let mut rows = Rows::new();
    let (image, outcome) = ImageStore::open(disk, snapshot, options(), &mut |key, value| {
        rows.insert(key.to_vec(), value.to_vec());
        Ok(())
    });
    (image, outcome, rows)
}

async fn append(disk: &DataFolder, range: std::ops::Range<u64>) {
    disk.log()
        .append(range.map(record).collect(), |_| ())
        .await
        .unwrap();
    disk.log().flush().await.unwrap();
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "never happened: {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Writes a log of 20 entries and a matching image. Returns the expected state.
async fn write_image(folder: &Path) -> Model {
    let disk = open_disk(folder);
    append(&disk, 0..20).await;
    let (image, outcome, _) = open(&disk, None);
    assert!(
        matches!(outcome, ImageOutcome::Rebuild { .. }),
        "a new folder has no image"
    );
    assert!(image.needs_rebuild());
    let mut model = Model::new();
    model.apply(0);
    image.rebuild(model.image_rows(), meta(0, model.hash));
    for index in 1..20 {
        image.persist(model.apply(index));
    }
    wait_until("the image is written", || image.persisted_index() == Some(19));
    model
}

fn assert_rebuild(folder: &Path, snapshot: Option<&LogMark>, word: &str) {
    let disk = open_disk(folder);
    let (image, outcome, _) = open(&disk, snapshot);
    match outcome {
        ImageOutcome::Rebuild { reason } => assert!(reason.contains(word), "{reason}"),
        ImageOutcome::Usable(_) => panic!("must be rebuilt: {word}"),
    }
    assert!(image.needs_rebuild());
}

#[tokio::test]
async fn image_round_trips_rows_and_hash() {
    let folder = TempDir::new().unwrap();
    let model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    let (image, outcome, rows) = open(&disk, None);
    assert_eq!(outcome, ImageOutcome::Usable(meta(19, model.hash)));
    assert_eq!(rows, model.rows);
    assert!(!image.needs_rebuild());
}

#[tokio::test]
async fn open_waits_for_a_briefly_locked_image() {
    let folder = TempDir::new().unwrap();
    let model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    let held = sled::Config::new().path(disk.image_folder()).open().unwrap();
    let closing = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(100));
        drop(held);
    });
    let (_image, outcome, _) = open(&disk, None);
    assert_eq!(outcome, ImageOutcome::Usable(meta(19, model.hash)));
    closing.join().unwrap();
}

#[tokio::test]
async fn reopened_image_accepts_further_changes() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    append(&disk, 20..40).await;
    let (image, _, _) = open(&disk, None);
    for index in 20..40 {
        image.persist(model.apply(index));
    }
    drop(image);
    let (_image, outcome, rows) = open(&disk, None);
    assert_eq!(
        outcome,
        ImageOutcome::Usable(meta(39, model.hash)),
        "closing writes what is queued"
    );
    assert_eq!(rows, model.rows);
}

#[tokio::test]
async fn only_flushed_entries_reach_the_image() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    let (image, _, _) = open(&disk, None);
    image.persist(model.apply(20));
    drop(image);
    let (_image, outcome, _) = open(&disk, None);
    assert!(
        matches!(outcome, ImageOutcome::Usable(ref meta) if meta.applied.index == 19),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn deleted_image_is_rebuilt() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    fs::remove_dir_all(folder.path().join("image")).unwrap();
    assert_rebuild(folder.path(), None, "empty");
}

#[tokio::test]
async fn corrupt_image_is_rebuilt_without_panicking() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    let files: Vec<_> = fs::read_dir(folder.path().join("image"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    assert!(files.len() >= 2, "sled has files: {files:?}");
    for file in files.iter().filter(|file| file.is_file()) {
        let length = fs::read(file).unwrap().len();
        fs::write(file, vec![0xa5; length.max(100)]).unwrap();
    }
    assert_rebuild(folder.path(), None, "");
    let disk = open_disk(folder.path());
    let (image, _, _) = open(&disk, None);
    let mut model = Model::new();
    model.apply(0);
    image.rebuild(model.image_rows(), meta(0, model.hash));
    wait_until("the image is written again", || {
        image.persisted_index() == Some(0)
    });
}

#[tokio::test]
async fn truncated_image_is_used_only_if_consistent() {
    let folder = TempDir::new().unwrap();
    let model = write_image(folder.path()).await;
    let file = folder.path().join("image").join("db");
    let sound = fs::read(&file).unwrap();
    let used = sound.iter().rposition(|byte| *byte != 0).unwrap();
    for part in 1..8 {
        let mut torn = sound.clone();
        torn.truncate(used * part / 8);
        // The previous iteration may have deleted the image folder.
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, &torn).unwrap();
        let disk = open_disk(folder.path());
        let (image, outcome, rows) = open(&disk, None);
        if let ImageOutcome::Usable(found) = outcome {
            let mut hash = StateHash::default();
            rows.iter()
                .for_each(|(key, value)| hash.apply(key, None, Some(value)));
            assert_eq!(hash, found.state_hash, "a torn image was accepted");
            assert!(found.applied.index < 19 || rows == model.rows);
        }
        drop(image);
    }
}

#[tokio::test]
async fn file_at_the_image_folder_path_is_replaced() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    fs::remove_dir_all(disk.image_folder()).unwrap();
    fs::write(disk.image_folder(), b"no folder").unwrap();
    let (image, outcome, _) = open(&disk, None);
    assert!(matches!(outcome, ImageOutcome::Rebuild { .. }));
    assert!(image.needs_rebuild(), "the image can be rebuilt");
}

#[tokio::test]
async fn image_behind_the_snapshot_is_rebuilt() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    assert_rebuild(folder.path(), Some(&record(25).mark()), "behind the snapshot");
}

#[tokio::test]
async fn image_ahead_of_the_log_is_rebuilt() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    disk.log().truncate_after(Some(record(10).mark())).await.unwrap();
    drop(disk);
    assert_rebuild(folder.path(), None, "ahead of the log");
}

#[tokio::test]
async fn image_of_a_diverged_log_is_rebuilt() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    disk.log().truncate_after(Some(record(10).mark())).await.unwrap();
    let other = (11..20).map(|index| LogRecord {
        term: 2,
        log_id: Bytes::from(format!("2-{index}")),
        ..record(index)
    });
    disk.log().append(other.collect(), |_| ()).await.unwrap();
    disk.log().flush().await.unwrap();
    drop(disk);
    assert_rebuild(folder.path(), None, "a different entry");
}

#[tokio::test]
async fn image_at_the_snapshot_index_must_match_its_log_id() {
    let folder = TempDir::new().unwrap();
    let model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    let (image, outcome, _) = open(&disk, Some(&record(19).mark()));
    assert_eq!(outcome, ImageOutcome::Usable(meta(19, model.hash)));
    drop(image);
    drop(disk);
    let other = LogMark {
        term: 9,
        ..record(19).mark()
    };
    assert_rebuild(folder.path(), Some(&other), "a different entry");
}

#[tokio::test]
async fn unfinished_rebuild_leaves_the_old_image_usable() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    let (image, _, _) = open(&disk, None);
    // The log entry is not durable, so the rebuild cannot run before shutdown.
    image.rebuild(Box::new(std::iter::empty()), meta(999, StateHash::default()));
    drop(image);
    let (_image, outcome, _) = open(&disk, None);
    assert!(
        matches!(outcome, ImageOutcome::Usable(ref meta) if meta.applied.index == 19),
        "the rebuild must not have started: {outcome:?}"
    );
}

#[tokio::test]
async fn full_image_queue_requests_a_rebuild_without_blocking() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    let small = ImageOptions {
        queue_bytes_max: 2_000,
        ..options()
    };
    let (image, _) = ImageStore::open(&disk, None, small, &mut |_, _| Ok(()));
    // None of these entries is flushed, so the queue can only grow.
    for index in 20..200 {
        image.persist(model.apply(index));
    }
    assert!(image.needs_rebuild());
    append(&disk, 20..201).await;
    image.rebuild(model.image_rows(), meta(199, model.hash));
    image.persist(model.apply(200));
    wait_until("the image has caught up", || image.persisted_index() == Some(200));
    drop(image);
    let (_image, outcome, rows) = open(&disk, None);
    assert_eq!(outcome, ImageOutcome::Usable(meta(200, model.hash)));
    assert_eq!(rows, model.rows);
}

#[tokio::test]
async fn undecodable_row_makes_the_image_unusable() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    let (_image, outcome) = ImageStore::open(&disk, None, options(), &mut |_, _| {
        Err("unknown row kind".to_owned())
    });
    assert_eq!(
        outcome,
        ImageOutcome::Rebuild {
            reason: "unknown row kind".to_owned()
        }
    );
}

#[tokio::test]
async fn rows_larger_than_a_chunk_round_trip() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    append(&disk, 20..21).await;

    // One of the smaller rows fills its first part exactly.
    let mut changes = ImageChanges::default();
    for bytes in (16_360..16_376usize).chain([700 << 10]) {
        let key = bytes.to_be_bytes().to_vec();
        let value = vec![7; bytes];
        model.hash.apply(&key, None, Some(&value));
        changes.push(&key, None, Some(&value));
        model.rows.insert(key, value);
    }
    let (image, _, _) = open(&disk, None);
    image.persist(ImageBatch {
        changes,
        meta: meta(20, model.hash),
    });
    drop(image);

    let (_image, outcome, rows) = open(&disk, None);
    assert_eq!(outcome, ImageOutcome::Usable(meta(20, model.hash)));
    assert_eq!(rows, model.rows);
}

/// A disk that reports a configurable amount of free space.
#[derive(Debug)]
struct FixedFreeSpaceDisk(AtomicU64);

impl DiskCalls for FixedFreeSpaceDisk {
    fn free_bytes(&self, _: &Path) -> io::Result<Option<u64>> {
        Ok(Some(self.0.load(Ordering::Relaxed)))
    }
}

#[tokio::test]
async fn image_is_deleted_on_a_full_disk_and_rebuilt_later() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let free_space = Arc::new(FixedFreeSpaceDisk(AtomicU64::new(1 << 30)));
    let log = LogOptions {
        disk: free_space.clone(),
        ..log_options()
    };
    let disk = DataFolder::open_or_format(folder.path(), &identity(1), &TestRootKey(9), log).unwrap();
    append(&disk, 20..22).await;
    let (image, outcome, _) = open(&disk, None);
    assert!(matches!(outcome, ImageOutcome::Usable(_)));
    free_space.0.store(1 << 20, Ordering::Relaxed);
    image.persist(model.apply(20));
    wait_until("the image is gone", || !disk.image_folder().exists());
    assert!(!image.needs_rebuild(), "the disk is still too full");
    free_space.0.store(1 << 30, Ordering::Relaxed);
    wait_until("a rebuild is requested", || image.needs_rebuild());
    image.rebuild(model.image_rows(), meta(20, model.hash));
    image.persist(model.apply(21));
    wait_until("the image is rebuilt", || image.persisted_index() == Some(21));
}

#[tokio::test]
async fn image_keys_and_values_are_encrypted_on_disk() {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    for entry in fs::read_dir(folder.path().join("image")).unwrap() {
        let path = entry.unwrap().path();
        let Ok(bytes) = fs::read(&path) else { continue };
        for canary in [b"key/".as_slice(), b"value ", b"members"] {
            let found = bytes.windows(canary.len()).any(|window| window == canary);
            assert!(!found, "{} contains {canary:?}", path.display());
        }
    }
}
