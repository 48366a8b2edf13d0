use super::*;
use kms_backup::Writer;
use kms_domain::vocabulary::Incarnation;
use std::fs;
use std::path::Path;
use std::time::SystemTime;

const INCARNATION: Incarnation = Incarnation([1; 16]);
const DAY: Duration = Duration::from_secs(86_400);

fn at(day: u8) -> Timestamp {
    format!("2026-03-{day:02}T10:00:00Z").parse().unwrap()
}

fn backups(folder: &Path, region: &str) -> BackupStore {
    BackupStore {
        store: Store::open(&Location::Folder(folder.to_owned()), None).unwrap(),
        prefix: format!("concord-{region}-"),
        creates_folder: true,
    }
}

fn pieces(items: Vec<Result<Vec<u8>, String>>) -> Pieces {
    let (sender, receiver) = tokio::sync::mpsc::channel(items.len());
    items.into_iter().for_each(|item| sender.try_send(item).unwrap());
    receiver
}

/// Writes the header of a backup that was created on `day`, and prunes.
async fn write(backups: &BackupStore, day: u8, keep: usize) -> Location {
    let head = Head {
        id: vec![day; 16],
        incarnation: INCARNATION.0.to_vec(),
        log_index: u64::from(day) * 10,
        made_at_ms: at(day).as_millisecond().unsigned_abs(),
        ..Head::default()
    };
    let piece = Writer::begin([day; 16], &head).1;
    let written = backups.write(pieces(vec![Ok(piece)]), at(day)).await.unwrap();
    backups.prune(at(day), keep, Duration::ZERO).await.unwrap();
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
        backups.prune(at(4), keep, Duration::ZERO).await.unwrap();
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
    let error = backups.write(broken, at(1)).await.unwrap_err();
    assert_eq!(error.to_string(), "no root key");
    assert!(all_times(&backups).await.is_empty());
}

#[tokio::test]
async fn newest_backup_is_refused_if_its_name_is_doubtful() {
    let folder = tempfile::tempdir().unwrap();
    let backups = backups(folder.path(), "eu");
    let refusal = async |day| {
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
    assert!(refusal(4).await.contains("is dated in the future"));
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
    backups.prune(at(6), 2, 4 * DAY).await.unwrap();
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
        let found = [chain.end, chain.newest].map(|segment| segment.map(|segment| segment.last));
        assert_eq!(found, [end, newest], "after {index}");
    }
}

#[tokio::test]
async fn only_old_segments_that_follow_no_backup_are_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let (backups, former) = (backups(folder.path(), "eu"), Incarnation([2; 16]));
    for (day, incarnation) in [(1, INCARNATION), (2, former)] {
        write(&backups, day, 9).await;
        write_segments(&backups, incarnation, &[(1, 10), (9, 11), (12, 30)]).await;
    }
    let count = async |incarnation| backups.segments_after(incarnation, 0).await.unwrap().len();
    for (cutoff, expected) in [
        (SystemTime::now() - DAY, [3, 3]),
        (SystemTime::now() + DAY, [2, 0]),
    ] {
        backups.prune_segments(cutoff).await.unwrap();
        assert_eq!([count(INCARNATION).await, count(former).await], expected);
    }
}
