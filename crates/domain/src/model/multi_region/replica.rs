//! A replica, as its primary records it.

use super::proofs::RecordStamp;
use crate::model::protocol_text::StoredReason;
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{Incarnation, Principal};

/// The primary's view of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    /// The replica's incarnation.
    pub incarnation: Incarnation,
    /// Whether the replica has been fully created.
    pub phase: ReplicaPhase,
    /// The newest record that the replica has acknowledged.
    pub acknowledged: Option<RecordStamp>,
    /// The settings with which the peer must create the replica. Kept until the peer acknowledges the
    /// creation.
    pub creation: Option<Box<ReplicaCreation>>,
    /// The revision of the newest import report from this incarnation. Zero before the first report.
    pub imports_revision: u64,
    /// Why the replica declined the most recent handover, if it did.
    pub declined: Option<StoredReason>,
    /// Whether rotations proceed without this replica until it has caught up.
    pub excluded: bool,
}

/// Whether a replica has been fully created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaPhase {
    /// The replica was requested, but has not acknowledged all materials yet.
    Creating,
    /// The replica has acknowledged the complete key.
    Active,
}

/// The settings of a new replica, from the ReplicateKey request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaCreation {
    /// The authenticated caller. The replica's region checks this principal's `kms:CreateKey` permission
    /// itself.
    pub principal: Principal,
    /// Description of the replica.
    pub description: String,
    /// Key policy of the replica; empty means the default policy.
    pub policy: String,
    /// Tags of the replica.
    pub tags: Tags,
    /// Whether the replica starts disabled.
    pub disabled: bool,
}
