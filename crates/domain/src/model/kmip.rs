//! KMIP objects and their commands.
//!
//! An object is a multi-Region [`Key`] whose spec and origin are KMIP, with one material that never rotates.
//! Replication, failover, backups and deletion treat it like any other key, but the AWS API never finds it.

use super::command::NewMaterial;
use super::error::KmsError;
use super::key::{Key, KeyName};
use crate::vocabulary::{Incarnation, KeyArn, KmipObjectType, KmipScope, KmipState, RegionName, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The KMIP part of a key in one region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipCopy {
    /// The object. Shared.
    pub object: KmipObject,
    /// The number of other regions that must hold a new object before clients can use it here. It becomes zero
    /// permanently once they do, so a later outage never hides the object. Regional.
    pub copies_needed: u32,
}

/// The state that all copies of a KMIP object share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipObject {
    /// The namespace. It never changes.
    pub scope: KmipScope,
    /// The description of the value. It never changes.
    pub content: KmipContent,
    /// The regions that should have a copy, including the primary's.
    pub regions: BTreeSet<RegionName>,
    /// The state after the last operation. [`KmipObject::state_at`] also applies the dates.
    pub state: KmipState,
    /// When the object was created or last changed.
    pub last_change_date: Timestamp,
    /// When the object became or becomes Active.
    pub activation_date: Option<Timestamp>,
    /// When the object became or becomes Deactivated.
    pub deactivation_date: Option<Timestamp>,
    /// When a client reported a compromise.
    pub compromise_date: Option<Timestamp>,
    /// When a client destroyed the object.
    pub destroy_date: Option<Timestamp>,
    /// The parameters of Revoke.
    pub revocation: Option<KmipRevocation>,
    /// The attributes that clients have set.
    pub attributes: Vec<KmipAttribute>,
}

/// Describes the value of a KMIP object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KmipContent {
    /// The kind of value.
    pub object_type: KmipObjectType,
    /// The Secret Data Type or Opaque Data Type, or zero for a key.
    pub data_type: u32,
    /// The Key Format Type.
    pub key_format: u32,
    /// The size of the value, in bytes.
    pub length_bytes: u32,
    /// Whether this service generated the value.
    pub is_generated: bool,
}

/// The reason for which a client revoked an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipRevocation {
    /// The Revocation Reason Code.
    pub code: u32,
    /// The client's explanation.
    pub message: Option<String>,
    /// When the compromise happened, if that is the reason.
    pub occurrence_date: Option<Timestamp>,
}

/// One instance of an attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipAttribute {
    /// The attribute's name, such as `Object Group`.
    pub name: String,
    /// Distinguishes the instances of one attribute.
    pub index: u32,
    /// The value in TTLV; opaque here.
    pub value: Arc<[u8]>,
    /// For the attribute `Name`, its text, which is indexed.
    pub object_name: Option<String>,
}

impl KmipObject {
    /// Returns a PreActive object without attributes.
    pub const fn new(scope: KmipScope, content: KmipContent, now: Timestamp) -> Self {
        Self {
            scope,
            content,
            regions: BTreeSet::new(),
            state: KmipState::PreActive,
            last_change_date: now,
            activation_date: None,
            deactivation_date: None,
            compromise_date: None,
            destroy_date: None,
            revocation: None,
            attributes: Vec::new(),
        }
    }

    /// The state at `now`, once the activation and deactivation dates that have passed are applied.
    pub fn state_at(&self, now: Timestamp) -> KmipState {
        let has_passed = |date: Option<Timestamp>| date.is_some_and(|date| date <= now);
        match self.state {
            KmipState::PreActive if !has_passed(self.activation_date) => KmipState::PreActive,
            KmipState::PreActive | KmipState::Active if has_passed(self.deactivation_date) => {
                KmipState::Deactivated
            }
            KmipState::PreActive => KmipState::Active,
            state => state,
        }
    }

    /// Whether a client has destroyed the object.
    pub fn is_destroyed(&self) -> bool {
        self.state == KmipState::Destroyed
    }

    /// Whether this object is `before` after Revoke or Destroy. Such a change waits for no other region, and a
    /// full disk accepts it.
    pub fn revokes(&self, before: &Self) -> bool {
        self.is_destroyed() || self.revocation != before.revocation
    }

    /// The object's names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.attributes
            .iter()
            .filter_map(|attribute| attribute.object_name.as_deref())
    }

    /// Whether `other` has the same fields that can never change.
    pub(crate) fn is_same_object(&self, other: &Self) -> bool {
        self.scope == other.scope && self.content == other.content
    }
}

/// Whether only one object of a scope may have this name. Client libraries send the others for unnamed objects.
pub(crate) fn must_be_unique(name: &str) -> bool {
    !["", "Symmetric Key", "Secret Data", "Opaque Object"].contains(&name)
}

impl Key {
    /// The KMIP object, if this key is one.
    pub fn kmip_object(&self) -> Option<&KmipObject> {
        self.kmip.as_deref().map(|copy| &copy.object)
    }

    /// Hides a KMIP object from an operation on KMS keys.
    pub(crate) fn check_not_kmip(&self, arn: &KeyArn) -> Result<(), KmsError> {
        match self.kmip {
            Some(_) => Err(KmsError::KeyNotFound(arn.clone())),
            None => Ok(()),
        }
    }
}

/// Creates an object, and requests a replica in each of its other regions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateKmipObject {
    /// The account, and a new multi-Region key id.
    pub name: KeyName,
    /// The new object.
    pub object: KmipObject,
    /// The primary's random incarnation, from which those of the replicas are derived.
    pub incarnation: Incarnation,
    /// The wrapped value.
    pub material: NewMaterial,
}

/// Replaces an object's state, dates and attributes, on its primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeKmipObject {
    /// The object to change.
    pub key: KeyName,
    /// The key's `authz` revision when the proposer read the object.
    pub revision: u64,
    /// The object after the change.
    pub object: KmipObject,
}

/// Requests another replica of an object, on its primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicateKmipObject {
    /// The object to replicate.
    pub key: KeyName,
    /// The region of the new replica.
    pub region: RegionName,
    /// A random value, from which the new replica's incarnation is derived.
    pub incarnation: Incarnation,
}
