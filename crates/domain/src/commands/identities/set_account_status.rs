//! Enables or disables an account.

use crate::commands::Outcome;
use crate::model::command::SetAccountStatus;
use crate::model::identity::{Account, AccountStatus, IdentityId};
use crate::multi_region::identities::deactivations::Status;
use crate::multi_region::identities::home_row::edit_home_row;
use crate::rules::identities::{home_account, may_revoke_while_fenced};
use crate::{Changes, KmsError, Reply, State};

/// Sets the status, which ends a dispute about it.
pub(crate) fn handle(state: &State, command: &SetAccountStatus) -> Outcome {
    let held = match state.account(command.id) {
        Some(held) if !command.enabled && may_revoke_while_fenced(state, &**held) => held,
        _ => home_account(state, command.id)?,
    };

    if held.status == AccountStatus::Deleted {
        return Err(KmsError::IdentityNotFound(IdentityId::Account(command.id)));
    }
    let status = if command.enabled {
        AccountStatus::Active
    } else {
        AccountStatus::Disabled
    };

    let deactivations = Status::from(&**held).after_call(state, command.enabled);

    let mut changes = Changes::none();
    if held.status != status || held.deactivations != deactivations {
        let account = Account {
            status,
            revision: held.revision.saturating_add(1),
            deactivations,
            disputes: Vec::new(),
            ..Account::clone(held)
        };
        edit_home_row(state, &mut changes, account);
    }
    Ok((Reply::Done, changes))
}
