//! An account or an access key, as its home region has it. Refusals are answers, not errors: the sender is told.

use crate::commands::Outcome;
use crate::messages::identities::examine_identity;
use crate::model::key::WrappedMaterial;
use crate::model::multi_region::{IdentityRecord, IdentityShipment};
use crate::model::rows::Region;
use crate::multi_region::identities::follow::adopt_identity;
use crate::recovery::homes::take_report;
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Reply, State};

/// Says what the command changes.
pub(crate) fn handle(state: &State, shipment: &IdentityShipment<WrappedMaterial>) -> Outcome {
    let region = current_region(state)?;
    check_wrapping(region, shipment)?;
    let mut changes = Changes::none();
    let outcome = match examine_identity(state, region, shipment) {
        Err(answer) => answer,
        Ok(()) => match &shipment.lost_home {
            Some(lost_home) => take_report(state, &mut changes, shipment, lost_home),
            None => adopt_identity(state, &mut changes, shipment),
        },
    };
    Ok((Reply::IdentityAccepted(outcome), changes))
}

/// A secret that was wrapped before the wrapping key changed is to be wrapped again.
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
