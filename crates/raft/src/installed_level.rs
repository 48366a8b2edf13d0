//! Finds the feature level of an installed node from another process, so that an upgrade can be checked before
//! the node restarts.

use std::time::Duration;

use kms_domain::Command;
use kms_domain::model::rows::Row;
use kms_proto::internal::raft::v1 as pb;
use kms_proto::internal::raft::v1::raft_internal_client::RaftInternalClient;
use kms_storage::{DataFolder, FolderOwner, SnapshotOptions, SnapshotStore, StorageError};

use crate::network::{Dial, DialError};
use crate::replay::for_each_entry;
use crate::state_machine::decode_row;

/// Timeout for the running node to respond, including the connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks the running node at `address` for the highest level that its binary supports. It is zero if the binary reports none.
///
/// # Errors
/// If the node does not respond.
pub async fn running_binary_level(
    dial: &dyn Dial,
    node: &FolderOwner,
    address: &str,
) -> Result<u32, DialError> {
    // Identify checks neither the caller's store nor its boot count, so this call cannot pass for a copy of the disk.
    let header = pb::CallHeader {
        cluster_id: node.cluster.clone(),
        region: node.region.clone(),
        node_id: node.node_id,
        target_node_id: node.node_id,
        ..Default::default()
    };
    let mut client = RaftInternalClient::new(dial.channel(node.node_id, address)?);
    let call = client.identify(pb::IdentifyRequest { header: Some(header) });

    match tokio::time::timeout(RESPONSE_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(response.get_ref().feature_level),
        Ok(Err(status)) => Err(DialError(status.message().to_owned())),
        Err(_) => Err(DialError("timed out".to_owned())),
    }
}

/// Reads the region's level from a stopped node's disk, without building the state. Returns `None` if the node
/// has no region yet. Blocks on disk I/O.
///
/// # Errors
/// Storage errors, and [`StorageError::Corrupt`] for data that this binary cannot decode.
pub fn stored_region_level(disk: &DataFolder) -> Result<Option<u32>, StorageError> {
    let mut level = None;
    let mut first_entry = 0;

    if let Some(reader) = SnapshotStore::open(disk, SnapshotOptions::default())?.read_current()? {
        first_entry = reader.info().last.index + 1;
        for row in reader.rows() {
            if let Row::Region(region) = decode_row(&row?.1)? {
                level = Some(region.feature_level);
                break;
            }
        }
    }

    for_each_entry(disk, first_entry, |entry| match entry.command() {
        // The state machine rejects a second bootstrap, and ignores a lower level.
        Some(Command::Bootstrap(bootstrap)) => level = level.or(Some(bootstrap.feature_level)),
        Some(Command::RaiseFeatureLevel(raise)) => level = level.map(|level| level.max(raise.level)),
        _ => {}
    })?;
    Ok(level)
}
