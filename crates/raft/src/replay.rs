//! Applies log entries outside a running node, for a restore from a surviving disk or from archived entries.

use bytes::Bytes;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, Proposal, State};
use kms_encoding::{decode_proposal, encode_row, encode_row_key};
use kms_storage::{DataFolder, SnapshotOptions, SnapshotStore, StateHash, StorageError};

use crate::state_machine::{AppliedId, encode_meta, meta_of, read_state};
use crate::type_config::{Payload, StoredMembership, log_id, term_of};
use crate::wire::decode_payload;

/// Maximum payload bytes per read of the log.
const READ_BYTES_MAX: usize = 4 << 20;

/// A region's state after one log entry. Cloning it is cheap.
#[derive(Clone)]
pub struct Replay {
    /// The state.
    pub state: State,
    /// The hash of the state.
    pub hash: StateHash,
    /// The last applied entry. Its term is zero if the state comes straight from a backup.
    pub last: AppliedId,
    /// The encoded membership, for [`crate::write_restored_state`].
    pub members: Bytes,
}

/// A decoded log entry.
pub struct ReplayEntry {
    id: AppliedId,
    proposal: Option<Proposal>,
    members: Option<Bytes>,
}

impl ReplayEntry {
    /// Decodes the payload of an entry.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] if this binary cannot decode it.
    pub fn decode(term: u64, index: u64, payload: Bytes) -> Result<Self, StorageError> {
        let unreadable = |error: String| StorageError::Corrupt(format!("log entry {index}: {error}"));
        let mut proposal = None;
        let mut members = None;
        match decode_payload(payload).map_err(|error| unreadable(error.to_string()))? {
            Payload::Blank => {}
            Payload::Membership(found) => {
                members = Some(encode_meta(&StoredMembership::new(
                    Some(log_id(term, index)),
                    found,
                )));
            }
            Payload::Normal(bytes) => {
                proposal = Some(decode_proposal(&bytes.0).map_err(|error| unreadable(error.to_string()))?);
            }
        }
        Ok(Self {
            id: AppliedId { term, index },
            proposal,
            members,
        })
    }

    /// When the entry's command was proposed. Blank and membership entries have no time.
    pub fn time(&self) -> Option<Timestamp> {
        self.proposal.as_ref().map(|proposal| proposal.time)
    }

    pub(crate) fn command(&self) -> Option<&Command> {
        self.proposal.as_ref().map(|proposal| &proposal.command)
    }
}

impl Replay {
    /// Applies the entry that follows [`Self::last`].
    pub fn apply(&mut self, entry: ReplayEntry) {
        if let Some(proposal) = &entry.proposal {
            for change in self.state.apply(entry.id.index, proposal).changes {
                let [before, after] = [&change.before, &change.after].map(|row| row.as_ref().map(encode_row));
                self.hash
                    .apply(&encode_row_key(&change.key), before.as_deref(), after.as_deref());
            }
        }
        if let Some(members) = entry.members {
            self.members = members;
        }
        self.last = entry.id;
    }
}

/// Rebuilds the state from a single node's disk. Blocks on disk I/O.
///
/// The whole log is applied, including entries not known to be committed, because no other node is left that
/// could have a better log.
///
/// # Errors
/// Storage errors, and [`StorageError::Corrupt`] for an entry that this binary cannot decode.
pub fn surviving_state(disk: &DataFolder) -> Result<Replay, StorageError> {
    let snapshots = SnapshotStore::open(disk, SnapshotOptions::default())?;
    let mut replay = Replay {
        state: State::default(),
        hash: StateHash::default(),
        last: AppliedId { term: 0, index: 0 },
        members: encode_meta(&StoredMembership::default()),
    };

    let mut next = 0;
    if let Some(reader) = snapshots.read_current()? {
        let meta = meta_of(reader.info()).map_err(|error| StorageError::Corrupt(error.to_string()))?;
        if let Some(id) = meta.last_log_id {
            replay.last.term = term_of(&id);
            replay.last.index = id.index;
            next = id.index + 1;
        }
        replay.members = encode_meta(&meta.last_membership);
        (replay.state, replay.hash) = read_state(reader)?;
    }

    for_each_entry(disk, next, |entry| replay.apply(entry))?;
    Ok(replay)
}

/// Decodes the entries of a disk's log from index `next` on. Blocks on disk I/O.
pub(crate) fn for_each_entry(
    disk: &DataFolder,
    mut next: u64,
    mut visit: impl FnMut(ReplayEntry),
) -> Result<(), StorageError> {
    loop {
        let records = disk.log().read_blocking(next..u64::MAX, READ_BYTES_MAX)?;
        if records.is_empty() {
            return Ok(());
        }
        for record in records {
            next = record.index + 1;
            visit(ReplayEntry::decode(record.term, record.index, record.payload)?);
        }
    }
}
