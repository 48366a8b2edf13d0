//! Counts the encryptions under HSM keys.

use crate::commands::Outcome;
use crate::model::key_store::{CountEncryptions, ENCRYPTION_COUNTS_PER_COMMAND_MAX, EncryptionCount};
use crate::vocabulary::KeyOrigin;
use crate::{Changes, KmsError, Reply, Row, State};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Adds the reported counts to the totals. No guard is invalidated.
pub(crate) fn handle(state: &State, command: &CountEncryptions) -> Outcome {
    if command.counts.len() > ENCRYPTION_COUNTS_PER_COMMAND_MAX {
        return Err(KmsError::Validation(format!(
            "a command can count the encryptions of at most {ENCRYPTION_COUNTS_PER_COMMAND_MAX} keys"
        )));
    }
    let mut totals = BTreeMap::new();
    for EncryptionCount { key, count } in &command.counts {
        if state
            .key(key)
            .is_some_and(|key| key.origin == KeyOrigin::AwsCloudHsm)
        {
            let total = totals.entry(*key).or_insert_with(|| state.encryption_count(key));
            *total = total.saturating_add(*count);
        }
    }
    let mut changes = Changes::none();
    for (key, count) in totals {
        changes.put(Row::EncryptionCount(Arc::new(EncryptionCount { key, count })));
    }
    Ok((Reply::Done, changes))
}
