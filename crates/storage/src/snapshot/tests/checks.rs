//! The checks of a running node's snapshot.

use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use super::*;

/// Zeroes 64 bytes as a failing disk would, without a trace in the file's metadata.
fn decay(store: &SnapshotStore, info: &SnapshotInfo, offset: u64) {
    let path = store.path_of(info);
    let file = fs::File::options().write(true).open(&path).unwrap();
    file.write_all_at(&[0; 64], offset).unwrap();
    store.shared.checks.trust(&path);
}

#[test]
fn silent_damage_is_found_after_an_hour() {
    let folder = TempDir::new().unwrap();
    let disk = open_disk(folder.path());
    let store = open(&disk);
    let info = build(&store, 7, &rows(100));
    decay(&store, &info, info.size_bytes / 2);

    assert!(!store.check(Instant::now()));
    assert!(store.check(Instant::now() + Duration::from_secs(3_600)));
    assert!(store.check(Instant::now()));

    build(&store, 7, &rows(100));
    assert!(
        store.health().damage.is_some(),
        "the new file is not read back yet"
    );
    assert!(!store.check(Instant::now()));
    assert_eq!(store.health().damage, None);
    assert_eq!(store.health().times_damaged, 1);
}

#[test]
fn silent_damage_is_found_after_a_read_error() {
    let folder = TempDir::new().unwrap();
    let disk = open_disk(folder.path());
    let store = open(&disk);

    // The header is read when the file is opened, and the rows when they are sent.
    for offset in [0, 1_000] {
        let info = build(&store, 7, &rows(100));
        assert!(!store.check(Instant::now()));
        decay(&store, &info, offset);
        assert!(!store.check(Instant::now()));

        let chunk = store.read_current().and_then(|reader| reader.unwrap().chunk(1));
        assert!(chunk.is_err());
        assert!(store.check(Instant::now()), "offset {offset}");
    }
}

#[test]
fn truncated_or_deleted_snapshot_is_found_immediately() {
    let folder = TempDir::new().unwrap();
    let disk = open_disk(folder.path());
    let store = open(&disk);
    let faults: [fn(&Path) -> io::Result<()>; 3] = [
        |path| fs::write(path, b""),
        |path| fs::remove_file(path),
        |path| fs::remove_dir_all(path.parent().unwrap()),
    ];

    let mut info = build(&store, 7, &rows(100));
    for fault in faults {
        fault(&store.path_of(&info)).unwrap();
        assert!(store.check(Instant::now()));

        info = build(&store, 7, &rows(100));
        assert!(!store.check(Instant::now()));
    }
    assert_eq!(store.health().times_damaged, 3);
}
