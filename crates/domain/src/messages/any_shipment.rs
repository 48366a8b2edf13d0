//! A message about any record, for those who carry it without asking what it is about.

use super::identities::{identity_receipt, receive_identity, ship_identity};
use super::receive_key::{receipt, receive};
use super::ship_key::ship;
use crate::feature_level::{ABANDONMENT_LEVEL, IAM_LEVEL, SUCCESSION_LEVEL};
use crate::model::identity::AccessKeyStatus;
use crate::model::key::KeyName;
use crate::model::multi_region::{
    AcceptOutcome, HandoverProof, IdentityOutcome, IdentityReceipt, IdentityRecord, IdentityShipment,
    Receipt, RecordId, Shipment, ShipmentBody,
};
use crate::model::rows::PeerRegion;
use crate::multi_region::keys::epoch_chain::signer_of;
use crate::multi_region::peer_crypto::{Reseal, ResealError};
use crate::vocabulary::{Epoch, RegionName};
use crate::{Command, Reply, State};
use std::sync::Arc;

/// One message from one region to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyShipment<M> {
    /// About a key.
    Key(Shipment<M>),
    /// About an account or an access key.
    Identity(IdentityShipment<M>),
}

/// What became of a shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyOutcome {
    /// Of one about a key.
    Key(AcceptOutcome),
    /// Of one about an account or an access key.
    Identity(IdentityOutcome),
}

/// The answer to a shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyReceipt {
    /// To one about a key.
    Key(Receipt),
    /// To one about an account or an access key.
    Identity(IdentityReceipt),
}

impl<M> AnyShipment<M> {
    /// The feature level that a region needs to read it at all.
    pub fn least_level(&self) -> u32 {
        match self {
            Self::Key(shipment) if matches!(shipment.body, ShipmentBody::Abandoned(_)) => ABANDONMENT_LEVEL,
            _ => 0,
        }
    }

    /// Whether a region of this feature level knows what it is about. One without users takes every active access key for an administrator's.
    pub fn can_be_told(&self, state: &State, level: u32) -> bool {
        let Self::Identity(shipment) = self else {
            return true;
        };
        let administers = |user| state.iam_resource(&user).is_some_and(|user| user.administers());
        match &shipment.record {
            _ if level >= IAM_LEVEL => true,
            IdentityRecord::Account(_) => true,
            IdentityRecord::AccessKey(key) => {
                key.status != AccessKeyStatus::Active || key.user.is_none_or(administers)
            }
            IdentityRecord::IamResource(_) => false,
        }
    }

    /// Leaves out what a region of this feature level does not know: its programs would refuse the whole. Says whether the addressee
    /// is to hear of the same record again once it has a newer one.
    pub fn fit_level(&mut self, level: u32) -> bool {
        match self {
            Self::Key(shipment) => {
                if let ShipmentBody::Record {
                    record,
                    known_materials,
                    ..
                } = &mut shipment.body
                {
                    record.fit_level(level);
                    if level < SUCCESSION_LEVEL {
                        known_materials.clear();
                    }
                }
                false
            }
            Self::Identity(shipment) => match &mut shipment.record {
                IdentityRecord::AccessKey(record) if level < IAM_LEVEL => record.user.take().is_some(),
                _ => false,
            },
        }
    }

    /// What it is about.
    pub fn record(&self) -> RecordId {
        match self {
            Self::Key(shipment) => RecordId::Key(shipment.key),
            Self::Identity(shipment) => RecordId::Identity(shipment.record.id()),
        }
    }

    /// The region that sent it.
    pub const fn sender(&self) -> &RegionName {
        match self {
            Self::Key(shipment) => &shipment.from,
            Self::Identity(shipment) => &shipment.from,
        }
    }
}

