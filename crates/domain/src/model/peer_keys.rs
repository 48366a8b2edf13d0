//! The settings that a stand-in partner last reported for its own copies of multi-Region keys.
//!
//! The state, policy, tags, aliases and grants of such a key are regional. A stand-in keeps a record of them, so that
//! it refuses what the addressed region would refuse. The record never affects the stand-in's own callers.

use super::grant::Grant;
use super::key::{Deletion, KeyName};
use super::policy_text::PolicyText;
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{AliasName, GrantId, Incarnation, RegionName, Timestamp};
use std::collections::BTreeSet;

/// The settings of a partner's copy of a multi-Region key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerKey {
    /// The partner.
    pub region: RegionName,
    /// The key.
    pub key: KeyName,
    /// Whether the copy is enabled.
    pub enabled: bool,
    /// The copy's scheduled deletion.
    pub deletion: Option<Deletion>,
    /// For an imported key, when the copy lacks material from. Zero if it does already.
    pub usable_until: Option<Timestamp>,
    /// The key policy, which names the key by its ARN in the partner.
    pub policy: PolicyText,
    /// A [disputed](super::history::Dispute) policy, which must allow a call too.
    pub disputed_policy: Option<PolicyText>,
    /// The tags.
    pub tags: Tags,
    /// The aliases.
    pub aliases: BTreeSet<AliasName>,
    /// Whether the copy follows the settings of its primary.
    pub is_linked: bool,
    /// Whether it is disabled only because all linked copies are.
    pub is_disabled_by_link: bool,
    /// The changes that callers have made here since the partner was lost, and that it has not acknowledged.
    pub change: Option<KeyChange>,
    /// See [`QueuedChange::requested`](super::parcels::QueuedChange::requested).
    pub requested: u64,
    /// In a stored record, the partner's last change in the parcel that has changed these settings or ended a grant.
    /// It shows a restored partner whether the record is newer than its own state.
    pub as_of: u64,
}

/// A partner's grant on its copy of a multi-Region key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerGrant {
    /// The partner.
    pub region: RegionName,
    /// The key.
    pub key: KeyName,
    /// The grant's id.
    pub id: GrantId,
    /// The grant.
    pub grant: Grant,
    /// The partner's incarnation that sent it.
    pub incarnation: Incarnation,
    /// This region's incarnation that received it.
    pub own_incarnation: Incarnation,
}

/// The sum of some calls that change a lost region's copy of a key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyChange {
    /// The result of the last EnableKey or DisableKey.
    pub enabled: Option<bool>,
    /// Whether CancelKeyDeletion was called.
    pub cancels_deletion: bool,
    /// The last policy of PutKeyPolicy.
    pub policy: Option<PolicyText>,
    /// The checksums of the policies that those calls have replaced. Any other policy is newer than they knew.
    pub replaced_policies: Vec<u64>,
    /// The lost region's last change that the calls knew of.
    pub known: u64,
}

/// Changes a lost region's copy of a multi-Region key, or the record of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangePeerKey {
    /// The region of the copy.
    pub region: RegionName,
    /// The key.
    pub key: KeyName,
    /// The change.
    pub change: KeyChange,
}

impl KeyChange {
    /// Returns the part that can take access away.
    #[must_use]
    pub fn without_gifts(&self) -> Self {
        Self {
            enabled: self.enabled.filter(|enabled| !enabled),
            cancels_deletion: false,
            ..self.clone()
        }
    }
}
