//! The shipments that replicate identities. Each carries the complete current record of one identity.
//!
//! Only the home region assigns revisions, so they order the records of an identity. The receiver treats the
//! sender as the home region, so no region can send a change on behalf of another.

use crate::model::history::{Dispute, Edit};
use crate::model::iam::IamResource;
use crate::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus, Creator, IdentityId};
use crate::model::key::{KeyName, WrappedMaterial};
use crate::vocabulary::{
    AccessKeyId, AccountId, GrantId, IamId, Incarnation, Principal, RegionName, Timestamp,
};

/// Identifies the subject of an outbox entry or a shipment. Records are shipped in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RecordId {
    /// A multi-Region key.
    Key(KeyName),
    /// An account, access key or IAM resource.
    Identity(IdentityId),
    /// The range of a protected key's ended grants that begins with this id.
    EndedGrants(KeyName, GrantId),
    /// A live grant of a protected key.
    Grant(KeyName, GrantId),
    /// A protected key's live and ended grants from this id on. The entry is never shipped: later log entries replace
    /// it with the entries of those records. This variant must stay last, because shipping stops at the first one.
    RemainingGrants(KeyName, GrantId),
}

impl RecordId {
    /// The key, if the record is about its grants.
    pub const fn key_of_grants(&self) -> Option<KeyName> {
        match self {
            Self::EndedGrants(key, _) | Self::Grant(key, _) | Self::RemainingGrants(key, _) => Some(*key),
            Self::Key(_) | Self::Identity(_) => None,
        }
    }
}

impl From<KeyName> for RecordId {
    fn from(key: KeyName) -> Self {
        Self::Key(key)
    }
}

impl From<IdentityId> for RecordId {
    fn from(id: IdentityId) -> Self {
        Self::Identity(id)
    }
}

/// A replication message about one identity. `M` is the form of its secret:
/// [`crate::model::key::WrappedMaterial`] within a region, and HPKE ciphertext between regions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityShipment<M> {
    /// The sending region. Unless `lost_home` is set, it is the identity's home region.
    pub from: RegionName,
    /// The sender's incarnation, which must be the pinned one.
    pub from_incarnation: Incarnation,
    /// The receiving region.
    pub to: RegionName,
    /// The identity's lost home region, if this shipment reports the sender's copy to the successor region.
    pub lost_home: Option<RegionName>,
    /// The identity's record.
    pub record: IdentityRecord<M>,
}

/// The replicated form of an identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IdentityRecord<M> {
    /// An account's name and status.
    Account(AccountRecord),
    /// An access key, with its secret (if any) in the form `M`.
    AccessKey(AccessKeyRecord<M>),
    /// An IAM resource. The receiver ignores its `home` field and uses the sender instead.
    IamResource(Box<IamResource>),
}

/// The replicated form of an account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountRecord {
    /// The account's id, which is the same in every region.
    pub id: AccountId,
    /// The display name.
    pub name: String,
    /// Whether the account's principals may make requests.
    pub status: AccountStatus,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The revision, which orders the account's records.
    pub revision: u64,
    /// See [`Account::deactivations`]. Empty if the receiver cannot store them.
    pub deactivations: Vec<Edit>,
    /// See [`Account::opts_out_of_protection`]. False if the receiver cannot store it.
    pub opts_out_of_protection: bool,
    /// See [`Account::former_homes`]. Empty if the receiver cannot store them.
    pub former_homes: Vec<RegionName>,
    /// The region of the row's [dispute](Account::disputes), which therefore outlasts a change of home.
    pub disputed_by: Option<RegionName>,
}

/// The replicated form of an access key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKeyRecord<M> {
    /// The access key id.
    pub id: AccessKeyId,
    /// The principal that the access key authenticates.
    pub principal: Principal,
    /// Whether the access key is accepted.
    pub status: AccessKeyStatus,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The revision, which orders the access key's records.
    pub revision: u64,
    /// The secret access key. `None` if the access key is deleted, and in the log entry of a region that
    /// already has the secret.
    pub secret: Option<M>,
    /// The user who owns the access key.
    pub user: Option<IamId>,
    /// The creator. `None` if the sender lacks it, or the receiver cannot store it.
    pub creator: Option<Creator>,
    /// See [`AccountRecord::deactivations`].
    pub deactivations: Vec<Edit>,
    /// See [`AccountRecord::disputed_by`].
    pub disputed_by: Option<RegionName>,
}

