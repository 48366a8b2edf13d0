//! Ships and receives identities. The receiving leader checks a record before proposing it, and apply checks
//! it again against the state at that point in the log.

use crate::State;
use crate::limits::FORMER_HOMES_MAX;
use crate::model::iam::IamResource;
use crate::model::identity::{AccessKey, AccessKeyStatus, IdentityId};
use crate::model::key::WrappedMaterial;
use crate::model::multi_region::{
    AccessKeyRecord, AccountRecord, IdentityOutcome, IdentityReceipt, IdentityRecord, IdentityShipment,
};
use crate::model::rows::{PeerRegion, Region};
use crate::multi_region::addresses::address_problem;
use crate::multi_region::identities::deactivations::DEACTIVATIONS_MAX;
use crate::multi_region::identities::home_row::{ShipmentKind, check_row, refused, shipment_kind};
use crate::multi_region::identities::interim::interim_row;
use crate::multi_region::identities::late_records::{check_late_row, is_late_record};
use crate::multi_region::peer_crypto::{Reseal, ResealError, SecretBinding};
use crate::recovery::homes::check_report;
use crate::state::RegionStatus;
use crate::vocabulary::{AccessKeyId, Principal};

/// Builds the shipment of the identity `id` for `peer`: this home region's record, or a report if the home is
/// lost. `None` if neither applies. A fenced region sends only reports, unless it re-formed the council.
///
/// # Errors
/// If an access key's secret cannot be encrypted for the peer.
pub fn ship_identity<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    id: IdentityId,
    reseal: &R,
) -> Result<Option<IdentityShipment<R::Sealed>>, ResealError> {
    let Some(region) = state.region() else {
        return Ok(None);
    };
    if !state.may_contact_peers() {
        return Ok(None);
    }
    let Some(row) = state.home_row(id) else {
        return Ok(None);
    };

    let Some(kind) = shipment_kind(state, region, row, &peer.name) else {
        return Ok(None);
    };
    if kind == ShipmentKind::OwnRecord && state.region_status() == Some(RegionStatus::CatchingUp) {
        return Ok(None);
    }

    let record = match id {
        IdentityId::Account(id) => state
            .account(id)
            .map(|row| IdentityRecord::Account(AccountRecord::from(&**row))),
        IdentityId::AccessKey(id) => {
            let row = state.access_key(&id);
            row.map(|row| encrypted_record(region, peer, row, reseal))
                .transpose()?
                .map(IdentityRecord::AccessKey)
        }
        IdentityId::IamResource(id) => {
            let row = state.iam_resource(&id);
            row.map(|row| IdentityRecord::IamResource(Box::new(IamResource::clone(row))))
        }
    };

    Ok(record.map(|record| IdentityShipment {
        from: region.name.clone(),
        from_incarnation: region.incarnation,
        to: peer.name.clone(),
        lost_home: (kind == ShipmentKind::Report).then(|| row.home().clone()),
        record,
    }))
}

fn encrypted_record<R: Reseal>(
    region: &Region,
    peer: &PeerRegion,
    row: &AccessKey,
    reseal: &R,
) -> Result<AccessKeyRecord<R::Sealed>, ResealError> {
    let binding = binding_of(&row.principal, row.id, row.revision);
    let encrypt = |secret| reseal.seal_secret(region, peer, &binding, secret);
    Ok(AccessKeyRecord::of(
        row,
        row.secret.as_ref().map(encrypt).transpose()?,
    ))
}

fn binding_of(principal: &Principal, id: AccessKeyId, revision: u64) -> SecretBinding {
    SecretBinding {
        account: principal.account(),
        id,
        revision,
    }
}

