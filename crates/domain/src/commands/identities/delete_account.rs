//! Deletes an account.

use crate::commands::Outcome;
use crate::model::identity::{Account, AccountStatus, IdentityId};
use crate::multi_region::identities::home_row::change_home_row;
use crate::rules::identities::home_account;
use crate::vocabulary::AccountId;
use crate::{Changes, KmsError, Reply, State};

/// Marks the account as deleted, unless it already is. Fails if it has keys, custom key stores or active
/// access keys in this region. Its keys in other regions remain, but can no longer be used.
pub(crate) fn handle(state: &State, id: &AccountId) -> Outcome {
    let held = home_account(state, *id)?;
    let mut changes = Changes::none();
    if held.status == AccountStatus::Deleted {
        return Ok((Reply::Done, changes));
    }
    state.check_account_is_unused(*id)?;

    let account = Account {
        status: AccountStatus::Deleted,
        revision: held.revision.saturating_add(1),
        disputes: Vec::new(),
        ..Account::clone(held)
    };
    change_home_row(state, &mut changes, account);
    Ok((Reply::Done, changes))
}

impl State {
    /// Checks that no other region must delete the account. Its home looks only for its own keys, so the error that
    /// sends the caller there is returned only if this region has none.
    ///
    /// # Errors
    /// [`KmsError::IdentityConflict`], [`KmsError::NotHomeRegion`].
    pub fn check_not_deleted_elsewhere(&self, id: AccountId) -> Result<(), KmsError> {
        self.check_not_managed_elsewhere(IdentityId::Account(id))
            .or_else(|elsewhere| self.check_account_is_unused(id).and(Err(elsewhere)))
    }

    /// Checks that an account has nothing in this region that prevents its deletion.
    fn check_account_is_unused(&self, id: AccountId) -> Result<(), KmsError> {
        let keys = self.key_count_of(id);
        let access_keys = self.active_access_key_count_of(id);
        if keys > 0 || access_keys > 0 {
            return Err(KmsError::IdentityConflict(format!(
                "cannot delete account {id}: it still has resources in this region (keys: {keys}, active access \
             keys: {access_keys}). Delete its keys, and delete or disable its access keys"
            )));
        }
        if let Some(store) = self.key_stores_of(id).next() {
            return Err(KmsError::IdentityConflict(format!(
                "cannot delete account {id}: it still has the custom key store {} in this region. Delete its key \
             stores",
                store.id
            )));
        }
        Ok(())
    }
}
