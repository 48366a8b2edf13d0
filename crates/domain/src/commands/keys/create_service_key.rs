//! Creates a service key, the equivalent of an AWS managed key.

use super::create_key;
use crate::commands::Outcome;
use crate::model::command::CreateServiceKey;
use crate::model::key::{Alias, Rotation};
use crate::model::rows::Row;
use crate::rules::aliases::next_revision;
use crate::rules::rotation::first_rotation_date;
use crate::{KmsError, Proposal, Reply, State};
use std::sync::Arc;

/// The rotation period of service keys, in days.
const PERIOD_DAYS: u32 = 365;

/// Creates the key and its alias. If the alias already exists, returns its key instead.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &CreateServiceKey) -> Outcome {
    let account = command.key.name.account;
    let alias = &command.alias;
    if !alias.is_reserved() {
        let text = format!("{alias} is not a service alias: it must begin with alias/aws/");
        return Err(KmsError::InvalidAliasName(text));
    }
    if let Some(known) = state.alias(account, alias) {
        let key_id = known.key_id;
        return Ok((Reply::KeyCreated { key_id }, crate::Changes::none()));
    }

    let rotation = Rotation {
        automatic: true,
        period_days: PERIOD_DAYS,
        next_date: Some(first_rotation_date(state, PERIOD_DAYS)?),
        ..Rotation::default()
    };
    let (reply, mut changes) = create_key::create(state, proposal, &command.key, rotation, None)?;
    let revision = next_revision(state, &mut changes)?;
    changes.put(Row::Alias(Arc::new(Alias {
        account,
        alias: alias.clone(),
        key_id: command.key.name.key_id,
        creation_date: proposal.time,
        last_updated_date: proposal.time,
        revision,
    })));
    Ok((reply, changes))
}
