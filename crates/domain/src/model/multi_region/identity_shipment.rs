//! What regions tell each other about an account or an access key: its whole present record, from its home region.
//!
//! Revisions order the records of one identity, because only its home makes them. The sender is the home, so that no
//! message can speak for another region.

use crate::model::iam::IamResource;
use crate::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus, IdentityId};
use crate::model::key::{KeyName, WrappedMaterial};
use crate::vocabulary::{AccessKeyId, AccountId, IamId, Incarnation, Principal, RegionName, Timestamp};

/// What an outbox row, and one message between regions, is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RecordId {
    /// A key.
    Key(KeyName),
    /// An account or an access key.
    Identity(IdentityId),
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

/// One message about one identity, from its home. `M` is [`crate::model::key::WrappedMaterial`] inside a region and the
/// sealed form between regions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityShipment<M> {
    /// The sender, and the identity's home if nothing is reported.
    pub from: RegionName,
    /// The sender's life; must be the pinned one.
    pub from_incarnation: Incarnation,
    /// The addressee.
    pub to: RegionName,
    /// Where the sender is not its home, but tells the heir of a lost home what it holds: that home.
    pub lost_home: Option<RegionName>,
    /// What is said.
    pub record: IdentityRecord<M>,
}

/// An identity as its home has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IdentityRecord<M> {
    /// An account.
    Account(AccountRecord),
    /// An access key.
    AccessKey(AccessKeyRecord<M>),
    /// A user, a group, a role or a managed policy. The home that stands in it says nothing: the sender is it.
    IamResource(Box<IamResource>),
}

/// An account as it travels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountRecord {
    /// Its id.
    pub id: AccountId,
    /// What operators call it.
    pub name: String,
    /// Whether its callers may do anything.
    pub status: AccountStatus,
    /// When it was made, as shown.
    pub creation_date: Timestamp,
    /// Orders its records.
    pub revision: u64,
}

/// An access key as it travels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKeyRecord<M> {
    /// Its public half.
    pub id: AccessKeyId,
    /// Whom it proves.
    pub principal: Principal,
    /// Whether it proves anything.
    pub status: AccessKeyStatus,
    /// When it was made, as shown.
    pub creation_date: Timestamp,
    /// Orders its records.
    pub revision: u64,
    /// The secret half; none when deleted, and inside a region that holds it already.
    pub secret: Option<M>,
    /// The user whom it proves.
    pub user: Option<IamId>,
}

impl<M> IdentityRecord<M> {
    /// Which identity it is about.
    pub fn id(&self) -> IdentityId {
        match self {
            Self::Account(record) => IdentityId::Account(record.id),
            Self::AccessKey(record) => IdentityId::AccessKey(record.id),
            Self::IamResource(row) => IdentityId::IamResource(row.id),
        }
    }

    /// Its place among the records of the identity.
    pub fn revision(&self) -> u64 {
        match self {
            Self::Account(record) => record.revision,
            Self::AccessKey(record) => record.revision,
            Self::IamResource(row) => row.revision,
        }
    }
}

impl AccountRecord {
    /// The row that a region holds whose `home` says this.
    pub(crate) fn row(&self, home: &RegionName) -> Account {
        Account {
            id: self.id,
            name: self.name.clone(),
            status: self.status,
            creation_date: self.creation_date,
            home: home.clone(),
            revision: self.revision,
        }
    }
}

impl AccessKeyRecord<WrappedMaterial> {
    /// The row that a region holds whose `home` says this.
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
        }
    }
}

impl<M> AccessKeyRecord<M> {
    /// The row's record, with the secret in the form in which it is to travel.
    pub(crate) fn of(row: &AccessKey, secret: Option<M>) -> Self {
        Self {
            id: row.id,
            principal: row.principal.clone(),
            status: row.status,
            creation_date: row.creation_date,
            revision: row.revision,
            secret,
            user: row.user,
        }
    }

    /// The same record with the secret in another form.
    pub(crate) fn with_secret<N>(&self, secret: Option<N>) -> AccessKeyRecord<N> {
        AccessKeyRecord {
            id: self.id,
            principal: self.principal.clone(),
            status: self.status,
            creation_date: self.creation_date,
            revision: self.revision,
            secret,
            user: self.user,
        }
    }
}

impl IamResource {
    /// The row that a region holds whose `home` says this.
    pub(crate) fn at_home(&self, home: &RegionName) -> Self {
        Self {
            home: home.clone(),
            ..self.clone()
        }
    }
}
