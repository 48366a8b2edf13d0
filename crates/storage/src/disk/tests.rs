use std::sync::Arc;

use prost::Message;
use tempfile::TempDir;

use super::*;
use crate::encryption::RootKeyError;

/// A root key made of one repeated byte.
pub(crate) struct TestRootKey(pub(crate) u8);

impl TestRootKey {
    fn bound(purpose: &str, aad: &[u8]) -> Vec<u8> {
        crate::field::Fields::new(purpose).bytes(aad).finish()
    }

    fn cipher(&self) -> StorageCipher {
        StorageCipher::new(Zeroizing::new([self.0; 32]), 0)
    }
}

impl RootKey for TestRootKey {
    fn wrap(&self, purpose: &str, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, RootKeyError> {
        Ok(self.cipher().encrypt(&Self::bound(purpose, aad), plaintext))
    }

    fn unwrap(
        &self,
        purpose: &str,
        aad: &[u8],
        wrapped: &[u8],
    ) -> Result<Zeroizing<Box<[u8]>>, RootKeyError> {
        let opened = self
            .cipher()
            .decrypt(&Self::bound(purpose, aad), wrapped, "storage key");
        opened
            .map(|key| Zeroizing::new(key.into()))
            .map_err(|error| RootKeyError(error.to_string()))
    }
}

pub(crate) fn identity(node_id: u64) -> FolderOwner {
    FolderOwner {
        cluster: "test".to_owned(),
        region: "us-east-1".to_owned(),
        node_id,
    }
}

/// Returns log options whose fatal hook does not abort the test process.
pub(crate) fn options() -> LogOptions {
    LogOptions {
        fatal: Arc::new(|_| ()),
        ..LogOptions::default()
    }
}

pub(crate) fn open(path: &Path) -> DataFolder {
    DataFolder::open_or_format(path, &identity(1), &TestRootKey(9), options()).unwrap()
}

fn refusal(path: &Path, identity: &FolderOwner, root_key: &TestRootKey) -> StorageError {
    match DataFolder::open_or_format(path, identity, root_key, options()) {
        Ok(_) => panic!("the folder must be refused"),
        Err(error) => error,
    }
}

fn presence(store: u8, boot_count: u64, nonce: u8) -> PeerPresence {
    PeerPresence {
        store_id: StoreId([store; 16]),
        boot_count,
        boot_nonce: [nonce; 16],
    }
}

#[test]
fn store_id_is_random_and_survives_reopening() {
    let (one, other) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let store_id = open(one.path()).store_id();
    assert_eq!(open(one.path()).store_id(), store_id);
    assert_ne!(open(other.path()).store_id(), store_id);
    fs::remove_dir_all(one.path()).unwrap();
    assert_ne!(
        open(one.path()).store_id(),
        store_id,
        "a wiped disk gets a new store id"
    );
}

#[test]
fn folder_of_another_cluster_region_or_node_is_rejected() {
    let folder = TempDir::new().unwrap();
    drop(open(folder.path()));
    let others = [
        (
            "cluster",
            FolderOwner {
                cluster: "other".to_owned(),
                ..identity(1)
            },
        ),
        (
            "region",
            FolderOwner {
                region: "eu-west-1".to_owned(),
                ..identity(1)
            },
        ),
        ("node", identity(2)),
    ];
    for (expected, other) in others {
        let error = refusal(folder.path(), &other, &TestRootKey(9));
        assert!(
            matches!(error, StorageError::IdentityMismatch { what, .. } if what == expected),
            "{error}"
        );
    }
}

#[test]
fn newer_data_format_error_names_both_versions() {
    let folder = TempDir::new().unwrap();
    drop(open(folder.path()));
    let database = table::open_database(
        &folder.path().join(LOG_FILE),
        1 << 20,
        &Reserve::none(folder.path()),
    )
    .unwrap();
    format::write_clear(&database, "format", &(DATA_FORMAT_VERSION + 6).to_be_bytes()).unwrap();
    drop(database);
    let message = refusal(folder.path(), &identity(1), &TestRootKey(9)).to_string();
    assert!(
        message.contains(&format!("version {}", DATA_FORMAT_VERSION + 6)),
        "{message}"
    );
    assert!(
        message.contains(&format!("version {DATA_FORMAT_VERSION},")),
        "{message}"
    );
}

#[test]
fn wrong_root_key_is_rejected() {
    let folder = TempDir::new().unwrap();
    drop(open(folder.path()));
    let refused = refusal(folder.path(), &identity(1), &TestRootKey(8));
    assert!(matches!(refused, StorageError::RootKey(_)));
    let message = refused.to_string();
    assert!(
        message.contains("a different root key") && message.contains("kmsctl recover"),
        "{message}"
    );
}

#[test]
fn edited_identity_cannot_unwrap_the_storage_key() {
    let folder = TempDir::new().unwrap();
    drop(open(folder.path()));
    let database = table::open_database(
        &folder.path().join(LOG_FILE),
        1 << 20,
        &Reserve::none(folder.path()),
    )
    .unwrap();
    let mut row = format::read_identity_row(&database).unwrap();
    row.region = "eu-west-1".to_owned();
    format::write_clear(&database, "identity", &row.encode_to_vec()).unwrap();
    drop(database);
    let moved = FolderOwner {
        region: "eu-west-1".to_owned(),
        ..identity(1)
    };
    assert!(matches!(
        refusal(folder.path(), &moved, &TestRootKey(9)),
        StorageError::RootKey(_)
    ));
}

#[test]
fn open_folder_is_locked_against_a_second_open() {
    let folder = TempDir::new().unwrap();
    let first = open(folder.path());
    assert!(matches!(
        refusal(folder.path(), &identity(1), &TestRootKey(9)),
        StorageError::Locked(_)
    ));
    drop(first);
    drop(open(folder.path()));
}

#[test]
fn open_rejects_an_unformatted_folder() {
    let folder = TempDir::new().unwrap();
    let opened = DataFolder::open(folder.path(), &identity(1), &TestRootKey(9), options());
    assert!(matches!(opened.err(), Some(StorageError::NotFormatted(_))));
}

#[test]
fn formatting_restarts_after_a_crash() {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join(NEW_LOG_FILE), b"half a database").unwrap();
    drop(open(folder.path()));
    assert!(!folder.path().join(NEW_LOG_FILE).exists());
}

