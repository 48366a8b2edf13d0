//! Records what a replay shows about one key.

use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::Timestamp;

/// The key's history in the replayed entries.
#[derive(Clone, Default)]
pub(super) struct Observed {
    /// The last state that had the key.
    pub(super) last_state: Option<State>,
    /// The log time of the deletion that followed that state.
    pub(super) deleted_at: Option<Timestamp>,
    /// The log time after the last entry.
    pub(super) log_time: Timestamp,
}

/// Follows one key through a replay.
pub(in crate::backup) struct KeyTrace {
    key: KeyName,
    /// The log index from which the key's history is known already.
    end_index: u64,
    /// Includes the segment that is being applied, which may turn out to be damaged.
    tentative: Observed,
    pub(super) verified: Observed,
}

impl KeyTrace {
    pub(super) fn new(key: KeyName, start: &State, end_index: u64) -> Self {
        let mut trace = Self {
            key,
            end_index,
            tentative: Observed::default(),
            verified: Observed::default(),
        };
        trace.observe(start);
        trace.confirm();
        trace
    }

    /// Examines the state after a log entry.
    pub(in crate::backup) fn observe(&mut self, state: &State) {
        let observed = &mut self.tentative;
        observed.log_time = state.log_time();

        if state.key(&self.key).is_some() {
            observed.last_state = Some(state.clone());
            observed.deleted_at = None;
        } else if observed.last_state.is_some() && observed.deleted_at.is_none() {
            observed.deleted_at = Some(state.log_time());
        }
    }

    /// Records that the entries so far have passed all checks.
    pub(in crate::backup) fn confirm(&mut self) {
        self.verified = self.tentative.clone();
    }

    /// Whether the replay can stop after the entry with this index.
    pub(in crate::backup) const fn ends_at(&self, index: u64) -> bool {
        index >= self.end_index
    }
}
