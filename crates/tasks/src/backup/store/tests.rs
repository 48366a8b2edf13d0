use super::*;
use crate::backup::Until;
use kms_backup::Writer;
use kms_domain::model::backup::SettledHistory;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::Incarnation;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

const INCARNATION: Incarnation = Incarnation([1; 16]);
const ANCESTOR: Incarnation = Incarnation([2; 16]);
const FOREIGN: Incarnation = Incarnation([3; 16]);
const DAY: Duration = Duration::from_secs(86_400);

fn at(day: u8) -> Timestamp {
    format!("2026-03-{day:02}T10:00:00Z").parse().unwrap()
}

fn backups(folder: &Path, region: &str) -> BackupStore {
    BackupStore {
        store: Store::open(&Location::Folder(folder.to_owned()), None).unwrap(),
        prefix: format!("concord-{region}-"),
        creates_folder: true,
        heads: Mutex::default(),
        cold: Mutex::default(),
        marker_number: Mutex::default(),
        report: |_| {},
    }
}

fn pieces(items: Vec<Result<Vec<u8>, String>>) -> Pieces {
    let (sender, receiver) = tokio::sync::mpsc::channel(items.len());
    items.into_iter().for_each(|item| sender.try_send(item).unwrap());
    receiver
}

/// A region that was restored from the entry 30 of [`ANCESTOR`].
fn region() -> Region {
    Region {
        cluster: "concord".to_owned(),
        name: "eu-west-1".parse().unwrap(),
        incarnation: INCARNATION,
        feature_level: 13,
        log_time: Default::default(),
        wrapping_key: 1,
        hpke_key: 1,
        signing_public: [0; 32],
        signing_private_wrapped: [].into(),
        alias_revision: 0,
        fenced: false,
        rollback_reporters: Default::default(),
        dismissed_by: None,
        default_partners: [].into(),
        restored_copy: None,
        failover_suspended_until: None,
        applies_removals: false,
        as_of: None,
        restored_at: None,
        backup_required: true,
        covered_index: 0,
        covered_at: None,
        backup_store: None,
        settled_histories: vec![SettledHistory {
            incarnation: ANCESTOR,
            last_index: 30,
            is_ancestor: true,
        }],
        is_witness: false,
    }
}

async fn backup_of(backups: &BackupStore, day: u8) -> Backup {
    let mut all = backups.catalog().await.unwrap().readable.into_iter();
    all.find(|backup| backup.file.time == at(day)).unwrap()
}

/// Prunes on `day`, after a rehearsal has proved the backup of `proved_day`.
async fn prune(backups: &BackupStore, proved_day: u8, day: u8, keep: usize, retention: Duration) {
    let deletable = backups.deletable_by(&region()).await.unwrap();
    deletable
        .prune(&backup_of(backups, proved_day).await, at(day), keep, retention)
        .await
        .unwrap();
}

/// Writes the header of a backup that was created on `day`, and prunes.
async fn write(backups: &BackupStore, day: u8, keep: usize) -> Location {
    let location = write_as(backups, INCARNATION, day, u64::from(day) * 10).await;
    prune(backups, day, day, keep, Duration::ZERO).await;
    location
}

async fn write_as(backups: &BackupStore, incarnation: Incarnation, day: u8, log_index: u64) -> Location {
    let head = Head {
        id: vec![day; 16],
        incarnation: incarnation.0.to_vec(),
        log_index,
        made_at_ms: at(day).as_millisecond().unsigned_abs(),
        ..Head::default()
    };
    let piece = Writer::begin([day; 16], &head).1;
    let written = backups
        .write(pieces(vec![Ok(piece)]), at(day), None)
        .await
        .unwrap();
    written.location
}

async fn all_times(backups: &BackupStore) -> Vec<Timestamp> {
    backups.times_until(Timestamp::MAX).await.unwrap()
}

#[tokio::test]
async fn pruning_keeps_exactly_the_newest() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    for day in 1..=4 {
        write(&backups, day, usize::MAX).await;
    }
    for (keep, first_day) in [(5, 1), (4, 1), (3, 2), (1, 4)] {
        prune(&backups, 4, 4, keep, Duration::ZERO).await;
        let expected: Vec<_> = (first_day..=4).map(at).collect();
        assert_eq!(all_times(&backups).await, expected, "keep = {keep}");
    }
}

