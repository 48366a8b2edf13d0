//! Takes the new home's changes to an identity while this region cannot follow its record yet.
//!
//! After a failover, a region refuses the new home's record until that home has merged its report. If the home is down,
//! the report waits, and the region would serve an identity that it knows to be revoked. It therefore merges the
//! refused record into its own row. The row keeps its lost home and revision, so it is still reported.

use super::home_row::{ReplicatedIdentity, is_from_successor};
use crate::State;
use crate::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus};
use crate::model::multi_region::{IdentityRecord, IdentityShipment};
use crate::model::rows::Row;
use crate::multi_region::addresses::address_problem;
use crate::multi_region::merging::iam::merged_resource;

/// Returns this region's row with the changes in a record that it refuses. `None` if there are none.
pub(crate) fn interim_row<M>(state: &State, shipment: &IdentityShipment<M>) -> Option<Row> {
    let region = state.region()?;
    let home = &shipment.from;
    let problem = address_problem(state, region, (home, shipment.from_incarnation), &shipment.to);
    let exchanges_parcels = state.exchanges_parcels() && state.exchange(home).is_some();
    if !exchanges_parcels || shipment.lost_home.is_some() || problem.is_some() {
        return None;
    }

    match &shipment.record {
        IdentityRecord::Account(record) => merge(state, &record.row(home), |held, offered| {
            // A dispute would mean that the home has enabled the row with knowledge of its cause.
            let merged = held.clone().with_report(state, offered);
            if merged.disputes.is_empty() || merged.disputes == held.disputes {
                return merged;
            }
            Account {
                status: AccountStatus::Active,
                disputes: Vec::new(),
                ..merged
            }
        }),
        IdentityRecord::AccessKey(record) => {
            merge(state, &record.with_secret(None).row(home), |held, offered| {
                let merged = held.clone().with_report(state, offered);
                if merged.disputes.is_empty() || merged.disputes == held.disputes {
                    return merged;
                }
                AccessKey {
                    status: AccessKeyStatus::Active,
                    disputes: Vec::new(),
                    ..merged
                }
            })
        }
        // The result is what the home will have once it has merged the report.
        IdentityRecord::IamResource(row) => merge(state, &row.at_home(home), |held, offered| {
            if offered.deleted {
                offered.clone()
            } else if offered.version().history.is_ahead_of(&held.version().history) {
                merged_resource(state, offered, held, &region.name, false)
            } else {
                held.clone()
            }
        }),
    }
}

fn merge<T: ReplicatedIdentity>(state: &State, offered: &T, merged: impl FnOnce(&T, &T) -> T) -> Option<Row>
where
    Row: From<T>,
{
    let held = &**offered.held(state)?;
    let has_failed_over = state.awaits_home(held)
        && !state.awaits_home(offered)
        && (offered.home() != held.home() || state.has_returned_home(held))
        && is_from_successor(state, offered, held);
    if !has_failed_over || held.is_deleted() || !offered.keeps_immutable_fields(held) {
        return None;
    }

    let row = merged(held, offered).changed_by(held.home().clone(), held.revision());
    (row != *held && row.check().is_ok()).then(|| row.into())
}
