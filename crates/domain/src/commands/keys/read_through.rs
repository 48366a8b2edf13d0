//! Records who still needs a previous KMS, and pauses reading through to it.

use crate::commands::Outcome;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::adoption::{Adoption, PauseReadingThrough, ReadThrough, Reader, RecordReaders};
use crate::model::key::KeyName;
use crate::vocabulary::{AccountId, RegionName, Timestamp};
use crate::{Changes, KmsError, Proposal, Reply, Row, State};
use std::sync::Arc;

pub(crate) fn record_readers(state: &State, command: &RecordReaders) -> Outcome {
    if command.keys.len() + command.accounts.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "a command can record the readers of at most {KEYS_PER_SETTLEMENT_MAX} keys"
        )));
    }

    let mut changes = Changes::none();
    for new in &command.keys {
        if let Some(mut row) = state.adoption(&new.key).cloned() {
            record_all(&new.readers, &mut row.readers);
            record_all(&new.failures, &mut row.failures);
            changes.put(Row::Adoption(Arc::new(row)));
        }
    }

    for new in &command.accounts {
        let mut row = account_row(state, &new.region, new.account);
        record_all(&new.failures, &mut row.failures);
        changes.put(Row::ReadThrough(Arc::new(row)));
    }
    Ok((Reply::Done, changes))
}

fn record_all(new: &[Reader], known: &mut Vec<Reader>) {
    for reader in new {
        reader.clone().record_in(known);
    }
}

/// A repeated pause keeps its first time, so that it cannot hide the attempts that have failed since.
pub(crate) fn pause(state: &State, proposal: &Proposal, command: &PauseReadingThrough) -> Outcome {
    let PauseReadingThrough { region, account, .. } = command;
    let updated = |paused_at: Option<Timestamp>| command.paused.then(|| paused_at.unwrap_or(proposal.time));
    let updated_key = |row: &Adoption| {
        Row::Adoption(Arc::new(Adoption {
            paused_at: updated(row.paused_at),
            ..row.clone()
        }))
    };

    let mut changes = Changes::none();
    let mut row = account_row(state, region, *account);
    if let Some(key_id) = command.key_id {
        if !command.paused && row.paused_at.is_some() {
            return Err(KmsError::Validation(format!(
                "all of account {account} is paused, so resume the account instead of one key"
            )));
        }

        // A stand-in has no copy of an unprotected key, and so nothing to pause.
        let key = KeyName {
            account: *account,
            key_id,
        };
        if let Some(adoption) = state.adoption(&key) {
            changes.put(updated_key(adoption));
        }
        return Ok((Reply::Done, changes));
    }

    row.paused_at = updated(row.paused_at);
    changes.put(Row::ReadThrough(Arc::new(row)));

    if !command.paused {
        for (adoption, _) in state.keys_reading_through(region, *account) {
            if adoption.paused_at.is_some() {
                changes.put(updated_key(adoption));
            }
        }
    }
    Ok((Reply::Done, changes))
}

fn account_row(state: &State, region: &RegionName, account: AccountId) -> ReadThrough {
    let stored = state.read_through(region, account).cloned();
    stored.unwrap_or_else(|| ReadThrough::new(region.clone(), account))
}
