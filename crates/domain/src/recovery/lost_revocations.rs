//! Keeps the revocations that a restore has undone, and the region fenced, until each is applied or discarded.
//!
//! The restore compares its state with the newest one in the backup store, so a revocation that was reversed
//! later is not listed. An operator decides about those, because the restore may be meant to undo them.
//!
//! A row is *outstanding* while the access that it took away exists. It is *awaited* while the region is fenced and
//! lacks its subject, which a peer may still send. Other rows are hidden, but they stay until the fence is lifted,
//! because a peer's record may still undo them.

mod comparison;
mod description;
pub(crate) mod former_home;
mod iam;
mod partner_records;
pub(crate) mod remedy;

use crate::feature_level::{DECIDED_REVOCATIONS_LEVEL, KEPT_REVOCATIONS_LEVEL};
use crate::model::lost_revocations::{Decision, LostRevocation, NewerIamResource, Revocation};
use crate::rules::fenced_disables::next_id;
use crate::state::rows_after;
use crate::vocabulary::IamKind;
use crate::{Changes, Row, RowKey, State};
use std::sync::Arc;

/// The most lost revocations that a region stores. One more row then says that the list is incomplete.
pub const LOST_REVOCATIONS_MAX: usize = 10_000;

/// The longest text of a manual item.
const MANUAL_CHARS_MAX: usize = 2_000;

/// The most rows that one pulse removes.
const REMOVALS_PER_PULSE_MAX: usize = 256;

impl State {
    /// The outstanding and the awaited lost revocations whose numbers follow `after`.
    pub fn outstanding_revocations(&self, after: Option<u64>) -> impl Iterator<Item = &LostRevocation> {
        let rows = rows_after(&self.lost_revocations, after).map(AsRef::as_ref);
        rows.filter(|row| row.revocation.is_outstanding(self) || row.is_awaited(self))
    }

    /// The lost revocations that keep this region fenced.
    pub(crate) fn revocations_holding_fence(&self) -> impl Iterator<Item = &LostRevocation> {
        // Every call of a serving region asks this, so it must not read the rows.
        let is_fenced = self.region().is_some_and(|region| region.fenced);
        let rows = is_fenced.then(|| self.lost_revocations.values());
        rows.into_iter()
            .flatten()
            .map(AsRef::as_ref)
            .filter(|row| row.holds_fence(self))
    }

    /// The accepted revocations that the fenced region must still apply, in order.
    pub fn accepted_revocations(&self) -> impl Iterator<Item = &LostRevocation> {
        self.revocations_holding_fence()
            .filter(|row| row.decision == Some(Decision::Accepted))
    }

    /// The lost revocation with this number, whether or not it is outstanding.
    pub fn lost_revocation(&self, id: u64) -> Option<&LostRevocation> {
        self.lost_revocations.get(&id).map(AsRef::as_ref)
    }

    /// Adds a revocation that a peer has reported since the restore, unless the list has it or is full.
    pub(crate) fn add_lost_revocation(&self, changes: &mut Changes, revocation: Revocation) {
        self.add_lost_revocations(changes, [(revocation, None)]);
    }

    /// Like [`State::add_lost_revocation`], for several that may hold the fence.
    pub(crate) fn add_lost_revocations(
        &self,
        changes: &mut Changes,
        found: impl IntoIterator<Item = (Revocation, Option<Decision>)>,
    ) {
        let is_listed = |lost: &Revocation| self.lost_revocations.values().any(|row| row.revocation == *lost);
        let room = LOST_REVOCATIONS_MAX.saturating_sub(self.lost_revocations.len());
        let mut new = Vec::from_iter(found.into_iter().filter(|(lost, _)| !is_listed(lost)));

        // An item that would have held the fence must not be dropped unnoticed.
        let dropped = new.split_off(room.min(new.len()));
        if dropped.iter().any(|(_, decision)| decision.is_some()) && !is_listed(&incomplete_list()) {
            new.push((incomplete_list(), Some(Decision::Undecided)));
        }

        for (id, (revocation, decision)) in (next_id(self)..=u64::MAX).zip(new) {
            changes.put(Row::LostRevocation(Arc::new(LostRevocation {
                id,
                revocation,
                decision,
            })));
        }
    }