#[test]
fn folder_with_snapshots_but_no_log_is_not_formatted() {
    let folder = TempDir::new().unwrap();
    drop(open(folder.path()));
    fs::remove_file(folder.path().join(LOG_FILE)).unwrap();
    fs::write(folder.path().join(SNAPSHOT_FOLDER).join("any"), b"x").unwrap();
    assert!(matches!(
        refusal(folder.path(), &identity(1), &TestRootKey(9)),
        StorageError::Corrupt(_)
    ));
}

#[test]
fn corrupt_log_file_returns_an_error_without_panicking() {
    let folder = TempDir::new().unwrap();
    drop(open(folder.path()));
    let file = folder.path().join(LOG_FILE);
    let sound = fs::read(&file).unwrap();
    let refused = |damaged: &[u8]| {
        fs::write(&file, damaged).unwrap();
        DataFolder::open_or_format(folder.path(), &identity(1), &TestRootKey(9), options()).is_err()
    };
    assert!(refused(&[0x5a; 100_000]), "rubbish from start to end");
    assert!(refused(&sound[..sound.len() / 2]), "half a file");
    assert!(refused(b"x"), "one byte");
    for start in (0..sound.len()).step_by(4096) {
        let mut damaged = sound.clone();
        let end = (start + 4096).min(damaged.len());
        damaged[start..end].fill(0xa5);
        // Damage to an unused page is harmless, so either result is fine as long as there is no panic.
        refused(&damaged);
    }
}

#[test]
fn each_open_raises_the_boot_count_with_a_new_nonce() {
    let folder = TempDir::new().unwrap();
    let first = open(folder.path()).boot();
    let second = open(folder.path()).boot();
    assert!(second.count > first.count);
    assert_ne!(second.nonce, first.nonce);
}

#[tokio::test]
async fn raised_boot_count_is_durable() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    let raised = disk.raise_boot_count().await.unwrap();
    assert_eq!(disk.boot(), raised);
    drop(disk);
    assert_eq!(open(folder.path()).boot().count, raised.count + 1);
}

