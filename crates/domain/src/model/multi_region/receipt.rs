//! Receipts: a region's responses to shipments.

use super::link::SharedDisable;
use super::proofs::RecordStamp;
use crate::model::history::Version;
use crate::model::identity::IdentityId;
use crate::model::key::KeyName;
use crate::vocabulary::{Incarnation, MaterialId, RegionName};
use std::sync::Arc;

/// What the receiver did with a shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AcceptOutcome {
    /// The receiver applied the record, or already had it.
    Adopted {
        /// The receiver's current stamp.
        stamp: RecordStamp,
    },
    /// The receiver has a newer record. The shipment was delayed, or the sender is no longer the primary.
    Stale {
        /// The receiver's current stamp.
        stamp: RecordStamp,
    },
    /// The replica that the shipment addresses has been deleted.
    Gone {
        /// The incarnation of the deleted replica.
        incarnation: Incarnation,
    },
    /// The receiver recorded a `ReplicaGone` report, or had nothing to record.
    GoneRecorded,
    /// The receiver recorded a `MaterialsImported` report, or already had a newer one.
    ImportsRecorded {
        /// The revision of the acknowledged report.
        revision: u64,
    },
    /// A `ReplicaGone` or `MaterialsImported` report reached a region that is not the primary.
    NotPrimary {
        /// The receiver's recorded primary, which the sender should try next.
        primary: RegionName,
    },
    /// The receiver votes for the claim. It has no newer record than the claimant, and will not take the
    /// primary role under this resolution.
    Yielded {
        /// The resolution of the claim.
        resolution: u64,
        /// The incarnation of the receiver's copy, or [`Incarnation::UNKNOWN`] if it has none.
        incarnation: Incarnation,
        /// The receiver's signature, which the claimant attaches to its records as proof. It is empty until
        /// the leader sends the receipt.
        signature: Arc<[u8]>,
    },
    /// The claim lists materials that the receiver lacks. The claimant must send them first, because
    /// ciphertexts may depend on them.
    MaterialsWanted {
        /// The incarnation of the receiver's copy.
        incarnation: Incarnation,
    },
    /// The receiver rejected the shipment. The sender shows the reason to operators, and retries after a
    /// backoff.
    Refused {
        /// The reason, in at most 256 characters and without secrets.
        reason: String,
    },
    /// The receiver declined a handover, and will never accept the offered epoch. The sender resumes as
    /// primary in the epoch after that one.
    HandoverDeclined {
        /// The epoch counter that was offered.
        epoch_counter: u64,
        /// The reason; see [`crate::model::protocol_text::DeclineReason`].
        reason: String,
    },
}

/// The response to a shipment about a key. It identifies exactly what it acknowledges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The responding region. The transport authenticates it before the receipt is proposed.
    pub from: RegionName,
    /// The key that the acknowledged shipment was about.
    pub key: KeyName,
    /// The stamp of the acknowledged record. `None` for `ReplicaGone` and `MaterialsImported`.
    pub stamp: Option<RecordStamp>,
    /// The incarnation of the replica that the receipt is about.
    pub incarnation: Incarnation,
    /// The shipment's materials that the receiver now has.
    pub materials_held: Vec<MaterialId>,
    /// Whether that replica has all materials and has left the state Creating.
    pub complete: bool,
    /// What the receiver did with the shipment.
    pub outcome: AcceptOutcome,
    /// The replica's settings, if they have edits that the acknowledged record lacks.
    pub returned: Option<Box<Version>>,
    /// The replica's cancellations, if they cover the deletion in the acknowledged record.
    pub cancelled: Vec<SharedDisable>,
    /// The incarnation of the owner's copy, if the record named none and the copy follows the sender nonetheless.
    pub rejoined: Option<Incarnation>,
}

/// What the receiver did with an identity's record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IdentityOutcome {
    /// The receiver applied the record, or already had it.
    Adopted {
        /// The receiver's current revision.
        revision: u64,
    },
    /// The receiver has a newer record.
    Stale {
        /// The receiver's current revision.
        revision: u64,
    },
    /// The receiver rejected the shipment. The sender shows the reason to operators, and retries after a
    /// backoff.
    Refused {
        /// The reason, in at most 256 characters and without secrets.
        reason: String,
    },
}

/// The response to a shipment about an identity. It identifies exactly what it acknowledges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityReceipt {
    /// The responding region. The transport authenticates it before the receipt is proposed.
    pub from: RegionName,
    /// The responding region's incarnation. Receipts from an earlier incarnation are ignored.
    pub from_incarnation: Incarnation,
    /// The identity that the acknowledged shipment was about.
    pub id: IdentityId,
    /// The revision of the acknowledged record.
    pub revision: u64,
    /// What the receiver did with the shipment.
    pub outcome: IdentityOutcome,
}
