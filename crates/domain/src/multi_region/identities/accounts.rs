//! The replication rules that are specific to accounts and access keys.

use super::deactivations::Status;
use super::home_row::{ReplicatedIdentity, check_home, refused};
use crate::feature_level::ACCOUNT_FAILBACK_LEVEL;
use crate::limits::{ACCESS_KEY_ROWS_MAX, ACCESS_KEYS_MAX, ACCOUNT_ROWS_MAX, ACCOUNTS_MAX, FORMER_HOMES_MAX};
use crate::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus};
use crate::model::multi_region::IdentityOutcome;
use crate::rules::validation::{check_account_name, check_user};
use crate::vocabulary::RegionName;
use crate::{KmsError, State};
use std::sync::Arc;

impl ReplicatedIdentity for Account {
    const IMMUTABLE_MESSAGE: &'static str =
        "a deleted account stays deleted, and an account's creation date cannot change";

    fn held<'a>(&self, state: &'a State) -> Option<&'a Arc<Self>> {
        state.account(self.id)
    }

    fn is_deleted(&self) -> bool {
        self.status == AccountStatus::Deleted
    }

    fn keeps_immutable_fields(&self, held: &Self) -> bool {
        self.creation_date == held.creation_date
    }

    fn is_recreation_of(&self, held: &Self) -> bool {
        self.creation_date != held.creation_date
    }

    fn without_permissions(self) -> Self {
        self
    }

    fn with_report(self, state: &State, other: &Self) -> Self {
        let merged = Status::from(&self).merge(state, &other.into());

        let status = match (self.status, other.status) {
            (AccountStatus::Deleted, _) | (_, AccountStatus::Deleted) => AccountStatus::Deleted,
            _ if merged.deactivates => AccountStatus::Disabled,
            (status, _) => status,
        };
        Self {
            status,
            deactivations: merged.deactivations,
            disputes: merged.disputes,
            opts_out_of_protection: self.opts_out_of_protection || other.opts_out_of_protection,
            ..self
        }
    }

    fn has_edits_unknown_to(&self, offered: &Self) -> bool {
        Status::from(self).has_cause_unknown_to(&offered.into())
    }

    fn taken_over(self, state: &State) -> Self {
        Self {
            deactivations: Status::from(&self).seen(state),
            former_homes: former_homes_after_takeover(state, &self),
            ..self
        }
    }

    fn comparable(&self) -> Self {
        Self {
            deactivations: Vec::new(),
            disputes: Vec::new(),
            opts_out_of_protection: false,
            former_homes: Vec::new(),
            ..self.clone()
        }
    }

    fn check(&self) -> Result<(), KmsError> {
        check_account_name(&self.name)
    }

    fn check_new(&self, state: &State) -> Result<(), IdentityOutcome> {
        let full = !self.is_deleted() && state.account_count() >= ACCOUNTS_MAX;
        if full || state.accounts().len() >= ACCOUNT_ROWS_MAX {
            return Err(refused("this region has reached its limit of accounts"));
        }
        Ok(())
    }
}

/// The homes to which the account can still be given back, once this region has taken it.
fn former_homes_after_takeover(state: &State, account: &Account) -> Vec<RegionName> {
    let mut homes = account.former_homes.clone();
    let Some(own) = state.region().filter(|_| state.has_level(ACCOUNT_FAILBACK_LEVEL)) else {
        return homes;
    };

    // A region that has given the account back has no claim to it, even if this copy still names that region.
    let is_given_back = state
        .given_back_in(account.id, &account.home, account.revision)
        .is_some();
    if !is_given_back && !homes.contains(&account.home) {
        homes.push(account.home.clone());
    }

    // The homes after this region's own turn only stood in for it.
    let own_turn = homes.iter().position(|home| *home == own.name);
    homes.truncate(own_turn.unwrap_or(FORMER_HOMES_MAX));
    homes
}

impl ReplicatedIdentity for AccessKey {
    const IMMUTABLE_MESSAGE: &'static str =
        "a deleted access key stays deleted, and an access key's principal and creation date cannot change";

    fn held<'a>(&self, state: &'a State) -> Option<&'a Arc<Self>> {
        state.access_key(&self.id)
    }

    fn is_deleted(&self) -> bool {
        self.status == AccessKeyStatus::Deleted
    }

    fn keeps_immutable_fields(&self, held: &Self) -> bool {
        // The user may change, because two partitioned regions may each have generated one, and the home's
        // counts. It must not be removed: an access key without a user administers its account.
        let has_user = held.user.is_none() || self.user.is_some() || self.is_deleted();
        self.principal == held.principal && self.creation_date == held.creation_date && has_user
    }

    fn completes(&self, held: &Self) -> bool {
        // Either copy may lack the creator, because regions at an earlier feature level drop it.
        let without_additions = Self {
            user: held.user.and(self.user),
            creator: held.creator.clone(),
            ..self.clone()
        };
        without_additions == *held
    }

    fn without_permissions(self) -> Self {
        match self.status {
            AccessKeyStatus::Active => Self {
                status: AccessKeyStatus::Inactive,
                ..self
            },
            _ => self,
        }
    }

    /// Keeps a user that only `other` knows, because an access key without a user administers its account.
    fn with_report(self, state: &State, other: &Self) -> Self {
        let merged = Status::from(&self).merge(state, &other.into());

        let (status, secret) = match (self.status, other.status) {
            (AccessKeyStatus::Deleted, _) | (_, AccessKeyStatus::Deleted) => (AccessKeyStatus::Deleted, None),
            _ if merged.deactivates => (AccessKeyStatus::Inactive, self.secret),
            (status, _) => (status, self.secret),
        };
        Self {
            status,
            secret,
            deactivations: merged.deactivations,
            disputes: merged.disputes,
            user: self.user.or(other.user),
            creator: self.creator.or_else(|| other.creator.clone()),
            ..self
        }
    }

    fn has_edits_unknown_to(&self, offered: &Self) -> bool {
        Status::from(self).has_cause_unknown_to(&offered.into())
    }

    fn taken_over(self, state: &State) -> Self {
        let deactivations = Status::from(&self).seen(state);
        Self {
            deactivations,
            ..self
        }
    }

    fn comparable(&self) -> Self {
        Self {
            secret: None,
            deactivations: Vec::new(),
            disputes: Vec::new(),
            ..self.clone()
        }
    }

    fn check(&self) -> Result<(), KmsError> {
        check_user(&self.principal)
    }

    fn check_new(&self, state: &State) -> Result<(), IdentityOutcome> {
        let account = self.principal.account();
        let Some(account) = state.account(account) else {
            return Err(refused(format!("account {account} is not known here")));
        };
        if !state.was_successor(self, &account.home, account.revision) {
            check_home(&self.home, &account.home)?;
        }
        let full = !self.is_deleted() && state.access_key_count() >= ACCESS_KEYS_MAX;
        if full || state.access_keys().len() >= ACCESS_KEY_ROWS_MAX {
            return Err(refused("this region has reached its limit of access keys"));
        }
        Ok(())
    }
}