impl<M> IdentityRecord<M> {
    /// The id of the identity.
    pub fn id(&self) -> IdentityId {
        match self {
            Self::Account(record) => IdentityId::Account(record.id),
            Self::AccessKey(record) => IdentityId::AccessKey(record.id),
            Self::IamResource(row) => IdentityId::IamResource(row.id),
        }
    }

    /// The account that the identity is, or belongs to.
    pub(crate) fn account_or_self(&self) -> AccountId {
        match self {
            Self::Account(record) => record.id,
            Self::AccessKey(record) => record.principal.account(),
            Self::IamResource(row) => row.account,
        }
    }

    /// The revision of this record.
    pub fn revision(&self) -> u64 {
        match self {
            Self::Account(record) => record.revision,
            Self::AccessKey(record) => record.revision,
            Self::IamResource(row) => row.revision,
        }
    }

    /// See [`Account::deactivations`]. An IAM resource has a history instead.
    pub(crate) fn deactivations(&self) -> &[Edit] {
        match self {
            Self::Account(record) => &record.deactivations,
            Self::AccessKey(record) => &record.deactivations,
            Self::IamResource(_) => &[],
        }
    }
}

/// The disputes of a record's row. A dispute is always about the last deactivation.
fn status_disputes(region: Option<&RegionName>, deactivations: &[Edit]) -> Vec<Dispute> {
    let disputed = region.zip(deactivations.last());
    Vec::from_iter(disputed.map(|(region, cause)| Dispute::activation(region.clone(), *cause)))
}

impl AccountRecord {
    /// Converts the record to a row whose home region is `home`.
    pub(crate) fn row(&self, home: &RegionName) -> Account {
        Account {
            id: self.id,
            name: self.name.clone(),
            status: self.status,
            creation_date: self.creation_date,
            home: home.clone(),
            revision: self.revision,
            deactivations: self.deactivations.clone(),
            disputes: status_disputes(self.disputed_by.as_ref(), &self.deactivations),
            opts_out_of_protection: self.opts_out_of_protection,
            former_homes: self.former_homes.clone(),
        }
    }
}

impl AccessKeyRecord<WrappedMaterial> {
    /// Converts the record to a row whose home region is `home`.
    pub(crate) fn row(&self, home: &RegionName) -> AccessKey {
        AccessKey {
            id: self.id,
            principal: self.principal.clone(),
            status: self.status,
            creation_date: self.creation_date,
            home: home.clone(),
            revision: self.revision,
            secret: self.secret.clone(),
            user: self.user,
            creator: self.creator.clone(),
            deactivations: self.deactivations.clone(),
            disputes: status_disputes(self.disputed_by.as_ref(), &self.deactivations),
        }
    }
}

impl From<&Account> for AccountRecord {
    fn from(row: &Account) -> Self {
        Self {
            id: row.id,
            name: row.name.clone(),
            status: row.status,
            creation_date: row.creation_date,
            revision: row.revision,
            deactivations: row.deactivations.clone(),
            opts_out_of_protection: row.opts_out_of_protection,
            former_homes: row.former_homes.clone(),
            disputed_by: row.disputes.first().map(|dispute| dispute.region.clone()),
        }
    }
}

impl<M> AccessKeyRecord<M> {
    /// Builds the record of a row, with `secret` already in the form that the shipment needs.
    pub(crate) fn of(row: &AccessKey, secret: Option<M>) -> Self {
        Self {
            id: row.id,
            principal: row.principal.clone(),
            status: row.status,
            creation_date: row.creation_date,
            revision: row.revision,
            secret,
            user: row.user,
            creator: row.creator.clone(),
            deactivations: row.deactivations.clone(),
            disputed_by: row.disputes.first().map(|dispute| dispute.region.clone()),
        }
    }

    /// Returns the same record with the secret in another form.
    pub(crate) fn with_secret<N>(&self, secret: Option<N>) -> AccessKeyRecord<N> {
        AccessKeyRecord {
            id: self.id,
            principal: self.principal.clone(),
            status: self.status,
            creation_date: self.creation_date,
            revision: self.revision,
            secret,
            user: self.user,
            creator: self.creator.clone(),
            deactivations: self.deactivations.clone(),
            disputed_by: self.disputed_by.clone(),
        }
    }
}

impl IamResource {
    /// Returns a copy whose home region is `home`.
    pub(crate) fn at_home(&self, home: &RegionName) -> Self {
        Self {
            home: home.clone(),
            ..self.clone()
        }
    }
}
