//! Stores the key pair that GetParametersForImport generated.

use crate::commands::Outcome;
use crate::limits::IMPORT_TOKENS_PER_KEY_MAX;
use crate::model::rows::{ImportParameters, Row, RowKey};
use crate::rules::region::check_wrapping_key;
use crate::{Changes, KmsError, Operation, Reply, State, UsableKey};
use std::sync::Arc;

/// Stores the key pair until it expires. If the key has too many, removes those that expire first.
pub(crate) fn handle(state: &State, parameters: &ImportParameters) -> Outcome {
    let usable = UsableKey::check(state, &parameters.key, Operation::GetParametersForImport)?;
    state.check_imports_here(usable.key(), usable.arn())?;
    check_wrapping_key(state, &parameters.private_wrapped)?;
    let taken = state.import_parameters(&parameters.key, &parameters.id).is_some();
    if taken || parameters.used.is_some() {
        return Err(KmsError::Internal(
            "the new import token already exists or is marked as used".into(),
        ));
    }

    let mut changes = Changes::none();
    let mut kept: Vec<&Arc<ImportParameters>> = state.import_parameters_of(parameters.key).collect();
    kept.sort_unstable_by_key(|row| (row.expires, row.id));
    let surplus = (kept.len() + 1).saturating_sub(IMPORT_TOKENS_PER_KEY_MAX);
    for row in kept.into_iter().take(surplus) {
        changes.remove(RowKey::ImportParameters(row.key, row.id));
    }

    changes.put(Row::ImportParameters(Arc::new(parameters.clone())));
    Ok((Reply::Done, changes))
}
