//! Accounts, access keys and blocks. [`crate::model::iam`] has the resources that define their permissions.
//!
//! Only its home region creates or changes an account or access key. Every other region holds a copy, and
//! authenticates requests from that copy without contacting the home region. A deleted identity keeps its
//! row, without a secret, so that a delayed record cannot restore it.

use crate::model::history::{Dispute, Edit};
use crate::model::iam::IamResource;
use crate::model::key::WrappedMaterial;
use crate::vocabulary::{AccessKeyId, AccountId, IamId, Principal, RegionName, Timestamp};

/// An account. An account that was never created has no row, and can be used only with client certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The account id, which is never reused.
    pub id: AccountId,
    /// The display name.
    pub name: String,
    /// Whether the account's principals may make requests.
    pub status: AccountStatus,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The only region that may change the account.
    pub home: RegionName,
    /// The revision, which increases with every change.
    pub revision: u64,
    /// The deactivations that the row has seen. While the account is disabled, the last one is the cause.
    pub deactivations: Vec<Edit>,
    /// A lost region's activation that waits for a decision.
    pub disputes: Vec<Dispute>,
    /// Whether the account was created with the wish that no region protects it by default.
    pub opts_out_of_protection: bool,
    /// The homes that lost the account in a failover and have not got it back, oldest first.
    pub former_homes: Vec<RegionName>,
}

/// Whether an account's principals may make requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccountStatus {
    /// Requests are allowed.
    Active,
    /// Requests are rejected until the account is enabled again.
    Disabled,
    /// Requests are rejected permanently.
    Deleted,
}

/// An access key, with which a caller signs requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKey {
    /// The access key id.
    pub id: AccessKeyId,
    /// The principal that the access key authenticates: `arn:aws:iam::ACCOUNT:user/NAME`.
    pub principal: Principal,
    /// Whether the access key is accepted.
    pub status: AccessKeyStatus,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The only region that may change the access key: its account's home region.
    pub home: RegionName,
    /// The revision, which increases with every change.
    pub revision: u64,
    /// The secret access key, wrapped under this region's wrapping key. `None` after deletion.
    pub secret: Option<WrappedMaterial>,
    /// The user who owns the access key. `None` if the access key was created at a feature level without IAM
    /// users; it then authenticates an administrator of its account.
    pub user: Option<IamId>,
    /// The creator. `None` if the access key was created, or received, below
    /// `KEPT_REVOCATIONS_LEVEL`.
    pub creator: Option<Creator>,
    /// See [`Account::deactivations`].
    pub deactivations: Vec<Edit>,
    /// See [`Account::disputes`].
    pub disputes: Vec<Dispute>,
}

/// The caller who created an access key, and so has seen its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Creator {
    /// The caller's ARN, as in the audit trail.
    pub principal: Principal,
    /// The access key that signed the request or started the caller's session, if there was one.
    pub access_key: Option<AccessKeyId>,
}

impl AccessKey {
    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        self.secret.iter().collect()
    }

    pub(crate) fn wrapped_parts_mut(&mut self) -> Vec<&mut WrappedMaterial> {
        self.secret.iter_mut().collect()
    }
}

/// Whether an access key is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccessKeyStatus {
    /// The access key is accepted.
    Active,
    /// The access key is rejected until it is enabled again.
    Inactive,
    /// The access key is rejected permanently.
    Deleted,
}

/// An entry in this region's deny list. The region rejects all requests of the identity, regardless of its
/// status in its home region. A block takes effect at once, even while the home region is unreachable.
///
/// Peers store a copy, which they enforce when they stand in ([`crate::model::peer_blocks`]).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// The blocked account, access key, user or role.
    pub of: IdentityId,
    /// The reason that the operator gave.
    pub reason: String,
    /// The operator who added the block.
    pub operator: String,
    /// When the block was added.
    pub since: Timestamp,
    /// Whether the stand-in partners add the block to their own lists when they receive its copy.
    pub all_regions: bool,
}

macro_rules! identity_id {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $label:literal in $rows:ident;)+) => {
        /// The id of an identity: a row that has a home region.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum IdentityId {
            $($(#[$doc])* $kind($id),)+
        }

        impl IdentityId {
            /// The id without the name of its kind. Ids of different kinds never look alike.
            pub fn bare_id(&self) -> String {
                match self {
                    $(Self::$kind(id) => id.to_string(),)+
                }
            }

            /// Parses the result of [`Self::bare_id`].
            pub fn from_bare_id(text: &str) -> Option<Self> {
                None$(.or_else(|| text.parse().map(Self::$kind).ok()))+
            }
        }

        impl std::fmt::Display for IdentityId {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    $(Self::$kind(id) => write!(f, "{} {id}", $label),)+
                }
            }
        }
    };
}

crate::every_home_row!(identity_id);

impl Account {
    /// Returns `None`, because an account does not belong to another account.
    #[allow(clippy::unused_self, reason = "the `homed!` macro needs one signature")]
    pub(crate) const fn owner(&self) -> Option<AccountId> {
        None
    }

    pub(crate) const fn account_id(&self) -> AccountId {
        self.id
    }
}

impl IamResource {
    /// The owning account.
    #[allow(clippy::unnecessary_wraps, reason = "the `homed!` macro needs one signature")]
    pub(crate) const fn owner(&self) -> Option<AccountId> {
        Some(self.account)
    }

    pub(crate) const fn account_id(&self) -> AccountId {
        self.account
    }
}

impl AccessKey {
    /// The owning account.
    #[allow(clippy::unnecessary_wraps, reason = "the `homed!` macro needs one signature")]
    pub(crate) fn owner(&self) -> Option<AccountId> {
        Some(self.principal.account())
    }

    pub(crate) fn account_id(&self) -> AccountId {
        self.principal.account()
    }
}
