//! Collects the revocations that the backup store and the audit archive have beyond a restored state.

use super::contents::Origin;
use kms_domain::State;
use kms_domain::model::lost_revocations::{Decision, Revocation};
use kms_domain::model::parcels::Exchange;
use kms_platform::config::Config;
use kms_raft::Replay;
use kms_service::audit::{LogEnd, later_revocations};
use std::fmt::Display;
use std::sync::Arc;

/// The findings of a restore about the time after its state.
#[derive(Default)]
pub(super) struct LaterChanges {
    /// The newest state of the restored incarnation that was examined.
    examined: Option<LogEnd>,
    /// The revocations that only that state has.
    found: Vec<Revocation>,
    /// That state's exchanges of parcels.
    pub(super) exchanges: Vec<Arc<Exchange>>,
    /// An item for each part of the backup store that could not be examined.
    gaps: Vec<Revocation>,
    /// An item for each history of another incarnation that callers may have used since.
    other_histories: Vec<Revocation>,
    /// Whether the backup store has files of the restored incarnation.
    pub(super) has_own_history: bool,
    /// Whether the operator has chosen the point at which the restore stops.
    pub(super) has_chosen_end: bool,
}

impl LaterChanges {
    /// Records the revocations of a state that descends from `restored`, unless a newer one was examined.
    pub(super) fn examine(&mut self, restored: &State, later: &Replay) {
        if self.examined_index() < Some(later.last.index) {
            self.examined = Some(end_of(later));
            self.found = restored.revocations_until(&later.state);
            self.exchanges = later.state.exchanges().cloned().collect();
        }
    }

    /// The last log entry that was examined.
    pub(super) fn examined_index(&self) -> Option<u64> {
        self.examined.map(|end| end.index)
    }

    /// The end of the part of the log that was restored or examined.
    pub(super) fn end(&self, restored: &Replay) -> LogEnd {
        self.examined.unwrap_or_else(|| end_of(restored))
    }

    /// Records why some revocations may be missing from the list.
    pub(super) fn add_gap(&mut self, reason: impl Display) {
        self.gaps.push(Revocation::Manual(format!(
            "Look for revocations in the audit trail, because the restore could not check the whole backup \
             store: {reason}"
        )));
    }

    /// Records that the store has a readable history whose revocations cannot be listed. An operator must look at those.
    pub(super) fn add_other_history(&mut self, history: impl Display) {
        self.other_histories.push(Revocation::Manual(format!(
            "Look for revocations in the audit trail before you settle this item, because callers may have used a later \
             restore: another incarnation wrote to the backup store ({history})"
        )));
    }

    /// Whether no newer source is known. Any older state may have been chosen to undo a mistake.
    pub(super) fn is_newest(&self, config: &Config, restored: &Replay, origin: &Origin) -> bool {
        // Only a store can show that a file is the newest.
        let may_be_newest =
            self.has_own_history || (matches!(origin, Origin::Survivor(_)) && !had_store(config, restored));
        let is_checked = self.gaps.is_empty() && self.other_histories.is_empty();
        may_be_newest && is_checked && !self.has_chosen_end && self.examined.is_none()
    }

    /// Returns everything that was found, and adds the calls that only the audit archive has.
    pub(super) async fn finish(
        mut self,
        config: &Config,
        restored: &Replay,
        origin: &Origin,
    ) -> Vec<(Revocation, Option<Decision>)> {
        let has_reason = !self.gaps.is_empty() || !self.other_histories.is_empty();
        if had_store(config, restored) && !self.has_own_history && !has_reason {
            self.add_gap("the node's configuration names no store that has the restored incarnation's files");
        }

        let is_newest = self.is_newest(config, restored, origin);
        let end = self.end(restored);
        let archived = later_revocations(config, &restored.state, end, is_newest).await;

        // A gap names no revocation, so it fails the status but does not hold the fence.
        let gaps = self.gaps.into_iter().map(|gap| (gap, None));
        let found = self
            .found
            .into_iter()
            .chain(self.other_histories)
            .map(|lost| (lost, Some(Decision::Undecided)));
        gaps.chain(found).chain(archived).collect()
    }
}

fn had_store(config: &Config, restored: &Replay) -> bool {
    let region = restored.state.region();
    config.backup.is_some()
        || region.is_some_and(|region| region.backup_store.is_some() || region.covered_at.is_some())
}

fn end_of(replay: &Replay) -> LogEnd {
    LogEnd {
        index: replay.last.index,
        time_ms: replay.state.log_time().0,
    }
}