    /// Adds revocations to a state that has just been restored, and numbers them together with those of
    /// earlier restores. `kmsd restore` raises every backup to the newest feature level first.
    pub fn store_lost_revocations(&mut self, found: Vec<(Revocation, Option<Decision>)>) {
        if !self.has_level(KEPT_REVOCATIONS_LEVEL) {
            return;
        }

        // An item that was only listed, as all items of an earlier feature level were, gets a decision if it names a revocation.
        let earlier = std::mem::take(&mut self.lost_revocations);
        let earlier = earlier.values().map(|row| {
            let is_advice = row.decision.is_none() && matches!(row.revocation, Revocation::Manual(_));
            let decision = row.decision.unwrap_or(Decision::Undecided);
            (row.revocation.clone(), (!is_advice).then_some(decision))
        });
        let (outstanding, hidden): (Vec<_>, Vec<_>) = earlier
            .chain(found)
            .partition(|(lost, _)| lost.is_outstanding(self));

        let mut kept: Vec<(Revocation, Option<Decision>)> = Vec::new();
        for (mut revocation, decision) in outstanding.into_iter().chain(hidden) {
            if let Revocation::Manual(text) = &mut revocation {
                *text = text.chars().take(MANUAL_CHARS_MAX).collect();
            }
            if kept.iter().any(|(other, _)| *other == revocation) {
                continue;
            }
            if kept.len() == LOST_REVOCATIONS_MAX {
                kept.push((incomplete_list(), Some(Decision::Undecided)));
                break;
            }
            kept.push((revocation, decision));
        }

        kept.sort_by_key(|(revocation, _)| stage(revocation));
        for (id, (revocation, decision)) in (1..).zip(kept) {
            let row = Row::LostRevocation(Arc::new(LostRevocation {
                id,
                revocation,
                decision: decision.filter(|_| self.has_level(DECIDED_REVOCATIONS_LEVEL)),
            }));
            self.write_row(row.key(), Some(row));
        }
    }
}

impl LostRevocation {
    /// Whether the region lacks the subject of this revocation, and a peer may send it before the fence is lifted.
    pub fn is_awaited(&self, state: &State) -> bool {
        self.decision.is_some()
            && state.check_fence().is_err()
            && state.sites().next().is_some()
            && self.revocation.lacks_subject(state)
    }

    fn outlasts_fence(&self, state: &State) -> bool {
        self.decision == Some(Decision::Accepted)
            && state.sites().next().is_some()
            && self.revocation.lacks_subject(state)
    }

    /// Whether the fence cannot be lifted because of this revocation.
    pub fn holds_fence(&self, state: &State) -> bool {
        match self.decision.filter(|_| state.check_fence().is_err()) {
            None => false,
            Some(Decision::Undecided) => self.revocation.is_outstanding(state) || self.is_awaited(state),
            Some(Decision::Accepted) => self.revocation.is_outstanding(state),
        }
    }
}

/// The item that ends a full list.
fn incomplete_list() -> Revocation {
    Revocation::Manual(format!(
        "Restore a later state, or find the remaining revocations in the audit trail: only the first \
         {LOST_REVOCATIONS_MAX} were stored"
    ))
}

/// Orders revocations so that none prevents a later one. An IAM resource can be deleted only when nothing
/// refers to it, and the identities of a disabled account cannot change.
fn stage(revocation: &Revocation) -> u8 {
    match revocation {
        Revocation::IamResource(id) | Revocation::NewerIamResource(NewerIamResource { id, .. }) => {
            match id.kind() {
                IamKind::User | IamKind::Role | IamKind::Provider => 1,
                IamKind::Group => 2,
                IamKind::Policy => 3,
            }
        }
        Revocation::Account(_) | Revocation::Peer(_) => 4,
        Revocation::Manual(_) => 5,
        _ => 0,
    }
}

/// Removes the rows whose revocations are in force, so that granting the access again does not bring them
/// back. An accepted row stays while its subject is missing. A site that the fence did not wait for may still send
/// that, and the row is then listed again.
pub(crate) fn remove_revocations_in_force(state: &State, changes: &mut Changes) {
    let rows = state.lost_revocations.values();
    let in_force = rows.filter(|row| !row.revocation.is_outstanding(state) && !row.outlasts_fence(state));
    for row in in_force.take(REMOVALS_PER_PULSE_MAX) {
        changes.remove(RowKey::LostRevocation(row.id));
    }
}
