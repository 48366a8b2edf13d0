//! CreateGrant.

use crate::commands::Outcome;
use crate::limits::{GRANT_CONSTRAINT_PAIRS_MAX, GRANT_NAME_CHARS_MAX, GRANTS_PER_KEY_MAX};
use crate::model::grant::Grant;
use crate::model::rows::Row;
use crate::{Changes, KmsError, Operation, Reply, State, UsableKey};
use std::sync::Arc;

/// Creates a grant. Repeating a request for a named grant with the same parameters returns the existing
/// grant. A grant only adds permissions, so it does not invalidate any guard.
pub(crate) fn handle(state: &State, grant: &Grant) -> Outcome {
    UsableKey::check(state, &grant.key, Operation::CreateGrant)?;
    check(grant)?;
    if !grant.name.is_empty()
        && let Some(existing) = state
            .grants_named(grant.key, &grant.name)
            .find(|existing| existing.has_same_terms(grant))
    {
        return Ok((Reply::GrantCreated { id: existing.id }, Changes::none()));
    }
    if state.grant_count_on(&grant.key) >= GRANTS_PER_KEY_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "key {} has reached its quota of {GRANTS_PER_KEY_MAX} grants",
            grant.key.key_id
        )));
    }
    if state.grant(&grant.key, &grant.id).is_some() {
        return Err(KmsError::StaleGuard);
    }
    let mut changes = Changes::none();
    changes.put(Row::Grant(Arc::new(grant.clone())));
    Ok((Reply::GrantCreated { id: grant.id }, changes))
}

fn check(grant: &Grant) -> Result<(), KmsError> {
    let pairs = grant
        .constraint
        .as_ref()
        .map_or(0, |constraint| constraint.context.len());
    let is_valid = grant.name.chars().count() <= GRANT_NAME_CHARS_MAX
        && pairs <= GRANT_CONSTRAINT_PAIRS_MAX
        && !grant.operations.is_empty();
    if !is_valid {
        return Err(KmsError::Validation(format!(
            "a grant must have at least one operation, a name of at most {GRANT_NAME_CHARS_MAX} characters, \
             and at most {GRANT_CONSTRAINT_PAIRS_MAX} pairs in its constraint"
        )));
    }
    Ok(())
}
