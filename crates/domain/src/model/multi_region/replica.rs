//! A replica, as its primary records it.

use super::proofs::RecordStamp;
use crate::model::protocol_text::StoredReason;
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{Incarnation, Principal};

/// A replica as the primary sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    /// Its life.
    pub incarnation: Incarnation,
    /// How far it is.
    pub phase: ReplicaPhase,
    /// The newest record it has acknowledged.
    pub acknowledged: Option<RecordStamp>,
    /// What the peer needs to create it; kept until it says it has.
    pub creation: Option<ReplicaCreation>,
    /// The newest word of this life about imported bytes that was noted here; zero before the first.
    pub imports_revision: u64,
    /// Why it has declined the primary role when that was offered to it last, if it did.
    pub declined: Option<StoredReason>,
    /// Rotations do not wait for it, until it has caught up.
    pub excluded: bool,
}

/// How far a replica is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaPhase {
    /// Asked for, not yet acknowledged complete.
    Creating,
    /// Holds the key.
    Active,
}

/// What ReplicateKey's caller gave for the replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaCreation {
    /// The authenticated caller; the target region decides kms:CreateKey for them itself.
    pub principal: Principal,
    /// Description of the replica.
    pub description: String,
    /// Key policy of the replica; empty means the default policy.
    pub policy: String,
    /// Tags of the replica.
    pub tags: Tags,
    /// It begins disabled.
    pub disabled: bool,
}