#[tokio::test]
async fn superseded_folder_is_rejected_with_recovery_advice() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    disk.mark_superseded(3, "it has seen boot count 9".to_owned())
        .await
        .unwrap();
    drop(disk);
    let copy = TempDir::new().unwrap();
    let as_survivor = DataFolder::open_copy(
        folder.path(),
        &copy.path().join("copy"),
        &TestRootKey(9),
        options(),
    );
    assert!(matches!(as_survivor, Err(StorageError::Superseded { .. })));
    for _ in 0..2 {
        let error = refusal(folder.path(), &identity(1), &TestRootKey(9));
        assert!(
            matches!(error, StorageError::Superseded { by_node: 3, .. }),
            "{error}"
        );
        let text = error.to_string();
        assert!(
            text.contains("boot count 9") && text.contains("run `kmsctl recover`"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn older_peer_boot_count_is_rejected_after_restart() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    disk.check_peer(2, presence(7, 5, 1), None).await.unwrap();
    disk.check_peer(2, presence(7, 5, 1), None).await.unwrap();
    disk.check_peer(2, presence(7, 6, 2), None).await.unwrap();
    drop(disk);
    let disk = open(folder.path());
    let refused = disk.check_peer(2, presence(7, 5, 1), None).await;
    assert!(matches!(
        refused,
        Err(PeerRefused::OlderBoot {
            highest: 6,
            found: 5,
            ..
        })
    ));
    disk.check_peer(2, presence(7, 6, 2), None).await.unwrap();
}

#[tokio::test]
async fn same_boot_count_with_another_nonce_is_rejected() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    disk.check_peer(2, presence(7, 5, 1), None).await.unwrap();
    let refused = disk.check_peer(2, presence(7, 5, 99), None).await;
    assert!(matches!(refused, Err(PeerRefused::OtherNonce { count: 5, .. })));
}

#[tokio::test]
async fn new_peer_store_is_rejected_unless_membership_names_it() {
    let folder = TempDir::new().unwrap();
    let disk = open(folder.path());
    disk.check_peer(2, presence(7, 5, 1), None).await.unwrap();
    let refused = disk.check_peer(2, presence(8, 9, 1), None).await;
    assert!(
        matches!(refused, Err(PeerRefused::OtherStore { .. })),
        "the first store id seen stays in force"
    );
    let refused = disk
        .check_peer(2, presence(8, 9, 1), Some(StoreId([7; 16])))
        .await;
    assert!(
        matches!(refused, Err(PeerRefused::OtherStore { .. })),
        "membership names the old store"
    );
    disk.check_peer(2, presence(8, 1, 1), Some(StoreId([8; 16])))
        .await
        .unwrap();
    let refused = disk.check_peer(2, presence(7, 50, 1), None).await;
    assert!(
        matches!(refused, Err(PeerRefused::OtherStore { .. })),
        "the old disk is rejected permanently"
    );
}

#[tokio::test]
async fn peer_is_rejected_if_its_boot_count_cannot_be_stored() {
    let (log, disk) = crate::log::tests::log_on_test_disk(options());
    let peers = PeerTable::open(&log).unwrap();
    peers.check(&log, 2, presence(7, 5, 1), None).await.unwrap();
    disk.failing.store(true, std::sync::atomic::Ordering::SeqCst);
    for _ in 0..2 {
        let refused = peers.check(&log, 2, presence(7, 6, 1), None).await;
        assert!(matches!(refused, Err(PeerRefused::Storage { node_id: 2, .. })));
    }
    peers.check(&log, 2, presence(7, 5, 1), None).await.unwrap();
}

#[tokio::test]
async fn boot_count_is_unchanged_if_the_write_fails() {
    let (log, disk) = crate::log::tests::log_on_test_disk(options());
    let counter = BootCounter::open(&log).unwrap();
    let before = counter.current();
    disk.failing.store(true, std::sync::atomic::Ordering::SeqCst);
    assert!(counter.raise(&log).await.is_err());
    assert_eq!(counter.current(), before);
}

#[test]
fn restore_restarts_if_interrupted_but_not_if_finished() {
    let folder = TempDir::new().unwrap();
    let path = folder.path();
    let begin = || DataFolder::begin_restore(path, &identity(1), 0, &TestRootKey(9), options());
    // The `lost+found` folder of a new file system must neither block the restore nor be deleted.
    let of_file_system = path.join("lost+found");
    fs::create_dir(&of_file_system).unwrap();
    let killed = begin().unwrap();
    let store_id = killed.store_id();
    fs::write(killed.snapshot_folder().join("half"), b"a state").unwrap();
    drop(killed);
    let refused = refusal(path, &identity(1), &TestRootKey(9));
    assert!(matches!(refused, StorageError::RestoreUnfinished(_)), "{refused}");

    let restored = begin().unwrap();
    assert_ne!(restored.store_id(), store_id);
    assert_eq!(fs::read_dir(restored.snapshot_folder()).unwrap().count(), 0);
    assert!(of_file_system.exists());
    restored.end_restore().unwrap();
    let store_id = restored.store_id();
    drop(restored);
    assert!(matches!(begin(), Err(StorageError::NotEmpty(_))));
    assert_eq!(open(path).store_id(), store_id);
}
