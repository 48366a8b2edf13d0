//! The consistent copy of the state that readers see, with its log position.

use kms_domain::State;
use kms_proto::floor::is_below_floor;
use kms_storage::StateHash;
use std::sync::Arc;

/// The state after one log entry. It is immutable, and holding it blocks neither readers nor the writer.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// The state itself.
    pub state: Arc<State>,
    /// Term and index of the last entry in it; `None` before the first.
    pub applied: Option<AppliedId>,
    /// The index of that term's first entry, if this node has applied it since startup.
    pub term_began_at: Option<u64>,
    /// An index after which all applied entries were blank, or
    /// [bookkeeping](kms_domain::Command::is_bookkeeping) that deleted no key or material.
    pub last_change_index: u64,
    /// The hash over all rows. Equal on all nodes that have applied the same entry.
    pub hash: StateHash,
}

/// The log position of an applied entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppliedId {
    /// The term of the leader that appended the entry.
    pub term: u64,
    /// The entry's index in the log.
    pub index: u64,
}

impl View {
    /// The region's feature level, if it is too old for this release to serve.
    pub(crate) fn level_below_floor(&self) -> Option<u32> {
        let level = self.state.region()?.feature_level;
        is_below_floor(level).then_some(level)
    }

    /// The index of the last entry in this view.
    pub fn applied_index(&self) -> Option<u64> {
        self.applied.map(|applied| applied.index)
    }
}
