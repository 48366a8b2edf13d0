//! Recovering a region's state from a single disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use kms_storage::{DataFolder, LogRecord, StorageError};

use super::proposals::{create_key, write};
use super::region::{PlainRootKey, TestRegion, log_options, open_disk};
use super::timing::long_timeouts;
use crate::type_config::{Payload, ProposalBytes};
use crate::wire::encode_payload;
use crate::{RaftSettings, state_hash, surviving_state, used_disks};

/// Reads every file under a folder, by path.
fn files(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.display().to_string(), std::fs::read(&path).unwrap());
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn surviving_disk_yields_its_whole_log_and_is_not_modified() {
    let settings = RaftSettings {
        snapshot_every_entries: 20,
        keep_entries: 5,
        ..long_timeouts()
    };
    let mut region = TestRegion::of_with(3, settings).await;
    for number in 1..=50 {
        write(&region.node(1), &create_key(number)).await;
    }
    let last = write(&region.node(1), &create_key(51)).await.log_index;
    region.converge(last).await;
    let known = region.node(2).view();
    let folder = region.path(2);
    let copy = folder.with_extension("copy");
    let open_copy = || DataFolder::open_copy(&folder, &copy, &PlainRootKey, log_options());
    assert!(
        matches!(open_copy(), Err(StorageError::Locked(_))),
        "its node runs"
    );
    for node_id in 1..=3 {
        region.kill(node_id).await;
    }

    // Append an entry that reached only this node.
    let disk = open_disk(&folder, 2).await;
    let end = disk.log().last().unwrap();
    let bytes = kms_encoding::encode_proposal(&create_key(52));
    let record = LogRecord {
        index: end.index + 1,
        term: end.term,
        log_id: end.log_id,
        payload: encode_payload(&Payload::Normal(ProposalBytes(bytes.into()))),
    };
    let (durable, waiting) = tokio::sync::oneshot::channel();
    let appended = disk
        .log()
        .append(vec![record], move |result| drop(durable.send(result)));
    appended.await.unwrap();
    waiting.await.unwrap().unwrap();
    drop(disk);

    let before = files(&folder);
    let read = tokio::task::spawn_blocking(move || {
        loop {
            match DataFolder::open_copy(&folder, &copy, &PlainRootKey, log_options()) {
                Ok(disk) => return (surviving_state(&disk).unwrap(), folder),
                // The folder's previous owner is still closing it.
                Err(StorageError::Locked(_)) => std::thread::sleep(Duration::from_millis(10)),
                Err(error) => panic!("{error}"),
            }
        }
    });
    let (replay, folder) = read.await.unwrap();
    let (state, index, members) = (replay.state, replay.last.index, replay.members);
    assert_eq!(state_hash(&state).to_bytes(), replay.hash.to_bytes());
    assert!(before == files(&folder), "the disk was changed");
    assert_eq!((state.key_count(), index), (52, end.index + 1));
    assert_eq!(used_disks(&members).unwrap().last().unwrap().node_id, 3);
    // The recovered state is the committed state plus that entry.
    let mut without = known.state.as_ref().clone();
    assert_eq!(state_hash(&without).to_bytes(), known.hash.to_bytes());
    without.apply(index, &create_key(52));
    assert_eq!(state_hash(&without).to_bytes(), state_hash(&state).to_bytes());
}