#[tokio::test]
async fn region_counts_and_removes_only_its_own_backups() {
    let folder = tempfile::tempdir().unwrap();
    let (short, long) = (backups(folder.path(), "eu"), backups(folder.path(), "eu-west"));
    let foreign = [
        "concord-eu-by-hand.backup",
        "concord-eu-20200101T000000Z.backup.copy",
    ];
    for name in foreign {
        fs::write(folder.path().join(name), "").unwrap();
    }
    for day in 1..=3 {
        write(&long, day + 5, 2).await;
        write(&short, day, 2).await;
    }
    assert_eq!(all_times(&short).await, [at(2), at(3)]);
    assert_eq!(all_times(&long).await, [at(7), at(8)]);
    assert!(foreign.iter().all(|name| folder.path().join(name).exists()));
}

#[tokio::test]
async fn backup_dated_in_the_future_is_neither_counted_nor_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    write(&backups, 25, 2).await;
    assert!(backups.times_until(at(3)).await.unwrap().is_empty());
    for day in 1..=3 {
        write(&backups, day, 2).await;
    }
    assert_eq!(backups.times_until(at(3)).await.unwrap(), [at(2), at(3)]);
    assert_eq!(all_times(&backups).await, [at(2), at(3), at(25)]);
}

#[tokio::test]
async fn backup_that_fails_midway_is_not_listed() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    let broken = pieces(vec![Ok(vec![0; 1 << 20]), Err("no root key".to_owned())]);
    let error = backups.write(broken, at(1), None).await.unwrap_err();
    assert_eq!(error.to_string(), "no root key");
    assert!(all_times(&backups).await.is_empty());
}

#[tokio::test]
async fn newest_backup_is_refused_if_its_name_is_doubtful() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    let refusal = async |day| {
        backups.heads.lock().unwrap().clear();
        backups
            .newest_to_restore(at(day), None)
            .await
            .unwrap_err()
            .to_string()
    };
    assert!(
        refusal(9)
            .await
            .contains("has no backup named concord-eu-*.backup")
    );
    let (older, newer) = (write(&backups, 1, 9).await, write(&backups, 5, 9).await);
    assert_eq!(backups.newest_to_restore(at(9), None).await.unwrap(), newer);
    fs::copy(older.to_string(), newer.to_string()).unwrap();
    assert!(refusal(9).await.contains("renamed or replaced"));
    fs::write(newer.to_string(), "").unwrap();
    assert!(refusal(9).await.contains("not a Concord KMS backup"));
}

#[tokio::test]
async fn many_backups_do_not_displace_those_within_the_retention() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    for day in 1..=6 {
        write(&backups, day, usize::MAX).await;
    }
    prune(&backups, 6, 6, 2, 4 * DAY).await;
    assert_eq!(all_times(&backups).await, [3, 4, 5, 6].map(at));
}

#[tokio::test]
async fn restore_to_an_earlier_point_starts_from_the_last_backup_before_it() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    let (older, newer) = (write(&backups, 2, 9).await, write(&backups, 5, 9).await);
    for (until, expected) in [
        (Until::Index(19), None),
        (Until::Index(49), Some(&older)),
        (Until::Index(50), Some(&newer)),
        (Until::Time(at(1)), None),
        (Until::Time(at(4)), Some(&older)),
        (Until::Time(at(6)), Some(&newer)),
    ] {
        let found = backups.newest_to_restore(at(9), Some(until)).await.ok();
        assert_eq!(found.as_ref(), expected, "{until}");
    }
}

