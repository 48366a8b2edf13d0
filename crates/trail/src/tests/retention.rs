//! Records that must outlast eviction, damage to closed files, and the departure of their node.

use super::*;
use crate::store::raw_path;
use crate::{FormerTrails, Line, changes_of};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;

fn small(folder: &Path) -> Trail {
    Trail::open(Options {
        bytes_max: 160_000,
        ..options(folder)
    })
    .unwrap()
}

async fn change(trail: &Trail, number: u64, error: Option<&'static str>) {
    let event = Event {
        event_name: "DisableKey".into(),
        read_only: false,
        error_code: error.map(Into::into),
        ..event("a", "changed", number)
    };
    let record = Record::Outcome(event.event_id.to_string());
    trail.write(Entry::new(&event, record)).await.unwrap();
}

/// Writes other calls until all present lines are evicted.
async fn flood(trail: &Trail) {
    let last = trail.last();
    let first = || crate::link_of(&lines(trail)[0]).unwrap().sequence;
    let since = Instant::now();
    while trail
        .store()
        .closed()
        .keys()
        .next()
        .is_none_or(|first| *first <= last)
    {
        assert!(since.elapsed().as_secs() < 120, "nothing is evicted");
        write(trail, 1_000, 1_050).await;
    }
    // The maintenance thread may still be deleting segments.
    until("the trail to fit", || trail.status().bytes <= 160_000).await;
    assert!(first() > last);
}

fn both_chains(trail: &Trail) -> Vec<Vec<u8>> {
    [lines(trail), lines(trail.changes().unwrap())].concat()
}

#[tokio::test]
async fn evicted_changes_are_found_unchanged_page_by_page() {
    let folder = tempfile::tempdir().unwrap();
    let trail = small(folder.path());
    for number in 1..=20 {
        change(&trail, number, None).await;
        change(&trail, 100 + number, Some("AccessDenied")).await;
    }
    let of_key = query(&[Term::Resource("changed")]);
    let mut made = trail.search(&of_key).unwrap();
    made.retain(|line| !line.text.contains("AccessDenied"));
    flood(&trail).await;
    assert_eq!(trail.search(&of_key).unwrap(), made);
    assert_eq!(problems(&verified(&both_chains(&trail))), Vec::<String>::new());
    drop(trail);

    let trail = Trail::open(Options {
        bytes_max: 160_000,
        clock: clock(1_766_000_000_000 + DAY_MS).1,
        ..options(folder.path())
    })
    .unwrap();
    change(&trail, 21, None).await;
    let mut pages: Vec<Line> = Vec::new();
    for _ in 0..8 {
        let before = pages.last().map_or(u64::MAX, |line| line.sequence);
        pages.extend(
            trail
                .search(&Query {
                    before,
                    limit: 3,
                    ..of_key.clone()
                })
                .unwrap(),
        );
    }
    assert_eq!(pages[1..], made);
    let until = Query {
        to_ms: made[5].ms,
        ..of_key.clone()
    };
    assert_eq!(trail.search(&until).unwrap(), made[5..]);
    let by_id = query(&[Term::Id("00000014-0000-7000-8000-000000000000")]);
    assert_eq!(trail.search(&by_id).unwrap(), made[..1]);

    let other = tempfile::tempdir().unwrap();
    drop(trail);
    let copies = FormerTrails::open(other.path()).unwrap();
    copies.import(folder.path(), 2).unwrap();
    assert_eq!(copies.trails(), [1, changes_of(1)]);
    assert_eq!(copies.search(1, &of_key).unwrap(), pages);
}

#[tokio::test]
async fn eviction_does_not_hide_an_edited_change() {
    let folder = tempfile::tempdir().unwrap();
    let trail = small(folder.path());
    change(&trail, 1, None).await;
    let path = raw_path(folder.path(), 1);
    let at = fs::read_to_string(&path).unwrap().find("AKIAEXAMPLE").unwrap();
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(b"X", at as u64).unwrap();
    flood(&trail).await;
    let found = problems(&verified(&both_chains(&trail))).join("\n");
    assert!(found.contains("already damaged"), "{found}");
}

#[tokio::test]
async fn a_truncated_closed_file_is_recorded_and_does_not_stop_searches() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    write(&trail, 1, 50).await;
    fs::write(raw_path(folder.path(), 1), "").unwrap();
    // Closing a segment starts the maintenance.
    write(&trail, 51, 100).await;
    let gaps = || trail.search(&query(&[Term::Name("LinesLost")])).unwrap();
    until("the gap to be recorded", || !gaps().is_empty()).await;
    assert!(gaps()[0].text.contains("was truncated"));
    assert_eq!(trail.status().files_damaged, 1);
    assert!(!trail.search(&query(&[Term::Name("Encrypt")])).unwrap().is_empty());
    assert!(problems(&verified(&lines(&trail)))[0].contains("are missing"));
}

/// Searches and exports look a segment up first, and read it without a lock.
#[tokio::test]
async fn segment_compressed_after_its_lookup_is_still_read() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    write(&trail, 1, 50).await;
    let looked_up = trail.store().closed()[&1].clone();
    assert!(!looked_up.is_compressed);
    write(&trail, 51, 300).await;
    until("nothing is compressed", || !raw_path(folder.path(), 1).exists()).await;
    assert_eq!(trail.store().index_of(&looked_up).unwrap().next(), looked_up.next);
}

#[tokio::test]
async fn only_a_signed_acknowledgement_excuses_a_loss() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(Options {
        node: 2,
        ..options(folder.path())
    })
    .unwrap();
    let restored = Note::RegionRestored {
        former_nodes: vec![1],
        former_key: Hex([7; 32]),
        log_index: None,
    };
    trail.note_to_sign(&restored).await.unwrap();
    sign(&trail, 2, Vec::new()).await;
    let counts = || {
        let report = verified(&lines(&trail));
        [report.findings, report.losses, report.acknowledged_losses].map(|found| found.len())
    };
    assert_eq!(counts(), [0, 1, 0]);
    let acknowledged = Note::LossAcknowledged {
        node: 1,
        operator: "alice".into(),
        reason: "fire".into(),
    };
    trail.note_to_sign(&acknowledged).await.unwrap();
    assert_eq!(counts(), [0, 1, 0]);
    sign(&trail, 2, Vec::new()).await;
    assert_eq!(counts(), [0, 0, 1]);
}

#[tokio::test]
async fn a_restored_node_moves_an_old_trail_out_of_its_folder() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    write(&trail, 1, 50).await;
    let last = trail.last();
    drop(trail);
    let copies = FormerTrails::open(folder.path()).unwrap();
    copies.import(folder.path(), 4).unwrap();
    assert_eq!(copies.last(1), last);
    let trail = Trail::open(Options {
        node: 4,
        ..options(folder.path())
    })
    .unwrap();
    write(&trail, 1, 1).await;
    assert_eq!(trail.search(&query(&[Term::Name("Encrypt")])).unwrap().len(), 1);
    assert_eq!(
        copies.search(1, &query(&[Term::Name("Encrypt")])).unwrap().len(),
        50
    );
}
