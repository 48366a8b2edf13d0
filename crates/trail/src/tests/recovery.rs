//! Continuing a trail after a failed write, a crash or the loss of its files.

use super::{event, lines, options, problems, query, until, verified, write};
use crate::{Disk, Entry, Event, INTENT, Options, Record, Term, Trail, WriteError};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A disk that fails on demand, after writing half of the bytes.
#[derive(Debug, Default)]
struct FailingDisk(AtomicBool);

impl Disk for FailingDisk {
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        if self.0.load(Ordering::Relaxed) {
            file.write_all_at(&bytes[..bytes.len() / 2], offset)?;
            return Err(io::ErrorKind::StorageFull.into());
        }
        file.write_all_at(bytes, offset)
    }
}

#[tokio::test]
async fn failed_write_leaves_nothing_and_writing_resumes() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Arc::new(FailingDisk::default());
    let trail = Trail::open(Options {
        disk: Arc::clone(&disk) as _,
        ..options(folder.path())
    });
    let trail = trail.unwrap();
    write(&trail, 1, 3).await;
    disk.0.store(true, Ordering::Relaxed);
    let refused = trail.write(Entry::new(&event("a", "b", 4), Record::Plain)).await;
    assert!(
        matches!(&refused, Err(WriteError::Disk(reason)) if reason.contains("no storage space")),
        "{refused:?}"
    );
    assert!(trail.status().problem.is_some());
    disk.0.store(false, Ordering::Relaxed);
    until("an idle writer did not resume", || {
        trail.status().problem.is_none()
    })
    .await;
    write(&trail, 5, 6).await;
    let calls = trail.search(&query(&[Term::Account("111122223333")])).unwrap();
    assert_eq!(calls.len(), 5);
    assert_eq!(
        trail
            .search(&query(&[Term::Name("WritingResumed")]))
            .unwrap()
            .len(),
        1
    );
    assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
}

/// The node dies with one change in progress and an incomplete last line.
#[tokio::test]
async fn interrupted_change_is_recorded_once_as_unknown() {
    let folder = tempfile::tempdir().unwrap();
    let change = |number| Event {
        event_name: "DisableKey".into(),
        read_only: false,
        ..event("a", "b", number)
    };
    let intent = |number| Event {
        event_type: INTENT.into(),
        ..change(number)
    };
    let record = |event: &Event<'_>| event.event_id.to_string();
    {
        let trail = Trail::open(options(folder.path())).unwrap();
        for number in [1, 2] {
            let event = intent(number);
            trail
                .write(Entry::new(&event, Record::Intent(record(&event))))
                .await
                .unwrap();
        }
        // Move the intents out of the last segment.
        write(&trail, 100, 160).await;
        let event = change(2);
        trail
            .write(Entry::new(&event, Record::Outcome(record(&event))))
            .await
            .unwrap();
    }
    let mut names: Vec<_> = folder
        .path()
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    names.sort();
    let last = names
        .iter()
        .rfind(|name| name.extension().is_some_and(|kind| kind == "jsonl"))
        .unwrap();
    let torn = [std::fs::read(last).unwrap(), b"{\"eventTime\":\"2026-12".to_vec()].concat();
    std::fs::write(last, torn).unwrap();
    for _ in 0..2 {
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 200, 200).await;
        let changes = trail.search(&query(&[Term::Name("DisableKey")])).unwrap();
        let outcomes: Vec<bool> = changes
            .iter()
            .map(|line| line.text.contains("OutcomeUnknown"))
            .collect();
        assert_eq!(outcomes, [true, false], "{changes:?}");
        let by_id = trail
            .search(&query(&[Term::Id("00000001-0000-7000-8000-000000000000")]))
            .unwrap();
        assert_eq!(by_id.len(), 1);
        assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
    }
}

#[tokio::test]
async fn deleted_trail_records_its_own_gap() {
    let folder = tempfile::tempdir().unwrap();
    let known = {
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 1, 20).await;
        trail.status().head
    };
    std::fs::remove_dir_all(folder.path()).unwrap();
    let trail = Trail::open(Options {
        known,
        ..options(folder.path())
    });
    let trail = trail.unwrap();
    write(&trail, 21, 22).await;
    let lost = trail.search(&query(&[Term::Name("LinesLost")])).unwrap();
    assert!(lost[0].text.contains("\"from\":1,\"through\":22"), "{lost:?}");
    let found = problems(&verified(&lines(&trail)));
    assert!(found[0].contains("lines 1 to 22 are missing"), "{found:?}");
}

#[tokio::test]
async fn chain_continues_after_crash_between_segments() {
    for left in ["", "{\"eventTime\":"] {
        let folder = tempfile::tempdir().unwrap();
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 1, 10).await;
        let next = crate::store::raw_path(folder.path(), trail.last() + 1);
        drop(trail);
        std::fs::write(next, left).unwrap();
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 11, 50).await;
        assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
        assert_eq!(trail.search(&query(&[Term::Name("Encrypt")])).unwrap().len(), 50);
    }
}
