//! CreateAccessKey.

use crate::commands::Outcome;
use crate::feature_level::IAM_LEVEL;
use crate::limits::{ACCESS_KEY_ROWS_MAX, ACCESS_KEYS_MAX, ACCESS_KEYS_PER_PRINCIPAL_MAX};
use crate::model::command::CreateAccessKey;
use crate::model::identity::{AccessKey, AccessKeyStatus};
use crate::multi_region::identities::home_row::change_home_row;
use crate::multi_region::identities::legacy_users::LegacyUsers;
use crate::rules::identities::{active_home_account, deciding_region};
use crate::rules::validation::check_user;
use crate::vocabulary::IamId;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Creates an access key. Only the account's home region may do so, which ensures that one region controls
/// both the account and its credentials. The proposer generated the id and wrapped the secret.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &CreateAccessKey) -> Outcome {
    let region = deciding_region(state)?;
    check_user(&command.principal)?;
    active_home_account(state, command.principal.account())?;
    check_limits(state, command)?;
    if command.id.is_temporary() || state.access_key(&command.id).is_some() {
        return Err(KmsError::AlreadyExists(format!(
            "access key {} already exists",
            command.id
        )));
    }
    if command.secret.wrapping_key != region.wrapping_key {
        return Err(KmsError::StaleGuard);
    }

    let mut changes = Changes::none();
    let user = match command.user {
        Some(user) => Some(existing_user(state, command, user)?),
        None if state.has_level(IAM_LEVEL) => {
            let mut users = LegacyUsers::new(state, &region.name);
            Some(users.of(&mut changes, &command.principal, &command.id, proposal.time))
        }
        None => None,
    };
    if let Some(user) = user
        && state.access_keys_of_user(user).count()
            >= usize::try_from(ACCESS_KEYS_PER_PRINCIPAL_MAX).unwrap_or(usize::MAX)
    {
        return Err(too_many(command));
    }

    let access_key = AccessKey {
        id: command.id,
        principal: command.principal.clone(),
        status: AccessKeyStatus::Active,
        creation_date: proposal.time,
        home: region.name.clone(),
        revision: 1,
        secret: Some(command.secret.clone()),
        user,
        creator: command.creator.clone(),
        deactivations: Vec::new(),
        disputes: Vec::new(),
    };
    change_home_row(state, &mut changes, access_key);
    Ok((Reply::AccessKeyCreated { id: command.id }, changes))
}

/// Checks that the user has not been deleted since the proposer read it.
fn existing_user(state: &State, command: &CreateAccessKey, user: IamId) -> Result<IamId, KmsError> {
    let row = state.iam_resource(&user);
    if row.is_some_and(|row| !row.deleted && row.account == command.principal.account()) {
        Ok(user)
    } else {
        Err(KmsError::StaleGuard)
    }
}

fn too_many(command: &CreateAccessKey) -> KmsError {
    KmsError::LimitExceeded(format!(
        "{} has reached its quota of {ACCESS_KEYS_PER_PRINCIPAL_MAX} access keys; delete one first",
        command.principal
    ))
}

fn check_limits(state: &State, command: &CreateAccessKey) -> Result<(), KmsError> {
    // From `IAM_LEVEL` on, `handle` counts access keys by user id, because a name may have belonged to
    // another user.
    let is_counted_by_name = !state.has_level(IAM_LEVEL);
    if is_counted_by_name && state.access_key_count_of(&command.principal) >= ACCESS_KEYS_PER_PRINCIPAL_MAX {
        return Err(too_many(command));
    }
    if state.access_key_count() >= ACCESS_KEYS_MAX || state.access_keys().len() >= ACCESS_KEY_ROWS_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "the region has reached its limit of {ACCESS_KEYS_MAX} access keys, or of {ACCESS_KEY_ROWS_MAX} \
             including deleted ones"
        )));
    }
    Ok(())
}
