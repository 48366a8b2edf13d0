//! A region begins again from a state that was kept elsewhere, or that a disk has which is left of it: it is laid onto an empty disk, whose node is the region's only member
//! when it starts. Other nodes are added to it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kms_domain::State;
use kms_storage::{DataFolder, LogMark, SnapshotOptions, SnapshotStore, StateHash, StorageError};

use crate::NodeId;
use crate::state_machine::{decode_membership, encode_meta, encoded_row, meta_of, read_state};
use crate::type_config::{Member, Membership, Payload, Removed, StoredMembership, log_id, removed_from};
use crate::wire::decode_payload;

/// Payload bytes of the log in memory at once.
const READ_BYTES_MAX: usize = 4 << 20;

/// The ids that nodes of the region have had, with the disks that had them.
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

/// The lowest id that no node of the region has had. `members` is what [`crate::Node::state_to_back_up`] gave.
///
/// # Errors
/// [`StorageError::Corrupt`] when it does not read.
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

/// The hash of a state, as views have it.
pub fn state_hash(state: &State) -> StateHash {
    let mut hash = StateHash::default();
    for row in state.rows() {
        let (key, value) = encoded_row(&row);
        hash.apply(&key, None, Some(&value));
    }
    hash
}

/// What the disk of one node holds, by itself: state, index of the last log entry, and members as [`lay_down`] takes them. All of its
/// log counts, whether or not an entry was ever known to be committed: nobody is left who knows more. Blocks on the disk.
///
/// # Errors
/// Those of the disk, and [`StorageError::Corrupt`] for an entry that this program does not read.
pub fn surviving_state(disk: &DataFolder) -> Result<(State, u64, Bytes), StorageError> {
    let snapshots = SnapshotStore::open(disk, SnapshotOptions::default())?;
    let (mut state, mut last, mut membership) = (State::default(), None, StoredMembership::default());
    if let Some(reader) = snapshots.read_current()? {
        let meta = meta_of(reader.info()).map_err(|error| StorageError::Corrupt(error.to_string()))?;
        (last, membership) = (meta.last_log_id.map(|id| id.index), meta.last_membership);
        (state, _) = read_state(reader)?;
    }
    loop {
        let next = last.map_or(0, |last| last + 1);
        let records = disk.log().read_blocking(next..u64::MAX, READ_BYTES_MAX)?;
        if records.is_empty() {
            return Ok((state, last.unwrap_or(0), encode_meta(&membership)));
        }
        for record in records {
            let (term, index) = (record.term, record.index);
            let unreadable = |error: String| StorageError::Corrupt(format!("log entry {index}: {error}"));
            match decode_payload(record.payload).map_err(|error| unreadable(error.to_string()))? {
                Payload::Blank => {}
                Payload::Membership(found) => {
                    membership = StoredMembership::new(Some(log_id(term, index)), found);
                }
                Payload::Normal(proposal) => {
                    let proposal = kms_encoding::decode_proposal(&proposal.0);
                    state.apply(index, &proposal.map_err(|error| unreadable(error.to_string()))?);
                }
            }
            last = Some(index);
        }
    }
}

/// Lays a state onto a disk on which nothing is yet, as the one after log entry `index`. Its node is to be found at `address`; none
/// of the region's former nodes can join any more. Blocks on the disk.
///
/// # Errors
/// Those of the disk; [`StorageError::Corrupt`] when `members` does not read.
pub fn lay_down(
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
    // The group begins anew, so its terms do; indexes go on, since rows count by them.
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
