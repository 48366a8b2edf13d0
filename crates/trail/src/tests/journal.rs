//! The journal keeps acknowledged lines through a power failure and through failed syncs.

use super::{event, lines, options, problems, query, verified, write};
use crate::journal::NAME;
use crate::store::raw_path;
use crate::{Disk, Entry, FormerTrails, Options, Record, Term, Trail, WriteError};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

/// A disk that remembers the contents of each file at its last sync.
#[derive(Debug, Default)]
struct VolatileDisk {
    durable: Mutex<BTreeMap<PathBuf, Vec<u8>>>,
    fails: AtomicBool,
}

impl Disk for VolatileDisk {
    fn sync(&self, file: &File) -> io::Result<()> {
        let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        let (mut durable, contents) = (self.durable.lock().unwrap(), fs::read(&path)?);
        if !self.fails.load(Ordering::Relaxed) {
            durable.insert(path, contents);
            return Ok(());
        }
        // After a failed sync, the kernel may discard a segment's unsynced pages. A frame may be stored.
        if path.ends_with(NAME) {
            durable.insert(path, contents);
        } else {
            let mut left = durable.get(&path).cloned().unwrap_or_default();
            left.resize(contents.len(), 0);
            fs::write(&path, left)?;
        }
        Err(io::Error::other("the sync failed"))
    }
}

impl VolatileDisk {
    /// Returns the folder that a power failure would leave now.
    fn after_power_failure(&self, folder: &Path) -> TempDir {
        let (left, durable) = (tempfile::tempdir().unwrap(), self.durable.lock().unwrap());
        for entry in folder.read_dir().unwrap() {
            let path = entry.unwrap().path().canonicalize().unwrap_or_default();
            if path
                .extension()
                .is_some_and(|kind| kind == "jsonl" || kind == "journal")
            {
                let contents = durable.get(&path).cloned().unwrap_or_default();
                fs::write(left.path().join(path.file_name().unwrap()), contents).unwrap();
            }
        }
        left
    }
}

fn open_with_journal(folder: &Path) -> (Trail, Arc<VolatileDisk>) {
    let disk = Arc::new(VolatileDisk::default());
    let trail = Trail::open(Options {
        disk: Arc::clone(&disk) as _,
        ..options(folder)
    });
    let trail = trail.unwrap();
    trail.enable_journal();
    (trail, disk)
}

/// Opens a trail, checks its chain, and returns the number of calls in it.
async fn calls_in(folder: &Path) -> u64 {
    let trail = Trail::open(options(folder)).unwrap();
    let calls = trail.search(&query(&[Term::Name("Encrypt")])).unwrap().len();
    write(&trail, 900, 900).await;
    assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
    calls as u64
}

/// The writes fill the journal several times, and cross into a new segment.
#[tokio::test]
async fn acknowledged_lines_survive_a_power_failure_at_any_point() {
    let folder = tempfile::tempdir().unwrap();
    let (trail, disk) = open_with_journal(folder.path());
    for number in 1..=40 {
        write(&trail, number, number).await;
        let left = disk.after_power_failure(folder.path());
        assert_eq!(calls_in(left.path()).await, number);
        assert!(!left.path().join(NAME).exists());
    }
    assert!(folder.path().join(NAME).exists());
    drop(trail);
    assert!(!folder.path().join(NAME).exists());
    assert_eq!(calls_in(disk.after_power_failure(folder.path()).path()).await, 40);
}

#[tokio::test]
async fn acknowledged_lines_survive_a_failed_sync_at_any_point() {
    for before in 1..=8 {
        let folder = tempfile::tempdir().unwrap();
        let (trail, disk) = open_with_journal(folder.path());
        write(&trail, 1, before).await;
        disk.fails.store(true, Ordering::Relaxed);
        for _ in 0..2 {
            let entries = vec![Entry::new(&event("rejected", "key", 99), Record::Plain); 2];
            assert!(matches!(trail.write_all(entries).await, Err(WriteError::Disk(_))));
        }
        disk.fails.store(false, Ordering::Relaxed);
        write(&trail, 100, 100).await;
        assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
        let left = disk.after_power_failure(folder.path());
        assert_eq!(calls_in(left.path()).await, before + 1);
    }
}

#[tokio::test]
async fn lines_stay_durable_when_the_journal_is_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let (trail, disk) = open_with_journal(folder.path());
    write(&trail, 1, 2).await;
    fs::remove_file(folder.path().join(NAME)).unwrap();
    write(&trail, 3, 3).await;
    assert_eq!(calls_in(disk.after_power_failure(folder.path()).path()).await, 3);
}

#[tokio::test]
async fn imported_trail_of_a_crashed_node_includes_its_journal() {
    let (folder, survivor) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (trail, disk) = open_with_journal(folder.path());
    write(&trail, 1, 3).await;
    let left = disk.after_power_failure(folder.path());
    let former = FormerTrails::open(survivor.path()).unwrap();
    former.import(left.path(), 2).unwrap();
    assert_eq!(
        former.search(1, &query(&[Term::Name("Encrypt")])).unwrap().len(),
        3
    );
}

/// A restore moves the segments out of the node's own folder. If it stops before it has finished, its next
/// attempt finds no segment there, and the new trail then deletes the journal.
#[tokio::test]
async fn journal_is_replayed_before_segments_move_to_a_former_trail() {
    let folder = tempfile::tempdir().unwrap();
    let (trail, disk) = open_with_journal(folder.path());
    write(&trail, 1, 3).await;
    let left = disk.after_power_failure(folder.path());
    let segment = raw_path(left.path(), 1);
    // Leave the last call only in the journal, even if the writer was idle and has synced the segment.
    let text = fs::read_to_string(&segment).unwrap();
    fs::write(&segment, text.split_inclusive('\n').take(4).collect::<String>()).unwrap();
    let calls_in_segment = || fs::read_to_string(&segment).unwrap().matches("Encrypt").count();
    assert!(calls_in_segment() < 3);

    // A folder in the segment's new place stops the import at its first move.
    let obstacle = raw_path(&left.path().join("former/1"), 1);
    let former = FormerTrails::open(left.path()).unwrap();
    fs::create_dir_all(&obstacle).unwrap();
    former.import(left.path(), 2).unwrap_err();
    assert_eq!(calls_in_segment(), 3);

    fs::remove_dir(&obstacle).unwrap();
    former.import(left.path(), 2).unwrap();
    assert!(!segment.exists());
    let found = former.search(1, &query(&[Term::Name("Encrypt")])).unwrap();
    assert_eq!(found.len(), 3);
}
