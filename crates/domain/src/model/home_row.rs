//! The common interface of rows that have a home region: accounts, access keys and IAM resources.

use super::identity::{AccessKey, Account, IdentityId};
use super::rows::Row;
use crate::model::iam::IamResource;
use crate::vocabulary::{AccountId, RegionName};
use std::sync::Arc;

/// A row with a home, of whatever kind.
pub(crate) trait Homed {
    /// Which row.
    fn id(&self) -> IdentityId;
    /// The one region that changes it.
    fn home(&self) -> &RegionName;
    /// The account whose home it has to have, if it belongs to one.
    fn account(&self) -> Option<AccountId>;
    /// Counts its changes.
    fn revision(&self) -> u64;
    /// The same row, changed by that region.
    fn changed_by(self, home: RegionName, revision: u64) -> Self
    where
        Self: Sized;
}

macro_rules! homed {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $label:literal in $rows:ident;)+) => {
        $(
            impl Homed for $kind {
                fn id(&self) -> IdentityId {
                    IdentityId::$kind(self.id)
                }

                fn home(&self) -> &RegionName {
                    &self.home
                }

                fn account(&self) -> Option<AccountId> {
                    self.owner()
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
