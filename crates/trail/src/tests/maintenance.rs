//! Compression and deletion of old segments.

use super::{DAY_MS, REGION, clock, lines, options, problems, query, until, verified, write};
use crate::{Options, Term, Trail};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

#[tokio::test]
async fn old_segments_are_compressed_searchable_and_expire() {
    let folder = tempfile::tempdir().unwrap();
    let (now, clock) = clock(1_766_000_000_000);
    let trail = Trail::open(Options {
        clock: Arc::clone(&clock),
        agreed_time: Arc::new(move || Some(clock())),
        ..options(folder.path())
    });
    let trail = trail.unwrap();
    write(&trail, 1, 400).await;
    let files = |kind: &str| {
        let names = folder
            .path()
            .read_dir()
            .unwrap()
            .map(|entry| entry.unwrap().file_name());
        names
            .filter(|name| name.to_string_lossy().ends_with(kind))
            .count()
    };
    until("nothing is compressed", || files(".jsonl") <= 5).await;
    assert!(files(".lz4") > 5);
    assert_eq!(
        trail.search(&query(&[Term::Resource("key-7")])).unwrap().len(),
        40
    );
    assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
    // A missing index is rebuilt.
    for entry in folder.path().read_dir().unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|kind| kind == "index") {
            std::fs::remove_file(path).unwrap();
        }
    }
    assert_eq!(
        trail.search(&query(&[Term::Resource("key-7")])).unwrap().len(),
        40
    );
    let last_old_ms = now.fetch_add(91 * DAY_MS, Ordering::Relaxed);
    // Closing a segment starts the maintenance. Searches work during it, but verifying needs its end.
    write(&trail, 401, 450).await;
    until("expired segments remain", || {
        let found = trail.search(&query(&[Term::Resource("key-7")])).unwrap();
        let closed = trail.store().closed();
        found.len() <= 20 && closed.values().all(|closed| closed.latest_ms > last_old_ms)
    })
    .await;
    let report = verified(&lines(&trail));
    assert_eq!(problems(&report), Vec::<String>::new());
    assert!(report.trails[&(REGION.to_owned(), 1)].first > 1);
}

#[tokio::test]
async fn old_lines_are_removed_although_they_cannot_be_compressed() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join(format!("{:020}.jsonl.lz4.new", 1))).unwrap();
    let trail = Trail::open(Options {
        bytes_max: 200_000,
        ..options(folder.path())
    })
    .unwrap();
    for number in 1.. {
        write(&trail, number, number).await;
        if !crate::store::raw_path(folder.path(), 1).exists() {
            break;
        }
        assert!(number < 20_000, "the oldest segment stays");
    }
}

/// The maintenance thread waits for this lock before it starts.
static MAINTENANCE_GATE: std::sync::RwLock<()> = std::sync::RwLock::new(());

#[test]
fn late_maintenance_compresses_before_it_deletes() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    let _inside = runtime.enter();
    let held = MAINTENANCE_GATE.write().unwrap();
    let trail = Trail::open(Options {
        lower_priority: || drop(MAINTENANCE_GATE.read()),
        bytes_max: 600_000,
        ..options(folder.path())
    })
    .unwrap();
    runtime.block_on(write(&trail, 1, 1_200));
    assert!(trail.status().bytes > 650_000, "{:?}", trail.status());
    drop(held);
    runtime.block_on(until("the trail did not shrink", || {
        trail.status().bytes <= 600_000
    }));
    drop(trail);
    assert!(crate::store::compressed_path(folder.path(), 1).exists());
    let files = folder.path().read_dir().unwrap().map(|file| file.unwrap().path());
    let packed: Vec<_> = files.filter(|file| file.extension().unwrap() == "lz4").collect();
    assert!(packed.len() > 3, "{packed:?}");
    for file in packed {
        let index = std::fs::read(file.with_extension("").with_extension("index")).unwrap();
        let index = crate::index::Index::decode(&index).unwrap();
        assert_eq!(u64::from(index.packed_bytes), file.metadata().unwrap().len());
    }
}

#[tokio::test]
async fn both_threads_release_memory_when_idle() {
    static THREADS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(Options {
        release_memory: || {
            let name = std::thread::current().name().unwrap().to_owned();
            THREADS.lock().unwrap().insert(name);
        },
        ..options(folder.path())
    })
    .unwrap();
    write(&trail, 1, 100).await;
    until("both threads should release memory", || {
        THREADS.lock().unwrap().len() == 2
    })
    .await;
}
