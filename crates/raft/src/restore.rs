//! Restores a region from a backup or from one surviving disk.
//!
//! The state is written to an empty data folder, whose node starts as the region's only member. Operators
//! then add the other nodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kms_domain::State;
use kms_storage::{DataFolder, LogMark, SnapshotOptions, SnapshotStore, StateHash, StorageError};

use crate::NodeId;
use crate::state_machine::{decode_membership, encode_meta, encoded_row};
use crate::type_config::{Member, Membership, Removed, StoredMembership, log_id, removed_from};

/// Returns the id and store of every current and removed member.
fn used_ids(members: &[u8]) -> Result<BTreeMap<NodeId, crate::StoreId>, StorageError> {
    let members = decode_membership(members).map_err(|error| StorageError::Corrupt(error.to_string()))?;
    let mut used = removed_from(members.membership()).as_ref().clone();
    used.extend(
        members
            .membership()
            .nodes()
            .map(|(id, member)| (*id, member.store_id)),
    );
    Ok(used)
}

/// Returns the id after the highest one that the region has ever used. `members` is the encoded membership
/// from [`crate::Node::state_to_back_up`].
///
/// # Errors
/// [`StorageError::Corrupt`] if `members` cannot be decoded.
pub fn first_free_node_id(members: &[u8]) -> Result<NodeId, StorageError> {
    let used = used_ids(members)?;
    Ok(used.keys().next_back().map_or(1, |last| last + 1))
}

/// Returns the ids of the members. `members` is as for [`first_free_node_id`].
///
/// # Errors
/// [`StorageError::Corrupt`] when it cannot be decoded.
pub fn member_ids(members: &[u8]) -> Result<Vec<NodeId>, StorageError> {
    let members = decode_membership(members).map_err(|error| StorageError::Corrupt(error.to_string()))?;
    Ok(members.membership().nodes().map(|(id, _)| *id).collect())
}

/// Computes the hash of a state. It equals [`crate::View::hash`] for the same state.
pub fn state_hash(state: &State) -> StateHash {
    let mut hash = StateHash::default();
    for row in state.rows() {
        let (key, value) = encoded_row(&row);
        hash.apply(&key, None, Some(&value));
    }
    hash
}

/// Writes `state` to an empty data folder, as a snapshot at log entry `index`. Blocks on disk I/O.
///
/// The folder's node becomes the only member, at `address`. All nodes in `members` are recorded as removed,
/// so none of them can rejoin.
///
/// # Errors
/// Storage errors, and [`StorageError::Corrupt`] if `members` cannot be decoded.
pub fn write_restored_state(
    disk: &DataFolder,
    state: &State,
    index: u64,
    members: &[u8],
    address: &str,
) -> Result<(), StorageError> {
    let node_id = disk.identity().node_id;
    let member = Member {
        removed: Removed::new(used_ids(members)?),
        ..Member::new(disk.store_id(), address)
    };
    let nodes = BTreeMap::from([(node_id, member)]);
    let membership = Membership::new(vec![BTreeSet::from([node_id])], nodes)
        .map_err(|error| StorageError::Corrupt(error.to_string()))?;
    // This is a new Raft group, so terms restart at zero. Indexes continue, because rows contain log indexes.
    let last = LogMark {
        index,
        term: 0,
        log_id: Bytes::new(),
    };
    let membership = StoredMembership::new(Some(log_id(0, index)), membership);
    let snapshots = SnapshotStore::open(disk, SnapshotOptions::default())?;
    let rows = state.rows().map(|row| encoded_row(&row));
    snapshots
        .build(last, encode_meta(&membership), state_hash(state), rows)
        .map(drop)
}
