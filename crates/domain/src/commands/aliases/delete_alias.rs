//! DeleteAlias.

use crate::commands::Outcome;
use crate::model::command::DeleteAlias;
use crate::model::key::KeyName;
use crate::model::rows::RowKey;
use crate::rules::aliases::{check_not_reserved, record_alias_change};
use crate::{Changes, KmsError, Reply, State};

/// Removes the alias; its key may be in any state.
pub(crate) fn handle(state: &State, command: &DeleteAlias) -> Outcome {
    check_not_reserved(&command.alias, KmsError::Validation)?;
    let key_id = state.existing_alias(command.account, &command.alias)?.key_id;
    let account = command.account;
    let mut changes = Changes::none();
    record_alias_change(state, &mut changes, &KeyName { account, key_id });
    changes.remove(RowKey::Alias(command.account, command.alias.clone()));
    Ok((Reply::Done, changes))
}
