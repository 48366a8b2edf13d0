//! KMIP objects and their commands.
//!
//! An object is a multi-Region [`Key`] whose spec and origin are KMIP, with one material that never rotates.
//! Replication, failover, backups and deletion treat it like any other key, but the AWS API never finds it.

use super::command::NewMaterial;
use super::error::KmsError;
use super::key::{Key, KeyName};
use super::multi_region::RecordStamp;
use crate::vocabulary::{
    Incarnation, KeyArn, KeyId, KmipObjectType, KmipScope, KmipState, RegionName, Timestamp,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The KMIP part of a key in one region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipCopy {
    /// The object as this region serves it. Shared, apart from a state that comes from `reported`.
    pub object: KmipObject,
    /// The number of other regions that must hold a new object before clients can use it here. It becomes zero
    /// permanently once they do, so a later outage never hides the object. Regional.
    pub copies_needed: u32,
    /// A revocation that this copy knows only from another replica. Regional.
    pub reported: Option<Box<ReportedKmipState>>,
}

/// The state of an object in a record that has reached another replica, but not this copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportedKmipState {
    /// The stamp of that record.
    pub stamp: RecordStamp,
    /// The state in that record.
    pub state: KmipState,
    /// The state in this copy's own record.
    pub recorded_state: KmipState,
}

impl KmipCopy {
    /// The object's state according to its primary, whatever another replica has reported.
    pub fn recorded_state(&self) -> KmipState {
        self.reported
            .as_ref()
            .map_or(self.object.state, |reported| reported.recorded_state)
    }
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
    /// The Unique Identifier that Import gave the object, which clients see instead of its id. It never changes.
    pub identifier: Option<String>,
    /// The key whose names this one took in a Re-key. It never changes.
    pub replaces: Option<KeyName>,
    /// Whether the value is withheld, because a restore or a recovery has undone the object's destruction.
    pub is_disabled: bool,
}

/// A text by which clients find an object in its scope.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum KmipLabel {
    /// A value of the attribute Name.
    Name(String),
    /// An imported Unique Identifier.
    Identifier(String),
}

impl KmipLabel {
    /// Whether only one object may have this label. Client libraries send the other names for unnamed objects.
    pub fn is_unique(&self) -> bool {
        !matches!(self, Self::Name(name) if ["", "Symmetric Key", "Secret Data", "Opaque Object"].contains(&name.as_str()))
    }

    /// Returns the error for another object that asks for this label.
    pub fn taken_by(&self, holder: KeyId) -> KmsError {
        KmsError::AlreadyExists(match self {
            Self::Name(name) => format!("object {holder} already has the name {name:?}"),
            Self::Identifier(identifier) => {
                format!("object {holder} already has the identifier {identifier:?}")
            }
        })
    }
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
            identifier: None,
            replaces: None,
            is_disabled: false,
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
        self.is_destroyed() || (self.revocation.is_some() && self.revocation != before.revocation)
    }

    /// The object's names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.attributes
            .iter()
            .filter_map(|attribute| attribute.object_name.as_deref())
    }

    /// The object's identifier and then its names. Destroy frees the names, but not the identifier.
    pub fn labels(&self) -> impl Iterator<Item = KmipLabel> {
        let names = if self.is_destroyed() {
            None
        } else {
            Some(self.names())
        };
        let names = names
            .into_iter()
            .flatten()
            .map(|name| KmipLabel::Name(name.to_owned()));
        self.identifier
            .clone()
            .map(KmipLabel::Identifier)
            .into_iter()
            .chain(names)
    }

    /// Whether a new object may have a label although `holder` has it. A replacement takes its key's names, and imported
    /// objects keep the duplicate names that their previous server allowed.
    pub fn may_share(&self, label: &KmipLabel, holder: KeyId, is_holder_imported: bool) -> bool {
        let are_imported = is_holder_imported && self.identifier.is_some();
        matches!(label, KmipLabel::Name(_))
            && (are_imported || self.replaces.is_some_and(|replaced| replaced.key_id == holder))
    }

    /// Whether `other` has the same fields that can never change.
    pub(crate) fn is_same_object(&self, other: &Self) -> bool {
        self.scope == other.scope
            && self.content == other.content
            && self.identifier == other.identifier
            && self.replaces == other.replaces
    }
}

impl Key {
    /// The KMIP object, if this key is one.
    pub fn kmip_object(&self) -> Option<&KmipObject> {
        self.kmip.as_deref().map(|copy| &copy.object)
    }

    /// The KMIP object without the state that another replica has reported. Records and merges must use this,
    /// because a report would otherwise lead to the deletion of the object.
    pub fn recorded_kmip_object(&self) -> Option<KmipObject> {
        self.kmip.as_deref().map(|copy| KmipObject {
            state: copy.recorded_state(),
            ..copy.object.clone()
        })
    }

    /// The revocation of a KMIP object that this copy knows only from another replica.
    pub fn reported_kmip_state(&self) -> Option<&ReportedKmipState> {
        self.kmip.as_ref()?.reported.as_deref()
    }

    /// Whether this is a KMIP object whose value is withheld.
    pub fn is_disabled_kmip_object(&self) -> bool {
        self.kmip.as_ref().is_some_and(|copy| copy.object.is_disabled)
    }

    /// The Unique Identifier by which KMIP clients know this object.
    pub fn unique_identifier(&self) -> String {
        let imported = self.kmip_object().and_then(|object| object.identifier.clone());
        imported.unwrap_or_else(|| self.name.key_id.to_string())
    }

    /// Whether this copy's record lists another region as the primary or a replica.
    pub fn is_shared_with(&self, region: &RegionName) -> bool {
        self.multi_region
            .as_deref()
            .is_some_and(|copy| copy.epoch.region == *region || copy.replicas.contains_key(region))
    }

    /// Hides a KMIP object from an operation on KMS keys.
    pub(crate) fn check_not_kmip(&self, arn: &KeyArn) -> Result<(), KmsError> {
        match self.kmip {
            Some(_) => Err(KmsError::KeyNotFound(arn.clone())),
            None => Ok(()),
        }
    }
}

/// A client with a certificate of its own, which an operator has enrolled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipDevice {
    /// The SHA-256 of its certificate.
    pub fingerprint: [u8; 32],
    /// The only scope that it can reach.
    pub scope: KmipScope,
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

/// Restricts the use of a copy, because another replica has a newer record that revokes or destroys it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DisableKmipCopy {
    /// The object.
    pub key: KeyName,
    /// The stamp of the other replica's record.
    pub stamp: RecordStamp,
    /// The state in that record.
    pub state: KmipState,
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
