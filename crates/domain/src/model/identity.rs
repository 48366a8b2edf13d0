//! Who may call: accounts and their access keys; [`crate::model::iam`] has what they may do. They are shared records: each is made and changed in its home region
//! only, and every other region holds a copy, by which it decides alone.
//!
//! A deleted one stays as a row without a secret, so that nothing said about it before can bring it back.

use crate::model::iam::IamResource;
use crate::model::key::WrappedMaterial;
use crate::vocabulary::{AccessKeyId, AccountId, IamId, Principal, RegionName, Timestamp};

/// An account, where it has a row: one that was never made here has none, and is administered by certificates alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// Its id; never used again.
    pub id: AccountId,
    /// What operators call it.
    pub name: String,
    /// Whether its callers may do anything.
    pub status: AccountStatus,
    /// When it was made, as shown.
    pub creation_date: Timestamp,
    /// The one region that changes it.
    pub home: RegionName,
    /// Counts its changes.
    pub revision: u64,
}

/// What may be done in an account's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccountStatus {
    /// Everything.
    Active,
    /// Nothing, until it is enabled again.
    Disabled,
    /// Nothing, for ever.
    Deleted,
}

/// An access key: what a caller signs requests with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKey {
    /// Its public half.
    pub id: AccessKeyId,
    /// Whom it proves, `arn:aws:iam::ACCOUNT:user/NAME`.
    pub principal: Principal,
    /// Whether it proves anything.
    pub status: AccessKeyStatus,
    /// When it was made, as shown.
    pub creation_date: Timestamp,
    /// The one region that changes it: its account's.
    pub home: RegionName,
    /// Counts its changes.
    pub revision: u64,
    /// The secret half, wrapped under this region's wrapping key; none when deleted.
    pub secret: Option<WrappedMaterial>,
    /// The user whom it proves. One without was made before there were users, and proves an administrator of its account.
    pub user: Option<IamId>,
}

impl AccessKey {
    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        self.secret.iter().collect()
    }
}

/// Whether an access key proves its principal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccessKeyStatus {
    /// It does.
    Active,
    /// It does not, until it is enabled again.
    Inactive,
    /// It does not, for ever.
    Deleted,
}

/// Somebody whom this region lets do nothing, whatever its home says: taken away at once, also while that cannot be reached. No other region
/// enforces it, but peer regions store a copy ([`crate::model::peer_blocks`]).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// An account, an access key, a user or a role.
    pub of: IdentityId,
    /// Why, in the words of who asked for it.
    pub reason: String,
    /// The operator.
    pub operator: String,
    /// When it was made, as shown.
    pub since: Timestamp,
}

macro_rules! identity_id {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $label:literal in $rows:ident;)+) => {
        /// Names a row that has a home.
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
    /// An account belongs to none.
    #[allow(clippy::unused_self, reason = "the `homed!` macro needs one signature")]
    pub(crate) const fn owner(&self) -> Option<AccountId> {
        None
    }
}

impl IamResource {
    /// The account that it is in.
    #[allow(clippy::unnecessary_wraps, reason = "the `homed!` macro needs one signature")]
    pub(crate) const fn owner(&self) -> Option<AccountId> {
        Some(self.account)
    }
}

impl AccessKey {
    /// The account whose callers it proves.
    #[allow(clippy::unnecessary_wraps, reason = "the `homed!` macro needs one signature")]
    pub(crate) fn owner(&self) -> Option<AccountId> {
        Some(self.principal.account())
    }
}
