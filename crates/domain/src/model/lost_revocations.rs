//! The revocations that a restore has undone, and that wait for an operator's decision.

use super::command::{EndGrant, OfferKey, RemoveProxyCredential};
use super::grant::EndedGrants;
use super::identity::Block;
use super::key::KeyName;
use super::kmip::KmipObject;
use super::policy_text::PolicyText;
use super::revocation_lists::RevocationList;
use super::setting::{Setting, Value};
use crate::vocabulary::{AccessKeyId, AccountId, AliasName, IamId, RegionName};

/// A revocation that the region made after the state from which it was restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostRevocation {
    /// Its number. It can depend only on revocations with lower numbers.
    pub id: u64,
    /// The change that was lost.
    pub revocation: Revocation,
    /// `None` for an item that is only listed, and does not hold the fence: it names no access that is known to be back.
    pub decision: Option<Decision>,
}

/// The state of a lost revocation that holds the fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// An operator must apply or discard it.
    Undecided,
    /// The region applies it as soon as it can.
    Accepted,
}

/// One change that takes access away, or may do so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Revocation {
    /// A key was disabled or deleted, or its imported material was deleted.
    Key(KeyName),
    /// A key policy was replaced.
    KeyPolicy(LostKeyPolicy),
    /// A key's tag was set or removed.
    KeyTag(LostKeyTag),
    /// An alias was deleted or moved.
    Alias(LostAlias),
    /// A grant was revoked or retired.
    Grant(EndGrant),
    /// Grants that are newer than the restored state were revoked or retired, and a peer may still have them.
    Grants(EndedGrants),
    /// A KMIP object was destroyed.
    KmipValue(KeyName),
    /// A KMIP object was revoked, or got a deactivation date.
    KmipState(Box<LostKmipState>),
    /// An account was disabled or deleted.
    Account(AccountId),
    /// An access key was deactivated.
    InactiveAccessKey(AccessKeyId),
    /// An access key was deleted.
    DeletedAccessKey(AccessKeyId),
    /// A setting of an IAM resource was changed.
    IamSetting(Box<LostIamSetting>),
    /// An IAM resource was deleted.
    IamResource(IamId),
    /// An IAM resource that is newer than the restored state was deleted.
    NewerIamResource(NewerIamResource),
    /// An identity was blocked.
    Block(Block),
    /// A proxy store's offer was narrowed to this one, or withdrawn if this one allows nothing.
    Offer(OfferKey),
    /// A proxy store's credential was removed.
    ProxyCredential(RemoveProxyCredential),
    /// A certificate revocation list was installed.
    Certificates(RevocationList),
    /// A region was unpaired.
    Peer(RegionName),
    /// Something that an operator must repeat or check by hand, as this text says.
    Manual(String),
}

/// An IAM resource that the restored state lacks, and so cannot name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewerIamResource {
    /// Its unique id.
    pub id: IamId,
    /// Its ARN when it was deleted.
    pub arn: String,
}

/// A replaced key policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostKeyPolicy {
    /// The key.
    pub key: KeyName,
    /// The policy in the restored state.
    pub restored: PolicyText,
    /// The policy that the restore lost.
    pub later: PolicyText,
}

/// A changed tag of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostKeyTag {
    /// The key.
    pub key: KeyName,
    /// The tag's name.
    pub name: String,
    /// The value in the restored state.
    pub restored: Option<String>,
    /// The value that the restore lost, or `None` if the tag was removed.
    pub later: Option<String>,
}

/// A deleted or moved alias.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostAlias {
    /// The alias.
    pub alias: AliasName,
    /// Its key in the restored state.
    pub restored: KeyName,
    /// The key to which it was moved, or `None` if it was deleted.
    pub later: Option<KeyName>,
}

/// A revoked KMIP object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostKmipState {
    /// The object's key.
    pub key: KeyName,
    /// The object as the restore lost it, without its attributes.
    pub later: KmipObject,
}

/// A changed setting of an IAM resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostIamSetting {
    /// The resource.
    pub id: IamId,
    /// The setting.
    pub setting: Setting,
    /// The value in the restored state.
    pub restored: Option<Value>,
    /// The value that the restore lost, or `None` if the setting was removed.
    pub later: Option<Value>,
}

/// Applies or discards a lost revocation. A fenced region keeps one that it cannot apply yet as accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettleLostRevocation {
    /// Its number.
    pub id: u64,
    /// Whether to apply it.
    pub applies: bool,
}

/// Adds lost revocations to the list of a restored region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListLostRevocations {
    /// The items. They get their numbers when they are stored.
    pub found: Vec<LostRevocation>,
    /// The partner whose records have now all been compared, if this is the last such command for it.
    pub compared: Option<RegionName>,
}