async fn write_segments(backups: &BackupStore, incarnation: Incarnation, ranges: &[(u64, u64)]) {
    for &(first, last) in ranges {
        backups
            .upload(Segment {
                incarnation,
                first,
                last,
            })
            .finish()
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn chain_crosses_overlaps_and_ends_at_a_gap() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    write_segments(&backups, INCARNATION, &[(5, 12), (16, 18), (13, 20), (22, 30)]).await;
    for (index, end, newest) in [
        (3, None, Some(30)),
        (10, Some(20), Some(30)),
        (21, Some(30), Some(30)),
        (30, None, None),
    ] {
        let chain = backups.chain_after(INCARNATION, index).await.unwrap();
        let found = [
            chain.files.last().map(|file| file.last_index),
            chain.newest.map(|(segment, _)| segment.last),
        ];
        assert_eq!(found, [end, newest], "after {index}");
    }
}

#[tokio::test]
async fn only_old_segments_that_follow_no_backup_are_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    for (day, incarnation) in [(1, INCARNATION), (2, ANCESTOR), (3, FOREIGN)] {
        write(&backups, day, 9).await;
        write_segments(&backups, incarnation, &[(1, 10), (9, 11), (12, 30)]).await;
    }
    let count = async |incarnation| backups.segments_after(incarnation, 0).await.unwrap().len();
    for (cutoff, expected) in [
        (SystemTime::now() - DAY, [3, 3, 3]),
        (SystemTime::now() + DAY, [2, 0, 3]),
    ] {
        backups
            .deletable_by(&region())
            .await
            .unwrap()
            .prune_segments(&backup_of(&backups, 3).await, cutoff)
            .await
            .unwrap();
        assert_eq!(
            [
                count(INCARNATION).await,
                count(ANCESTOR).await,
                count(FOREIGN).await
            ],
            expected
        );
    }
}

#[tokio::test]
async fn pruning_keeps_other_installations_and_the_last_proved_chain() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    for (day, incarnation) in (1..).zip([
        FOREIGN,
        ANCESTOR,
        INCARNATION,
        INCARNATION,
        INCARNATION,
        INCARNATION,
    ]) {
        write_as(&backups, incarnation, day, day.into()).await;
    }
    prune(&backups, 4, 20, 1, DAY).await;
    assert_eq!(all_times(&backups).await, [1, 4, 5, 6].map(at));
}

#[tokio::test]
async fn pruning_keeps_an_ancestor_that_has_continued() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    write_as(&backups, ANCESTOR, 1, 30).await;
    write_segments(&backups, ANCESTOR, &[(31, 31)]).await;
    write(&backups, 9, 1).await;
    assert_eq!(all_times(&backups).await, [1, 9].map(at));
}

#[tokio::test]
async fn log_index_decides_which_backup_of_a_history_is_the_newest() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    write_as(&backups, ANCESTOR, 26, 30).await;
    write_as(&backups, INCARNATION, 1, 40).await;
    let future = write_as(&backups, INCARNATION, 25, 50).await;
    assert_eq!(backups.newest_to_restore(at(9), None).await.unwrap(), future);
    let newest = write_as(&backups, INCARNATION, 2, 60).await;
    write_as(&backups, INCARNATION, 3, 45).await;
    assert_eq!(backups.newest_to_restore(at(9), None).await.unwrap(), newest);
}

/// The store once refused replacements, and a lifecycle rule has deleted its first markers since.
#[tokio::test]
async fn highest_marker_counts_and_the_unnumbered_one_follows_it() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("concord-eu-log");
    let writer = backups(folder.path(), "eu");
    let reader = backups(folder.path(), "eu");
    let marker = |owner| Marker {
        id: [7; 16],
        owner,
        is_firm: true,
    };
    for owner in [FOREIGN, ANCESTOR] {
        assert_eq!(
            writer.put_marker(marker(owner)).await.unwrap(),
            "concord-eu-log/owner"
        );
    }

    fs::rename(log.join("owner"), log.join("owner-9")).unwrap();
    assert_eq!(reader.marker().await.unwrap(), Some(marker(ANCESTOR)));

    for _ in 0..2 {
        let name = writer.put_marker(marker(INCARNATION)).await.unwrap();
        assert_eq!(name, "concord-eu-log/owner-10");
    }
    assert_eq!(reader.marker().await.unwrap(), Some(marker(INCARNATION)));
    assert_eq!(
        fs::read(log.join("owner")).unwrap().repeat(2),
        fs::read(log.join("owner-10")).unwrap()
    );

    // Release 0.5.0 takes the store over by rewriting only `owner`.
    fs::copy(log.join("owner-9"), log.join("owner")).unwrap();
    assert_eq!(reader.marker().await.unwrap(), Some(marker(ANCESTOR)));

    writer.put_marker(marker(INCARNATION)).await.unwrap();
    assert_eq!(reader.marker().await.unwrap(), Some(marker(INCARNATION)));
}
