//! The replication rules that are specific to IAM resources, such as users, groups, roles and managed
//! policies.

use super::home_row::{ReplicatedIdentity, check_home, refused};
use crate::limits::IAM_ROWS_MAX;
use crate::model::iam::IamResource;
use crate::model::multi_region::IdentityOutcome;
use crate::rules::iam::check_resource;
use crate::{KmsError, State};
use std::sync::Arc;

impl ReplicatedIdentity for IamResource {
    const IMMUTABLE_MESSAGE: &'static str =
        "a deleted IAM resource stays deleted, and a resource's account and creation date cannot change";

    fn held<'a>(&self, state: &'a State) -> Option<&'a Arc<Self>> {
        state.iam_resource(&self.id)
    }

    fn is_deleted(&self) -> bool {
        self.deleted
    }

    fn keeps_immutable_fields(&self, held: &Self) -> bool {
        self.account == held.account && self.creation_date == held.creation_date
    }

    fn has_edits_unknown_to(&self, offered: &Self) -> bool {
        let known = offered.history.as_ref();
        !self.deleted && known.is_some_and(|known| self.version().history.is_ahead_of(known))
    }

    /// Used only below feature level 14, like the next method. See [`crate::multi_region::merging`].
    fn without_permissions(self) -> Self {
        self
    }

    /// A deletion wins, and otherwise the most recent change does.
    fn with_report(self, _: &State, other: &Self) -> Self {
        let is_newer = other.deleted || other.changed > self.changed;
        if is_newer && !self.deleted {
            Self {
                home: self.home,
                revision: self.revision,
                ..other.clone()
            }
        } else {
            self
        }
    }

    fn comparable(&self) -> Self {
        Self {
            history: None,
            ..self.clone()
        }
    }

    fn check(&self) -> Result<(), KmsError> {
        check_resource(self)
    }

    fn check_new(&self, state: &State) -> Result<(), IdentityOutcome> {
        let Some(account) = state.account(self.account) else {
            return Err(refused(format!("account {} is not known here", self.account)));
        };
        if !state.was_successor(self, &account.home, account.revision) {
            check_home(&self.home, &account.home)?;
        }
        if state.iam_row_count() >= IAM_ROWS_MAX {
            return Err(refused(
                "this region has reached its limit of users, groups, roles and policies",
            ));
        }
        Ok(())
    }
}
