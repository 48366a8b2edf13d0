//! Receipts: a region's responses to shipments.

use super::proofs::RecordStamp;
use crate::model::identity::IdentityId;
use crate::model::key::KeyName;
use crate::vocabulary::{Incarnation, MaterialId, RegionName};
use std::sync::Arc;

/// What the receiver did with a shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AcceptOutcome {
    /// Taken over, or held already.
    Adopted {
        /// The stamp held now.
        stamp: RecordStamp,
    },
    /// Something newer is held; the sender is no longer the primary or the record is old.
    Stale {
        /// The stamp held now.
        stamp: RecordStamp,
    },
    /// The replica's life that the sender knows has ended here.
    Gone {
        /// The life that ended.
        incarnation: Incarnation,
    },
    /// ReplicaGone was noted, or there was nothing to note.
    GoneNoted,
    /// MaterialsImported was noted, or a newer one had been.
    ImportsNoted {
        /// The revision that is answered.
        revision: u64,
    },
    /// ReplicaGone or MaterialsImported reached a region that is not the primary; try this one.
    NotPrimary {
        /// The recorded primary.
        primary: RegionName,
    },
    /// This region knows nothing newer than the claim says, and does not take the role itself under this resolution.
    Yielded {
        /// The resolution of the claim.
        resolution: u64,
        /// The life of its copy; [`Incarnation::UNKNOWN`] where there is none.
        incarnation: Incarnation,
        /// This region's, which travels with the claimant's records. Empty until the answer is sent.
        signature: Arc<[u8]>,
    },
    /// The claim names materials that are not here. They are to be sent first: something may be encrypted under them.
    MaterialsWanted {
        /// The life of the copy that answers.
        incarnation: Incarnation,
    },
    /// Not possible now or not allowed; shown to operators, tried again after a back-off.
    Refused {
        /// Why, at most 256 characters, without secrets.
        reason: String,
    },
    /// A hand-over was declined: the epoch is promised to nobody, the sender resumes one above it.
    HandoverDeclined {
        /// The epoch counter that was offered.
        epoch_counter: u64,
        /// Why.
        reason: String,
    },
}

/// The answer to a shipment: exactly what it acknowledges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The region that answers; authenticated by the transport before it is proposed.
    pub from: RegionName,
    /// The key.
    pub key: KeyName,
    /// The record's stamp that is answered; none for ReplicaGone and MaterialsImported.
    pub stamp: Option<RecordStamp>,
    /// The replica's life there.
    pub incarnation: Incarnation,
    /// Materials of that shipment that are held there now.
    pub materials_held: Vec<MaterialId>,
    /// That life of the replica has received everything and is no longer Creating.
    pub complete: bool,
    /// What became of it.
    pub outcome: AcceptOutcome,
}

/// What the receiver did with an identity's record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IdentityOutcome {
    /// Taken over, or held already.
    Adopted {
        /// The revision held now.
        revision: u64,
    },
    /// Something newer is held.
    Stale {
        /// The revision held now.
        revision: u64,
    },
    /// Not possible now or not allowed; shown to operators, tried again after a back-off.
    Refused {
        /// Why, at most 256 characters, without secrets.
        reason: String,
    },
}

/// The answer to an identity's shipment: exactly what it acknowledges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityReceipt {
    /// The region that answers; authenticated by the transport before it is proposed.
    pub from: RegionName,
    /// Its life, so that what a former one acknowledged counts no longer.
    pub from_incarnation: Incarnation,
    /// The identity.
    pub id: IdentityId,
    /// The revision that is answered.
    pub revision: u64,
    /// What became of it.
    pub outcome: IdentityOutcome,
}
