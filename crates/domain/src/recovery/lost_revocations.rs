//! Keeps the revocations that a restore has undone until an operator applies or discards them.
//!
//! The restore compares its state with the newest one in the backup store, so a revocation that was reversed
//! later is not listed. Nothing is applied automatically, because the restore may be meant to undo it.
//!
//! A row is *outstanding* while the access that it took away exists. Other rows are hidden, but they stay
//! until the fence is lifted, because a peer may still send their subject without the revocation.

mod comparison;
mod description;
mod iam;
pub(crate) mod remedy;

use crate::feature_level::KEPT_REVOCATIONS_LEVEL;
use crate::model::lost_revocations::{LostRevocation, Revocation};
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
    /// The outstanding lost revocations whose numbers follow `after`.
    pub fn outstanding_revocations(&self, after: Option<u64>) -> impl Iterator<Item = &LostRevocation> {
        let rows = rows_after(&self.lost_revocations, after).map(AsRef::as_ref);
        rows.filter(|row| row.revocation.is_outstanding(self))
    }

    /// The lost revocation with this number, whether or not it is outstanding.
    pub fn lost_revocation(&self, id: u64) -> Option<&Revocation> {
        self.lost_revocations.get(&id).map(|row| &row.revocation)
    }

    /// Adds a revocation that a peer has reported since the restore, unless the list has it or is full.
    pub(crate) fn add_lost_revocation(&self, changes: &mut Changes, revocation: Revocation) {
        let is_listed = self
            .lost_revocations
            .values()
            .any(|row| row.revocation == revocation);
        if !is_listed && self.lost_revocations.len() < LOST_REVOCATIONS_MAX {
            let id = next_id(self);
            changes.put(Row::LostRevocation(Arc::new(LostRevocation { id, revocation })));
        }
    }

    /// Adds revocations to a state that has just been restored, and numbers them together with those of
    /// earlier restores. `kmsd restore` raises every backup to the newest feature level first.
    pub fn store_lost_revocations(&mut self, found: Vec<Revocation>) {
        if !self.has_level(KEPT_REVOCATIONS_LEVEL) {
            return;
        }

        let earlier = std::mem::take(&mut self.lost_revocations);
        let all = earlier.values().map(|row| row.revocation.clone()).chain(found);
        let (outstanding, hidden): (Vec<_>, Vec<_>) = all.partition(|lost| lost.is_outstanding(self));

        let mut kept = Vec::new();
        for mut revocation in outstanding.into_iter().chain(hidden) {
            if let Revocation::Manual(text) = &mut revocation {
                *text = text.chars().take(MANUAL_CHARS_MAX).collect();
            }
            if kept.contains(&revocation) {
                continue;
            }
            if kept.len() == LOST_REVOCATIONS_MAX {
                kept.push(Revocation::Manual(format!(
                    "Restore a later state, or find the remaining revocations in the audit trail: only the \
                     first {LOST_REVOCATIONS_MAX} were stored"
                )));
                break;
            }
            kept.push(revocation);
        }

        kept.sort_by_key(stage);
        for (id, revocation) in (1..).zip(kept) {
            let row = Row::LostRevocation(Arc::new(LostRevocation { id, revocation }));
            self.write_row(row.key(), Some(row));
        }
    }
}

/// Orders revocations so that none prevents a later one. An IAM resource can be deleted only when nothing
/// refers to it, and the identities of a disabled account cannot change.
fn stage(revocation: &Revocation) -> u8 {
    match revocation {
        Revocation::IamResource(id) => match id.kind() {
            IamKind::User | IamKind::Role | IamKind::Provider => 1,
            IamKind::Group => 2,
            IamKind::Policy => 3,
        },
        Revocation::Account(_) | Revocation::Peer(_) => 4,
        Revocation::Manual(_) => 5,
        _ => 0,
    }
}

/// Removes the rows whose revocations are in force, so that granting the access again does not bring them
/// back.
pub(crate) fn remove_revocations_in_force(state: &State, changes: &mut Changes) {
    let rows = state.lost_revocations.values();
    let in_force = rows.filter(|row| !row.revocation.is_outstanding(state));
    for row in in_force.take(REMOVALS_PER_PULSE_MAX) {
        changes.remove(RowKey::LostRevocation(row.id));
    }
}