impl AnyReceipt {
    /// Signs what this region yields to the sender of a claim, so that every other region believes it: `sign` is given the key and
    /// the step, as for a hand-over. Any other receipt stays as it is.
    pub fn with_yield_signed<E>(
        mut self,
        state: &State,
        claimant: &RegionName,
        sign: impl FnOnce(&KeyName, &Epoch, &Epoch) -> Result<Arc<[u8]>, E>,
    ) -> Result<Self, E> {
        if let Self::Key(receipt) = &mut self
            && let AcceptOutcome::Yielded {
                resolution,
                signature,
                ..
            } = &mut receipt.outcome
            && let Some((from, to)) = state.yielded_step(*resolution, &receipt.from, claimant)
        {
            *signature = sign(&receipt.key, &from, &to)?;
        }
        Ok(self)
    }

    /// Whether its sender has signed what it yields to this region. Every other receipt is nothing that others are to believe.
    pub fn is_signed<R: Reseal>(&self, state: &State, peer: &PeerRegion, reseal: &R) -> bool {
        let Self::Key(Receipt { key, outcome, .. }) = self else {
            return true;
        };
        let AcceptOutcome::Yielded {
            resolution,
            signature,
            ..
        } = outcome
        else {
            return true;
        };
        let Some(region) = state.region() else {
            return false;
        };
        let step = state.yielded_step(*resolution, &peer.name, &region.name);
        step.is_some_and(|(from, to)| {
            let signature = Arc::clone(signature);
            let proof = HandoverProof { from, to, signature };
            let signer = signer_of(state, region, &proof);
            signer.is_some_and(|signer| reseal.verify_handover(region, signer, key, &proof))
        })
    }

    /// The command that notes it.
    pub fn into_command(self) -> Command {
        match self {
            Self::Key(receipt) => Command::NoteReceipt(Box::new(receipt)),
            Self::Identity(receipt) => Command::NoteIdentityReceipt(Box::new(receipt)),
        }
    }
}

/// The shipment due to `peer` about `record`: [`ship`] or [`ship_identity`].
pub fn ship_record<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    record: &RecordId,
    reseal: &R,
) -> Result<Option<AnyShipment<R::Sealed>>, ResealError> {
    Ok(match record {
        RecordId::Key(key) => ship(state, peer, key, reseal)?.map(AnyShipment::Key),
        RecordId::Identity(id) => ship_identity(state, peer, *id, reseal)?.map(AnyShipment::Identity),
    })
}

/// Turns a shipment from `peer` into the command that accepts it, or answers it at once: [`receive()`] or
/// [`receive_identity`].
pub fn receive_record<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    shipment: &AnyShipment<R::Sealed>,
    reseal: &R,
) -> Result<Command, AnyOutcome> {
    match shipment {
        AnyShipment::Key(shipment) => receive(state, peer, shipment, reseal)
            .map(|shipment| Command::AcceptShipment(Box::new(shipment)))
            .map_err(AnyOutcome::Key),
        AnyShipment::Identity(shipment) => receive_identity(state, peer, shipment, reseal)
            .map(|shipment| Command::AcceptIdentity(Box::new(shipment)))
            .map_err(AnyOutcome::Identity),
    }
}

/// What the state machine said of a shipment's command; `None` when it is no answer to one.
pub fn any_outcome(reply: Reply) -> Option<AnyOutcome> {
    match reply {
        Reply::RecordAccepted(outcome) => Some(AnyOutcome::Key(outcome)),
        Reply::IdentityAccepted(outcome) => Some(AnyOutcome::Identity(outcome)),
        _ => None,
    }
}

/// The answer to send back for `shipment` after `outcome`; `None` when the two do not fit each other. `state` is as
/// [`receipt`] wants it.
pub fn any_receipt<M>(state: &State, shipment: &AnyShipment<M>, outcome: AnyOutcome) -> Option<AnyReceipt> {
    match (shipment, outcome) {
        (AnyShipment::Key(shipment), AnyOutcome::Key(outcome)) => {
            Some(AnyReceipt::Key(receipt(state, shipment, outcome)))
        }
        (AnyShipment::Identity(shipment), AnyOutcome::Identity(outcome)) => {
            identity_receipt(state, shipment, outcome).map(AnyReceipt::Identity)
        }
        _ => None,
    }
}
