//! The common interface of rows that have a home region: accounts, access keys and IAM resources.

use super::identity::{AccessKey, Account, IdentityId};
use super::rows::Row;
use crate::model::iam::IamResource;
use crate::vocabulary::{AccountId, RegionName};
use std::sync::Arc;

/// A row that only its home region may change.
pub(crate) trait HasHome {
    /// The row's id.
    fn id(&self) -> IdentityId;
    /// The row's home region.
    fn home(&self) -> &RegionName;
    /// The account that the row belongs to, if any. The row must have the same home region as that account.
    fn account(&self) -> Option<AccountId>;
    /// The account that the row is, or belongs to.
    fn account_or_self(&self) -> AccountId;
    /// The revision, which increases with every change.
    fn revision(&self) -> u64;
    /// Returns the row with a new home region and revision.
    fn changed_by(self, home: RegionName, revision: u64) -> Self
    where
        Self: Sized;
}

macro_rules! homed {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $label:literal in $rows:ident;)+) => {
        $(
            impl HasHome for $kind {
                fn id(&self) -> IdentityId {
                    IdentityId::$kind(self.id)
                }

                fn home(&self) -> &RegionName {
                    &self.home
                }

                fn account(&self) -> Option<AccountId> {
                    self.owner()
                }

                fn account_or_self(&self) -> AccountId {
                    self.account_id()
                }

                fn revision(&self) -> u64 {
                    self.revision
                }

                fn changed_by(self, home: RegionName, revision: u64) -> Self {
                    Self { home, revision, ..self }
                }
            }

            impl From<$kind> for Row {
                fn from(row: $kind) -> Self {
                    Self::$kind(Arc::new(row))
                }
            }
        )+
    };
}

crate::every_home_row!(homed);
