//! CreateGrant.

use crate::commands::Outcome;
use crate::limits::{GRANT_CONSTRAINT_PAIRS_MAX, GRANT_NAME_CHARS_MAX, GRANTS_PER_KEY_MAX};
use crate::model::grant::Grant;
use crate::model::key::Key;
use crate::model::rows::Row;
use crate::multi_region::grants::{has_shared_grants, is_unused, next_id};
use crate::rules::keys::replace_key;
use crate::state::CopyStatus;
use crate::{Changes, KmsError, Operation, Reply, State, UsableKey};
use std::sync::Arc;

/// Creates a grant. Repeating a request for a named grant with the same parameters returns the existing
/// grant. A grant only adds permissions, so it does not invalidate any guard.
pub(crate) fn handle(state: &State, grant: &Grant) -> Outcome {
    UsableKey::check(state, &grant.key, Operation::CreateGrant)?;
    check(grant)?;
    let (key, _) = state.existing_key(&grant.key)?;
    let is_shared = has_shared_grants(state, key);
    if is_shared {
        check_manages(state, key)?;
    }

    if let Some(existing) = state.named_grant_like(grant) {
        return Ok((Reply::GrantCreated { id: existing.id }, Changes::none()));
    }
    if state.grant_count_on(&grant.key) >= GRANTS_PER_KEY_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "key {} has reached its quota of {GRANTS_PER_KEY_MAX} grants",
            grant.key.key_id
        )));
    }

    let id = next_id(state, key).unwrap_or(grant.id);
    if !is_unused(state, key, id) {
        return Err(KmsError::StaleGuard);
    }

    let mut changes = Changes::none();
    changes.put(Row::Grant(Arc::new(Grant { id, ..grant.clone() })));
    if is_shared {
        replace_key(&mut changes, key, |key| {
            if let Some(link) = key.link_mut() {
                link.last_grant = Some(id);
            }
        });
    }
    Ok((Reply::GrantCreated { id }, changes))
}

/// Checks that this region manages a protected key. A returning owner does not, because it may still lack the
/// revocations that would deny the caller.
fn check_manages(state: &State, key: &Key) -> Result<(), KmsError> {
    let Some(copy) = key.multi_region.as_deref() else {
        return Ok(());
    };
    let id = key.name.key_id;
    let primary = &copy.epoch.region;

    match state.copy_status(copy) {
        CopyStatus::Primary => Ok(()),
        // A primary below the feature level has no grants, so they stay with the owner.
        CopyStatus::Replica if !state.is_partner_copy(key) && !state.shares_grants_with(primary) => Ok(()),
        CopyStatus::Replica => Err(KmsError::UnsupportedOperation(format!(
            "{primary} manages key {id}, so create the grant there"
        ))),
        _ => Err(KmsError::DependencyTimeout(format!(
            "the management of key {id} is moving to another region; try again"
        ))),
    }
}

pub(super) fn check(grant: &Grant) -> Result<(), KmsError> {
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
