//! Applies a shipment about an identity. A rejection is a successful reply rather than an error, because it
//! is returned to the sender in a receipt.

use crate::commands::Outcome;
use crate::messages::identities::check_identity_record;
use crate::model::key::WrappedMaterial;
use crate::model::multi_region::{IdentityOutcome, IdentityRecord, IdentityShipment};
use crate::model::rows::Region;
use crate::multi_region::identities::follow::adopt_identity;
use crate::multi_region::identities::interim::interim_row;
use crate::multi_region::identities::late_records::is_late_record;
use crate::recovery::homes::accept_identity_report;
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Reply, State};

/// Adopts a record from the identity's home region, or merges a report about an identity whose home was lost.
pub(crate) fn handle(state: &State, shipment: &IdentityShipment<WrappedMaterial>) -> Outcome {
    let region = current_region(state)?;
    check_wrapping(region, shipment)?;
    let mut changes = Changes::none();
    let outcome = match check_identity_record(state, region, shipment) {
        Err(answer) => answer,
        Ok(()) => match &shipment.lost_home {
            Some(lost_home) if !is_late_record(state, shipment) => {
                accept_identity_report(state, &mut changes, shipment, lost_home)
            }
            _ => adopt_identity(state, &mut changes, shipment),
        },
    };

    if matches!(outcome, IdentityOutcome::Refused { .. })
        && let Some(row) = interim_row(state, shipment)
    {
        changes.put(row);
    }
    Ok((Reply::IdentityAccepted(outcome), changes))
}

/// Checks that the secret uses the current wrapping key. If not, the proposer must wrap it again.
fn check_wrapping(region: &Region, shipment: &IdentityShipment<WrappedMaterial>) -> Result<(), KmsError> {
    let secret = match &shipment.record {
        IdentityRecord::Account(_) | IdentityRecord::IamResource(_) => None,
        IdentityRecord::AccessKey(record) => record.secret.as_ref(),
    };
    match secret {
        Some(secret) if secret.wrapping_key != region.wrapping_key => Err(KmsError::StaleGuard),
        _ => Ok(()),
    }
}
