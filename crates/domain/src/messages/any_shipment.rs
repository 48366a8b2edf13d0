//! Shipments and receipts of any kind, so that the transport need not distinguish keys, identities and grants.

use super::grants::{grant_receipt, receive_grant, ship_grant};
use super::identities::{identity_receipt, receive_identity, ship_identity};
use super::receive_key::{receipt, receive};
use super::ship_key::ship;
use crate::model::key::KeyName;
use crate::model::multi_region::{
    AcceptOutcome, GrantOutcome, GrantReceipt, GrantShipment, HandoverProof, IdentityOutcome,
    IdentityReceipt, IdentityShipment, Receipt, RecordId, Shipment, ShipmentBody,
};
use crate::model::rows::PeerRegion;
use crate::multi_region::keys::epoch_chain::signer_of;
use crate::multi_region::peer_crypto::{Reseal, ResealError};
use crate::vocabulary::{Epoch, RegionName};
use crate::{Command, Reply, State};
use std::sync::Arc;

/// A replication message. `M` is the form of the secrets in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyShipment<M> {
    /// A message about a key.
    Key(Shipment<M>),
    /// A message about an identity.
    Identity(IdentityShipment<M>),
    /// A message about the grants of a protected key.
    Grant(GrantShipment),
}

/// The receiver's decision on a shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyOutcome {
    /// The decision on a shipment about a key.
    Key(AcceptOutcome),
    /// The decision on a shipment about an identity.
    Identity(IdentityOutcome),
    /// The decision on a shipment about grants.
    Grant(GrantOutcome),
}

/// The response to a shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyReceipt {
    /// The response to a shipment about a key.
    Key(Receipt),
    /// The response to a shipment about an identity.
    Identity(IdentityReceipt),
    /// The response to a shipment about grants.
    Grant(GrantReceipt),
}

impl<M> AnyShipment<M> {
    /// The record that the shipment concerns.
    pub fn record(&self) -> RecordId {
        match self {
            Self::Key(shipment) => RecordId::Key(shipment.key),
            Self::Identity(shipment) => RecordId::Identity(shipment.record.id()),
            Self::Grant(shipment) => shipment.record.id(),
        }
    }

    /// Whether this is a claim, the only shipment that a witness receives.
    const fn is_claim(&self) -> bool {
        matches!(
            self,
            Self::Key(Shipment {
                body: ShipmentBody::Claim(_),
                ..
            })
        )
    }

    /// The region that sent it.
    pub const fn sender(&self) -> &RegionName {
        match self {
            Self::Key(shipment) => &shipment.from,
            Self::Identity(shipment) => &shipment.from,
            Self::Grant(shipment) => &shipment.from,
        }
    }
}

impl AnyOutcome {
    /// Whether the receiver may accept the shipment later.
    pub const fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Key(AcceptOutcome::Refused { .. })
                | Self::Identity(IdentityOutcome::Refused { .. })
                | Self::Grant(GrantOutcome::Refused { .. })
        )
    }
}

impl AnyReceipt {
    /// Signs a yield, so that the claimant can show it to other regions. `sign` receives the key and the pair
    /// of epochs, as for a handover proof. Any other receipt is returned unchanged.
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

    /// Whether a yield from `peer` has a valid signature. True for any other receipt, which needs none
    /// because it is never shown to a third region.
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

    /// The command that records this receipt in the shipping region's log.
    pub fn into_command(self) -> Command {
        match self {
            Self::Key(receipt) => Command::NoteReceipt(Box::new(receipt)),
            Self::Identity(receipt) => Command::NoteIdentityReceipt(Box::new(receipt)),
            Self::Grant(receipt) => Command::RecordGrantReceipt(Box::new(receipt)),
        }
    }
}

/// Builds the pending shipment of `record` for `peer`, with [`ship`] or [`ship_identity`].
pub fn ship_record<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    record: &RecordId,
    reseal: &R,
) -> Result<Option<AnyShipment<R::Sealed>>, ResealError> {
    let shipment = match record {
        RecordId::Key(key) => ship(state, peer, key, reseal)?.map(AnyShipment::Key),
        RecordId::Identity(id) => ship_identity(state, peer, *id, reseal)?.map(AnyShipment::Identity),
        RecordId::EndedGrants(..) | RecordId::Grant(..) | RecordId::RemainingGrants(..) => {
            ship_grant(state, peer, record).map(AnyShipment::Grant)
        }
    };
    Ok(shipment.filter(|shipment| state.shares_with(peer) || shipment.is_claim()))
}

/// Verifies a shipment from `peer` with [`receive()`] or [`receive_identity`]. Returns the command to
/// propose, or the outcome if the shipment needs no log entry.
pub fn receive_record<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    shipment: &AnyShipment<R::Sealed>,
    reseal: &R,
) -> Result<Command, AnyOutcome> {
    if peer.is_witness || !(state.shares_with(peer) || shipment.is_claim()) {
        let reason = "a witness neither sends nor receives keys and identities".to_owned();
        return Err(match shipment {
            AnyShipment::Key(_) => AnyOutcome::Key(AcceptOutcome::Refused { reason }),
            AnyShipment::Identity(_) => AnyOutcome::Identity(IdentityOutcome::Refused { reason }),
            AnyShipment::Grant(_) => AnyOutcome::Grant(GrantOutcome::Refused { reason }),
        });
    }
    match shipment {
        AnyShipment::Key(shipment) => receive(state, peer, shipment, reseal)
            .map(|shipment| Command::AcceptShipment(Box::new(shipment)))
            .map_err(AnyOutcome::Key),
        AnyShipment::Identity(shipment) => receive_identity(state, peer, shipment, reseal)
            .map(|shipment| Command::AcceptIdentity(Box::new(shipment)))
            .map_err(AnyOutcome::Identity),
        AnyShipment::Grant(shipment) => match receive_grant(state, peer, shipment) {
            Some(outcome) => Err(AnyOutcome::Grant(outcome)),
            None => Ok(Command::AcceptGrant(Box::new(shipment.clone()))),
        },
    }
}

/// Extracts the outcome from the reply to a shipment's command. `None` for any other reply.
pub fn any_outcome(reply: Reply) -> Option<AnyOutcome> {
    match reply {
        Reply::RecordAccepted(outcome) => Some(AnyOutcome::Key(outcome)),
        Reply::IdentityAccepted(outcome) => Some(AnyOutcome::Identity(outcome)),
        Reply::GrantAccepted(outcome) => Some(AnyOutcome::Grant(outcome)),
        _ => None,
    }
}

/// Builds the receipt for `shipment`. `None` if `outcome` is for another kind of shipment. See [`receipt`]
/// for which `state` to pass.
pub fn any_receipt<M>(state: &State, shipment: &AnyShipment<M>, outcome: AnyOutcome) -> Option<AnyReceipt> {
    match (shipment, outcome) {
        (AnyShipment::Key(shipment), AnyOutcome::Key(outcome)) => {
            Some(AnyReceipt::Key(receipt(state, shipment, outcome)))
        }
        (AnyShipment::Identity(shipment), AnyOutcome::Identity(outcome)) => {
            identity_receipt(state, shipment, outcome).map(AnyReceipt::Identity)
        }
        (AnyShipment::Grant(shipment), AnyOutcome::Grant(outcome)) => {
            grant_receipt(state, shipment, outcome).map(AnyReceipt::Grant)
        }
        _ => None,
    }
}
