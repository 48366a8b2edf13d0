//! Restores a region from a backup or from one surviving disk.
//!
//! The state is written to an empty data folder, whose node starts as the region's only member. Operators
//! then add the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kms_domain::State;
use kms_storage::{DataFolder, LogMark, SnapshotOptions, SnapshotStore, StateHash, StorageError};

use crate::node::newest_disks;
use crate::state_machine::{decode_membership, encode_meta, encoded_row};
use crate::type_config::{Member, Membership, Removed, StoredMembership, log_id, removed_from};
use crate::{MemberStatus, NodeId};

/// Returns the disk of every current and removed member.
fn all_disks(members: &[u8]) -> Result<Removed, StorageError> {
    let members = decode_membership(members).map_err(|error| StorageError::Corrupt(error.to_string()))?;
    let mut all = removed_from(members.membership());
    let current = members.membership().nodes();
    Arc::make_mut(&mut all).extend(current.map(|(id, member)| member.as_removed(*id)));
    Ok(all)
}

/// Returns the newest disk of each node id that the region has ever used. `members` is the encoded membership from
/// [`crate::Node::state_to_back_up`].
///
/// # Errors
/// [`StorageError::Corrupt`] if `members` cannot be decoded.
pub fn used_disks(members: &[u8]) -> Result<Vec<MemberStatus>, StorageError> {
    Ok(newest_disks(&all_disks(members)?))
}

/// Returns the id and the generation of each member. `members` is as for [`used_disks`].
///
/// # Errors
/// [`StorageError::Corrupt`] when it cannot be decoded.
pub fn member_ids(members: &[u8]) -> Result<Vec<(NodeId, u32)>, StorageError> {
    let members = decode_membership(members).map_err(|error| StorageError::Corrupt(error.to_string()))?;
    let nodes = members.membership().nodes();
    Ok(nodes.map(|(id, member)| (*id, member.generation)).collect())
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
/// The folder's node becomes the only member, at `address`. All disks in `members` are recorded as removed,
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
        generation: disk.generation(),
        removed: all_disks(members)?,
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
