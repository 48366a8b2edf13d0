use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kms_storage::{
    DataFolder, DiskCalls, FolderOwner, LogOptions, RootKey, RootKeyError, SnapshotOptions,
    allocate_by_writing,
};
use zeroize::Zeroizing;

use super::*;

/// A root key that does not encrypt.
struct PlainRootKey;

impl RootKey for PlainRootKey {
    fn wrap(&self, _: &str, _: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, RootKeyError> {
        Ok(plaintext.to_vec())
    }

    fn unwrap(&self, _: &str, _: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Box<[u8]>>, RootKeyError> {
        Ok(Zeroizing::new(wrapped.into()))
    }
}

/// A disk whose free space the test controls.
#[derive(Debug, Default)]
struct Disk {
    free_bytes: AtomicU64,
}

impl DiskCalls for Disk {
    fn free_bytes(&self, _: &Path) -> io::Result<Option<u64>> {
        Ok(Some(self.free_bytes.load(Ordering::Relaxed)))
    }

    fn allocate(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        allocate_by_writing(file, offset, bytes)
    }
}

#[tokio::test]
async fn snapshot_on_full_disk_is_retried_until_it_fits() {
    let folder = tempfile::TempDir::new().unwrap();
    let disk = Arc::new(Disk::default());
    let options = LogOptions {
        disk: disk.clone(),
        ..LogOptions::default()
    };
    let identity = FolderOwner {
        cluster: "test".to_owned(),
        region: "us-east-1".to_owned(),
        node_id: 1,
    };
    let opened = DataFolder::open_or_format(folder.path(), &identity, &PlainRootKey, options).unwrap();
    let store = SnapshotStore::open(&opened, SnapshotOptions::default()).unwrap();
    let mut builder = Builder {
        store: store.clone(),
        state: State::default(),
        hash: StateHash::default(),
        applied: Some(log_id(1, 7)),
        membership: StoredMembership::default(),
    };
    let building = tokio::spawn(async move { builder.build_snapshot().await });
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!building.is_finished(), "a full disk must not stop the node");
    assert_eq!(store.current(), None);
    disk.free_bytes.store(1 << 30, Ordering::Relaxed);
    let built = tokio::time::timeout(Duration::from_secs(60), building).await;
    let built = built.unwrap().unwrap().unwrap();
    assert_eq!(built.meta.last_log_id, Some(log_id(1, 7)));
}

#[test]
fn pauses_shorten_as_the_state_grows() {
    assert_eq!(pause_for(0), PAUSE_MAX);
    assert_eq!(pause_for(200_000), PAUSE_MAX);
    assert_eq!(pause_for(100_000 * ROWS_PER_PAUSE) * 100_000, TOTAL_PAUSE_MAX);
}
