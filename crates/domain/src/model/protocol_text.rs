//! Text that is part of the replication protocol. None of it may be reworded.
//!
//! - Apply writes a [`RetryReason`] into hashed state. Nodes that worded it differently would diverge.
//! - Another region, which may run another release, parses a [`DeclineReason`], [`replica_rejected`] and
//!   [`report_pending`]. Receipts carry them as text, because released nodes reject unknown fields there.
//!
//! Every other refusal in a receipt is for operators and may be reworded. The receiving region stores it,
//! but it arrives inside a log entry, so all of that region's nodes store the same bytes.
//!
//! The text that is parsed from gRPC errors is in `kms_proto::protocol_text`, because `kmsctl` cannot depend
//! on this crate. `crates/encoding/tests/golden/protocol_text.txt` lists and pins the text of both modules.

use crate::model::multi_region::{
    AcceptOutcome, GrantOutcome, GrantReceipt, IdentityOutcome, IdentityReceipt, Receipt,
};
use crate::vocabulary::RegionName;
use std::fmt;

/// Maximum length of a reason in a receipt or a row, in characters.
const REASON_CHARS_MAX: usize = 256;

const REPLICA_REJECTED_PREFIX: &str = "no replica is made: ";

/// Truncates a reason to the length that a receipt or a row may hold.
pub(crate) fn bounded_reason(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).collect()
}

/// A reason in replicated state. Apply obtains one from a [`RetryReason`] or from the receipt that it is
/// applying, never from free text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredReason(String);

impl StoredReason {
    /// Wraps the text of a decoded row. Only for decoding: `clippy.toml` bans it in this crate.
    pub fn from_decoded(text: String) -> Self {
        Self(text)
    }

    /// The reason that a peer gave in a receipt for a key. Empty if the outcome has no reason.
    pub fn from_receipt(receipt: &Receipt) -> Self {
        match &receipt.outcome {
            AcceptOutcome::Refused { reason } | AcceptOutcome::HandoverDeclined { reason, .. } => {
                Self(bounded_reason(reason))
            }
            _ => Self(String::new()),
        }
    }

    /// The reason that a peer gave in a receipt for an identity. Empty if the outcome has no reason.
    pub fn from_identity_receipt(receipt: &IdentityReceipt) -> Self {
        match &receipt.outcome {
            IdentityOutcome::Refused { reason } => Self(bounded_reason(reason)),
            _ => Self(String::new()),
        }
    }

    /// The reason that a peer gave in a receipt for grants, or else that it has another copy of their key.
    pub fn from_grant_receipt(receipt: &GrantReceipt) -> Self {
        match &receipt.outcome {
            GrantOutcome::Refused { reason } => Self(bounded_reason(reason)),
            GrantOutcome::Adopted { .. } => RetryReason::ReplicaNotCurrent.into(),
        }
    }

    /// The text, for display and encoding.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the peer refused with [`replica_rejected`].
    pub fn is_replica_rejected(&self) -> bool {
        self.0.starts_with(REPLICA_REJECTED_PREFIX)
    }

    /// Why the peer declined a handover, if this version knows the text.
    pub fn decline_reason(&self) -> Option<DeclineReason> {
        DeclineReason::ALL
            .into_iter()
            .find(|reason| reason.as_str() == self.0)
    }
}

impl fmt::Display for StoredReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a record must be shipped again, when the peer's receipt has no reason of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryReason<'a> {
    /// The peer holds this revision of the identity instead of the shipped one.
    OtherRevision(u64),
    /// The peer received a report of imported material, but considers this other region the primary.
    OtherPrimary(&'a RegionName),
    /// The peer holds another record of the key, or still lacks key material.
    ReplicaNotCurrent,
    /// The peer did not accept that its replica was abandoned or the key deleted.
    AbandonmentNotAccepted,
    /// The peer received a claim from a copy that it does not know.
    ClaimantUnknown,
    /// The peer received a claim, but this region already holds the primary role.
    RoleAlreadyHeld(&'a RegionName),
}

impl From<RetryReason<'_>> for StoredReason {
    fn from(reason: RetryReason<'_>) -> Self {
        Self(bounded_reason(&match reason {
            RetryReason::OtherRevision(revision) => format!("the region holds revision {revision}"),
            RetryReason::OtherPrimary(primary) => format!("{primary} is the primary there"),
            RetryReason::ReplicaNotCurrent => "the region holds another record, or lacks material".into(),
            RetryReason::AbandonmentNotAccepted => "it knows of newer changes".into(),
            RetryReason::ClaimantUnknown => "this copy is not known there".into(),
            RetryReason::RoleAlreadyHeld(holder) => {
                format!("{holder} holds the primary role, and will say so")
            }
        }))
    }
}

/// Why a replica declines the primary role. It determines the error that UpdatePrimaryRegion returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeclineReason {
    /// The replica's region is fenced.
    Fenced,
    /// The handover names an earlier incarnation of the replica's region.
    EarlierIncarnation,
    /// The replica has already promised the offered epoch or a later one.
    EpochPromised,
    /// The replica's state is Creating.
    Creating,
    /// The replica's state is PendingDeletion.
    PendingDeletion,
    /// The replica's state is Disabled.
    Disabled,
    /// The replica's state is PendingImport.
    PendingImport,
}

impl DeclineReason {
    /// Every variant.
    pub const ALL: [Self; 7] = [
        Self::Fenced,
        Self::EarlierIncarnation,
        Self::EpochPromised,
        Self::Creating,
        Self::PendingDeletion,
        Self::Disabled,
        Self::PendingImport,
    ];

    /// The text that stands for this reason in a receipt.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Fenced => "the region is fenced",
            Self::EarlierIncarnation => "the hand-over names an earlier life of this region",
            Self::EpochPromised => "the epoch is promised",
            Self::Creating => "the replica is creating",
            Self::PendingDeletion => "the replica is pending deletion",
            Self::Disabled => "the replica is disabled",
            Self::PendingImport => "the replica is pending import",
        }
    }
}

/// The refusal to create a replica at all. ReplicateKey fails on it instead of waiting. The wording of
/// `cause` is not part of the protocol.
pub fn replica_rejected(cause: &str) -> String {
    format!("{REPLICA_REJECTED_PREFIX}{cause}")
}

/// The refusal of an identity from its new home region, which must first receive this region's report on it.
/// That region waits longer for this refusal to end than for others before it reports a failover as complete.
pub fn report_pending(new_home: &RegionName) -> String {
    format!("{new_home} is to learn first what is known here")
}