/// Verifies a shipment and rewraps its secret, for proposal as [`crate::Command::AcceptIdentity`]. Returns
/// the outcome as `Err` if the shipment needs no log entry.
///
/// `peer` is the region that the transport has authenticated. A secret that is already stored here is
/// omitted. Acceptance is not final, because apply checks the record again.
pub fn receive_identity<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    shipment: &IdentityShipment<R::Sealed>,
    reseal: &R,
) -> Result<IdentityShipment<WrappedMaterial>, IdentityOutcome> {
    let Some(region) = state.region() else {
        return Err(refused("this region has not been bootstrapped"));
    };
    if shipment.from != peer.name {
        return Err(refused(format!(
            "{} sent a shipment in the name of {}",
            peer.name, shipment.from
        )));
    }
    if let Err(outcome) = check_identity_record(state, region, shipment)
        && interim_row(state, shipment).is_none()
    {
        return Err(outcome);
    }
    let record = match &shipment.record {
        IdentityRecord::Account(record) => IdentityRecord::Account(record.clone()),
        IdentityRecord::AccessKey(record) => {
            let secret = wrapped_secret(state, region, peer, record, reseal)?;
            IdentityRecord::AccessKey(record.with_secret(secret))
        }
        IdentityRecord::IamResource(row) => IdentityRecord::IamResource(row.clone()),
    };
    Ok(IdentityShipment {
        from: shipment.from.clone(),
        from_incarnation: shipment.from_incarnation,
        to: shipment.to.clone(),
        lost_home: shipment.lost_home.clone(),
        record,
    })
}

fn wrapped_secret<R: Reseal>(
    state: &State,
    region: &Region,
    peer: &PeerRegion,
    record: &AccessKeyRecord<R::Sealed>,
    reseal: &R,
) -> Result<Option<WrappedMaterial>, IdentityOutcome> {
    if record.secret.is_some() != (record.status != AccessKeyStatus::Deleted) {
        return Err(refused(
            "an access key must have a secret if and only if it is not deleted",
        ));
    }
    let held = state.access_key(&record.id).and_then(|row| row.secret.as_ref());
    if held.is_some() {
        return Ok(None);
    }
    let Some(encrypted) = &record.secret else {
        return Ok(None);
    };
    let binding = binding_of(&record.principal, record.id, record.revision);
    reseal
        .open_and_wrap_secret(region, peer, &binding, encrypted)
        .map(Some)
        .map_err(|error| refused(error.0))
}

/// Builds the receipt for `shipment`. `None` before bootstrap.
pub fn identity_receipt<M>(
    state: &State,
    shipment: &IdentityShipment<M>,
    outcome: IdentityOutcome,
) -> Option<IdentityReceipt> {
    let region = state.region()?;
    Some(IdentityReceipt {
        from: region.name.clone(),
        from_incarnation: region.incarnation,
        id: shipment.record.id(),
        revision: shipment.record.revision(),
        outcome,
    })
}

/// Checks an identity's record or report against the state. Returns `Ok` if it is to be applied, and the
/// response otherwise.
pub(crate) fn check_identity_record<M>(
    state: &State,
    region: &Region,
    shipment: &IdentityShipment<M>,
) -> Result<(), IdentityOutcome> {
    let addressed = address_problem(
        state,
        region,
        (&shipment.from, shipment.from_incarnation),
        &shipment.to,
    );
    if let Some(problem) = addressed {
        return Err(refused(problem));
    }
    if shipment.record.deactivations().len() > DEACTIVATIONS_MAX {
        return Err(refused("the record lists too many deactivations"));
    }
    if matches!(&shipment.record, IdentityRecord::Account(record) if record.former_homes.len() > FORMER_HOMES_MAX)
    {
        return Err(refused("the record lists too many former homes"));
    }

    if is_late_record(state, shipment) {
        let giver = &shipment.from;
        return match &shipment.record {
            IdentityRecord::Account(record) => check_late_row(state, &record.row(giver)),
            IdentityRecord::AccessKey(record) => check_late_row(state, &record.with_secret(None).row(giver)),
            IdentityRecord::IamResource(row) => check_late_row(state, &row.at_home(giver)),
        };
    }
    if let Some(home) = &shipment.lost_home {
        return check_report(state, region, shipment, home);
    }
    match &shipment.record {
        IdentityRecord::Account(record) => check_row(state, &record.row(&shipment.from)),
        IdentityRecord::AccessKey(record) => check_row(state, &record.with_secret(None).row(&shipment.from)),
        IdentityRecord::IamResource(row) => check_row(state, &row.at_home(&shipment.from)),
    }
}
