//! The identity of each deactivation of an account or an access key.
//!
//! A row lists the newest deactivation of each incarnation that it has seen, in the order in which it saw them. While
//! the row is inactive, the last one is the cause. After a failover, a reported copy deactivates the row only if the new
//! home has not seen that cause. A home that has seen it, and has enabled the row since, keeps it enabled.
//!
//! A lost site adds no access. If the reported copy was enabled with knowledge of the cause, the row stays inactive,
//! and gets a dispute.

use crate::State;
use crate::feature_level::IDENTIFIED_STATUS_LEVEL;
use crate::model::history::{Dispute, Edit};
use crate::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus};
use crate::vocabulary::{Incarnation, RegionName};

/// The most deactivations that a row lists. A report of one that was dropped deactivates the row again.
pub(crate) const DEACTIVATIONS_MAX: usize = 16;

/// The status of one copy of a row.
pub(crate) struct Status<'a> {
    is_active: bool,
    is_inactive: bool,
    deactivations: &'a [Edit],
    disputes: &'a [Dispute],
    home: &'a RegionName,
    revision: u64,
}

/// The home's status after a report.
pub(super) struct MergedStatus {
    /// Whether the report deactivates the row.
    pub(super) deactivates: bool,
    pub(super) deactivations: Vec<Edit>,
    pub(super) disputes: Vec<Dispute>,
}

impl<'a> From<&'a Account> for Status<'a> {
    fn from(row: &'a Account) -> Self {
        Self {
            is_active: row.status == AccountStatus::Active,
            is_inactive: row.status == AccountStatus::Disabled,
            deactivations: &row.deactivations,
            disputes: &row.disputes,
            home: &row.home,
            revision: row.revision,
        }
    }
}

impl<'a> From<&'a AccessKey> for Status<'a> {
    fn from(row: &'a AccessKey) -> Self {
        Self {
            is_active: row.status == AccessKeyStatus::Active,
            is_inactive: row.status == AccessKeyStatus::Inactive,
            deactivations: &row.deactivations,
            disputes: &row.disputes,
            home: &row.home,
            revision: row.revision,
        }
    }
}

impl Status<'_> {
    /// The deactivations that the row has seen. One from an earlier feature level has no author. The row's revision
    /// identifies it, so the home must store it before that revision changes.
    pub(crate) fn seen(&self, state: &State) -> Vec<Edit> {
        if self.is_inactive && self.deactivations.is_empty() && state.has_level(IDENTIFIED_STATUS_LEVEL) {
            let (author, revision) = (Incarnation::UNKNOWN, self.revision);
            return vec![Edit { author, revision }];
        }
        self.deactivations.to_vec()
    }

    /// The row's list after a caller has set its status. A repeated deactivation is recorded too, because another site
    /// may have enabled the row.
    pub(crate) fn after_call(&self, state: &State, enables: bool) -> Vec<Edit> {
        let mut seen = self.seen(state);
        if !enables {
            self.append_own(state, &mut seen);
        }
        seen
    }

    /// Whether this copy is inactive for a reason that an active one has not seen.
    pub(super) fn has_cause_unknown_to(&self, other: &Status<'_>) -> bool {
        let cause = self.deactivations.last().filter(|_| self.is_inactive);
        other.is_active && cause.is_some_and(|cause| !includes(other.deactivations, cause))
    }

    /// Merges a reported copy into this one, which is the home's.
    pub(super) fn merge(&self, state: &State, reported: &Status<'_>) -> MergedStatus {
        let (held, known) = (self.seen(state), reported.seen(state));

        // A restored region repeats revisions, so they identify nothing there.
        let is_anonymous = reported.deactivations.is_empty() && state.was_restored(reported.home);
        let has_seen_cause = known.last().is_some_and(|cause| includes(&held, cause)) && !is_anonymous;
        let deactivates = reported.is_inactive && !has_seen_cause;

        let mut deactivations = held.clone();
        for edit in known.iter().filter(|edit| !includes(&held, edit)) {
            append(&mut deactivations, *edit);
        }

        // The cause must stay last. If neither copy knew of the other's, no entry stands for both.
        let own_cause = held.last().filter(|_| self.is_inactive);
        if !deactivates {
            own_cause
                .into_iter()
                .for_each(|cause| move_to_end(&mut deactivations, cause));
        } else if is_anonymous || own_cause.is_some_and(|cause| !includes(&known, cause)) {
            self.append_own(state, &mut deactivations);
        } else {
            known
                .last()
                .into_iter()
                .for_each(|cause| move_to_end(&mut deactivations, cause));
        }

        let reversed = own_cause.filter(|cause| reported.is_active && includes(&known, cause));
        let disputes = match reversed {
            Some(cause) => vec![Dispute::activation(reported.home.clone(), *cause)],
            None if deactivates || !(reported.is_active || reported.is_inactive) => Vec::new(),
            None => self.disputes.to_vec(),
        };

        MergedStatus {
            deactivates,
            deactivations,
            disputes,
        }
    }

    /// Adds a deactivation by this region, at the row's next revision.
    fn append_own(&self, state: &State, seen: &mut Vec<Edit>) {
        if let Some(own) = state
            .region()
            .filter(|_| state.has_level(IDENTIFIED_STATUS_LEVEL))
        {
            let (author, revision) = (own.incarnation, self.revision.saturating_add(1));
            append(seen, Edit { author, revision });
        }
    }
}

/// Whether `seen` has this deactivation, or a later one of the same author.
fn includes(seen: &[Edit], edit: &Edit) -> bool {
    let is_later = |other: &Edit| other.author == edit.author && other.revision > edit.revision;
    seen.contains(edit) || (edit.author != Incarnation::UNKNOWN && seen.iter().any(is_later))
}

fn move_to_end(seen: &mut [Edit], cause: &Edit) {
    seen.sort_by_key(|edit| edit.author == cause.author);
}

fn append(seen: &mut Vec<Edit>, edit: Edit) {
    seen.retain(|earlier| earlier.author != edit.author);
    seen.push(edit);
    seen.drain(..seen.len().saturating_sub(DEACTIVATIONS_MAX));
}
