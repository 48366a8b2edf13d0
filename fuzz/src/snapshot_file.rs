//! Fuzzes the reader of a node's snapshot files.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use crate::inputs::mutate;
use bytes::Bytes;
use kms_storage::{
    DataFolder, FolderOwner, LogMark, LogOptions, RootKey, RootKeyError, SnapshotOptions, SnapshotStore,
    StateHash,
};
use rand_core::Rng;
use std::path::PathBuf;
use tempfile::TempDir;
use zeroize::Zeroizing;

/// Small, so that a snapshot of few rows has several frames.
const CHUNK_BYTES_MAX: usize = 4 << 10;

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// A temporary data folder, deleted on drop.
pub(crate) struct Disk {
    pub(crate) snapshots: SnapshotStore,
    data: DataFolder,
    // Declared last, so that the folder is closed before it is deleted.
    _folder: TempDir,
}

impl Disk {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let identity = FolderOwner {
            cluster: "concord-test".to_owned(),
            region: "us-east-1".to_owned(),
            node_id: 1,
        };
        let log = LogOptions::default();
        let data = DataFolder::open_or_format(folder.path(), &identity, &FixedRoot, log);
        let data = data.expect("an empty folder is formatted");
        let options = SnapshotOptions {
            chunk_bytes_max: CHUNK_BYTES_MAX,
            ..SnapshotOptions::default()
        };
        Self {
            snapshots: SnapshotStore::open(&data, options).expect("an empty snapshot store opens"),
            data,
            _folder: folder,
        }
    }

    /// Builds a snapshot of `rows` and makes it the current one.
    pub(crate) fn build(&self, rows: &Rows) {
        let mut hash = StateHash::default();
        for (key, value) in rows {
            hash.apply(key, None, Some(value));
        }
        let last = LogMark {
            index: 300,
            term: 7,
            log_id: Bytes::new(),
        };
        let meta = Bytes::from_static(b"membership");
        let rows = rows.iter().map(|(key, value)| (key, value));
        let built = self.snapshots.build(last, meta, hash, rows);
        built.expect("a snapshot of a few rows is built");
    }

    fn snapshot_path(&self) -> PathBuf {
        let info = self.snapshots.current().expect("a snapshot was built");
        self.data.snapshot_folder().join(info.name())
    }
}

/// Returns the same storage key for every disk, so that corpus snapshots decrypt in every run.
struct FixedRoot;

impl RootKey for FixedRoot {
    fn wrap(&self, _: &str, _: &[u8], _: &[u8]) -> Result<Vec<u8>, RootKeyError> {
        Ok(Vec::new())
    }

    fn unwrap(&self, _: &str, _: &[u8], _: &[u8]) -> Result<Zeroizing<Box<[u8]>>, RootKeyError> {
        Ok(Zeroizing::new([0x5a; 32].into()))
    }
}

/// A disk with a snapshot, the snapshot's rows, and the original bytes of its file.
struct Built {
    disk: Disk,
    rows: Rows,
    original: Vec<u8>,
}

thread_local! {
    static BUILT: Built = {
        let (disk, rows) = (Disk::new(), rows());
        disk.build(&rows);
        let original = std::fs::read(disk.snapshot_path()).expect("a snapshot was built");
        Built { disk, rows, original }
    };
}

/// Replaces the snapshot file with a mutation of it, and then with the input. Checks that any rows read
/// before an error are the original rows.
pub fn snapshot_file(bytes: &[u8]) -> bool {
    BUILT.with(|built| {
        check_file(built, &mutate(&built.original, bytes));
        check_file(built, bytes)
    })
}

/// Writes `file` as the snapshot, checks the rows read from it, and returns whether all were read.
fn check_file(built: &Built, file: &[u8]) -> bool {
    std::fs::write(built.disk.snapshot_path(), file).expect("the file can be written");
    let Ok(reader) = built.disk.snapshots.read_current() else {
        return false;
    };
    let reader = reader.expect("a snapshot was built");
    let mut expected = built.rows.iter();
    for row in reader.rows() {
        let Ok((key, value)) = row else {
            return false;
        };
        assert_eq!(expected.next(), Some(&(key.into(), value.into())));
    }
    assert_eq!(expected.next(), None, "a snapshot lost rows");
    true
}

/// Rows of varied lengths. They are arbitrary bytes, so changes to the real row format do not affect the
/// corpus.
pub(crate) fn rows() -> Rows {
    let rng = &mut FixedRng(9);
    let mut bytes = |length: usize| {
        let mut bytes = vec![0; length];
        rng.fill_bytes(&mut bytes);
        bytes
    };
    (0..24)
        .map(|number| (bytes(1 + number), bytes(number * number)))
        .collect()
}

/// A valid snapshot file.
pub fn seeds() -> Vec<Seed> {
    let disk = Disk::new();
    disk.build(&rows());
    let file = std::fs::read(disk.snapshot_path()).expect("a snapshot was built");
    vec![Seed::new("rows", file)]
}
