//! The only call from ordinary replication into recovery.

use super::erasures::list_missed_destruction;
use super::rolled_back::{save_dropped_calls, save_rolled_back_changes};
use crate::feature_level::{FORGOTTEN_ACTIONS_LEVEL, REFORM_COUNCIL_LEVEL};
use crate::model::key::Key;
use crate::model::rows::RowKey;
use crate::multi_region::keys::incoming::RecordView;
use crate::recovery::claims::claimant::resend_claim;
use crate::{Changes, State};

/// Updates the recovery state of a copy that has just followed a record. `key` is the updated copy; `state`
/// still holds the previous one.
///
/// Saves a former primary's rolled-back changes, confirms a restored copy, and continues or ends an orphan's
/// claim. Changes nothing for a copy that was never orphaned or restored.
///
/// Returns whether the copy must report its imported materials again. The primary ignores the reports of a
/// region's former incarnation, and a pending report was removed from the outbox together with the claim.
pub(crate) fn on_record_followed(
    state: &State,
    changes: &mut Changes,
    key: &mut Key,
    view: &RecordView<'_>,
) -> bool {
    if let Some(previous) = state.key(&key.name) {
        save_rolled_back_changes(state, changes, previous, view.record);
    }
    save_dropped_calls(state, changes, key, view.record);
    list_missed_destruction(state, changes, key, view.record);

    let Some(copy) = &mut key.multi_region else {
        return false;
    };
    copy.break_glass_digest = None;
    let is_confirmed = copy.unconfirmed && confirms(state, view);
    copy.unconfirmed &= !is_confirmed;

    let mut has_found_primary = false;
    if state.is_orphan(copy) {
        resend_claim(state, changes, key);
    } else if copy.failover.is_some() {
        copy.failover = None;
        has_found_primary = true;
        for peer in state.peers() {
            changes.remove(RowKey::Outbox(peer.name.clone(), key.name.into()));
        }
    }

    (is_confirmed || has_found_primary) && state.has_level(FORGOTTEN_ACTIONS_LEVEL)
}

/// Whether a record confirms a restored copy, which only the key's current primary can do.
///
/// A record from an ended epoch does not, because its sender is only another orphan. Nor does a record that
/// offers the role to a third region: that region may have taken the role, and may know that this replica was
/// deleted.
fn confirms(state: &State, view: &RecordView<'_>) -> bool {
    let is_of_orphan = view.is_of_lost_region(state) && state.has_level(REFORM_COUNCIL_LEVEL);
    let may_have_left = view.record.handover.is_some() && view.offered_here(state).is_none();
    !(is_of_orphan || (may_have_left && state.has_level(FORGOTTEN_ACTIONS_LEVEL)))
}
