//! Applies an identity's record from its home region.

use super::home_row::{must_report_first, refused};
use crate::model::identity::{AccessKeyStatus, Account, IdentityId};
use crate::model::key::WrappedMaterial;
use crate::model::multi_region::{IdentityOutcome, IdentityRecord, IdentityShipment};
use crate::model::protocol_text::report_pending;
use crate::model::rows::RowKey;
use crate::multi_region::outbox::mark_dirty;
use crate::vocabulary::{AccountId, RegionName};
use crate::{Changes, State};
use std::sync::Arc;

/// Stores a record that [`crate::messages::identities::check_identity_record`] has accepted. Refuses it if
/// this region must first report its own copy to the new home.
pub(crate) fn adopt_identity(
    state: &State,
    changes: &mut Changes,
    shipment: &IdentityShipment<WrappedMaterial>,
) -> IdentityOutcome {
    let home = &shipment.from;
    let must_report_first = match &shipment.record {
        IdentityRecord::Account(record) => must_report_first(state, &record.row(home)),
        IdentityRecord::AccessKey(record) => must_report_first(state, &record.with_secret(None).row(home)),
        IdentityRecord::IamResource(row) => must_report_first(state, &row.at_home(home)),
    };
    if must_report_first {
        report_only_to(state, changes, home, shipment.record.id());
        return refused(report_pending(home));
    }

    // Anything still queued about this identity is now out of date.
    let id = shipment.record.id().into();
    for peer in state
        .peers()
        .filter(|peer| state.outbox_row(&peer.name, &id).is_some())
    {
        changes.remove(RowKey::Outbox(peer.name.clone(), id));
    }

    match &shipment.record {
        IdentityRecord::Account(record) => {
            let has_new_home = |held: &Arc<Account>| {
                let is_lost = state.has_lost_home(&held.home, held.revision);
                held.home != *home
                    || (is_lost && state.was_lost_at_reformation(home))
                    || state.has_returned_home(&**held)
            };
            if state.account(record.id).is_some_and(has_new_home) {
                report_to_new_home(state, changes, record.id, home);
            }
            changes.put(record.row(home).into());
        }
        IdentityRecord::AccessKey(record) => {
            let is_deleted = record.status == AccessKeyStatus::Deleted;
            let secret = if is_deleted {
                None
            } else {
                let held = state.access_key(&record.id).and_then(|row| row.secret.clone());
                held.or_else(|| record.secret.clone())
            };
            if secret.is_none() && !is_deleted {
                return refused("the secret of the access key is missing");
            }

            // The creator never changes, and a home at an earlier feature level does not know it.
            let mut row = record.with_secret(secret).row(home);
            let known = state.access_key(&record.id).and_then(|held| held.creator.clone());
            row.creator = known.or(row.creator);
            changes.put(row.into());
        }
        IdentityRecord::IamResource(row) => changes.put(row.at_home(home).into()),
    }

    IdentityOutcome::Adopted {
        revision: shipment.record.revision(),
    }
}

/// Redirects the reports on an account's access keys and IAM resources to the account's new home.
fn report_to_new_home(state: &State, changes: &mut Changes, account: AccountId, home: &RegionName) {
    let owned = state.home_rows().filter(|row| row.account() == Some(account));

    // A row that was merely given back needs no report, because its successor has waited for the giver's records.
    for row in owned.filter(|row| state.has_lost_home(row.home(), row.revision())) {
        report_only_to(state, changes, home, row.id());
    }
}

/// Queues the report on an identity for `home`, and removes it from every other peer's outbox.
fn report_only_to(state: &State, changes: &mut Changes, home: &RegionName, id: IdentityId) {
    for peer in state.peers().filter(|peer| peer.name != *home) {
        changes.remove(RowKey::Outbox(peer.name.clone(), id.into()));
    }
    mark_dirty(state, changes, home, id.into());
}
