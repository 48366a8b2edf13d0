//! Deletes an account.

use crate::commands::Outcome;
use crate::model::identity::{Account, AccountStatus};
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
    let keys = state.key_count_of(*id);
    let access_keys = state.active_access_key_count_of(*id);
    if keys > 0 || access_keys > 0 {
        return Err(KmsError::IdentityConflict(format!(
            "cannot delete account {id}: it still has resources in this region (keys: {keys}, active access \
             keys: {access_keys}). Delete its keys, and delete or disable its access keys"
        )));
    }
    if let Some(store) = state.key_stores_of(*id).next() {
        return Err(KmsError::IdentityConflict(format!(
            "cannot delete account {id}: it still has the custom key store {} in this region. Delete its key \
             stores",
            store.id
        )));
    }
    let account = Account {
        status: AccountStatus::Deleted,
        revision: held.revision.saturating_add(1),
        disputes: Vec::new(),
        ..Account::clone(held)
    };
    change_home_row(state, &mut changes, account);
    Ok((Reply::Done, changes))
}
