//! Creates, updates or deletes an IAM resource. The command carries the complete new row and the revision
//! that the proposer read. This handler enforces the constraints between rows: references, unique names and
//! quotas.

use crate::commands::Outcome;
use crate::feature_level::{IAM_HOME_LEVEL, IDENTIFIED_STATUS_LEVEL, KEPT_REVOCATIONS_LEVEL};
use crate::limits::{
    GROUPS_PER_ACCOUNT_MAX, IAM_ROWS_MAX, POLICIES_PER_ACCOUNT_MAX, PROVIDERS_PER_ACCOUNT_MAX,
    ROLES_PER_ACCOUNT_MAX, USERS_PER_ACCOUNT_MAX,
};
use crate::model::iam::IamResource;
use crate::model::identity::IdentityId;
use crate::multi_region::identities::home_row::edit_home_row;
use crate::rules::iam::{check_resource, is_built_in, name_taken};
use crate::rules::identities::{active_home_account, may_revoke_while_fenced};
use crate::rules::region::current_region;
use crate::rules::restrictions::{only_removes_access, policy_denies};
use crate::vocabulary::{IamId, IamKind};
use crate::{Changes, KmsError, Reply, State};

/// Validates the row and stores it with the next revision.
pub(crate) fn handle(state: &State, requested: &IamResource) -> Outcome {
    let held = state.iam_resource(&requested.id);
    let is_fenced_revocation = held.is_some_and(|held| {
        may_revoke_while_fenced(state, &**held) && only_removes_access(state, held, requested)
    });
    if !is_fenced_revocation {
        active_home_account(state, requested.account)?;
    }
    store(state, requested)
}

/// Like [`handle`], for a caller that has checked the account.
pub(crate) fn store(state: &State, requested: &IamResource) -> Outcome {
    let region = current_region(state)?;
    let held = state.iam_resource(&requested.id);
    let read = held.map_or(0, |held| held.revision);
    let is_changeable = held.is_none_or(|held| held.account == requested.account && !held.deleted);
    if requested.revision != read || !is_changeable {
        return Err(KmsError::StaleGuard);
    }

    // After a split brain, this region may be the account's home while the other side still holds one of its
    // rows.
    if let Some(held) = held
        && state.has_level(IAM_HOME_LEVEL)
        && held.home != region.name
        && !state.awaits_home(&**held)
    {
        let id = IdentityId::IamResource(held.id);
        return Err(KmsError::NotHomeRegion(id, held.home.clone()));
    }

    check_resource(requested)?;
    if requested.deleted {
        check_unused(state, requested)?;
    } else {
        check_references(state, requested)?;
        let is_named = held.is_some_and(|held| held.name == requested.name);
        if !is_named {
            check_name_is_free(state, requested)?;
        }
        if held.is_none() {
            check_quota(state, requested)?;
        }
    }

    let revision = read.saturating_add(1);
    let row = IamResource {
        home: region.name.clone(),
        revision,
        changed: revision,
        creation_date: held.map_or(requested.creation_date, |held| held.creation_date),
        had_deny: requested.deleted
            && requested.kind() == IamKind::Policy
            && state.has_level(IDENTIFIED_STATUS_LEVEL)
            && policy_denies(state, &requested.id),
        ..requested.clone()
    };

    let mut changes = Changes::none();
    edit_home_row(state, &mut changes, row);
    Ok((Reply::Done, changes))
}

/// Checks that a resource to be deleted has no access keys, and that no other resource refers to it.
fn check_unused(state: &State, requested: &IamResource) -> Result<(), KmsError> {
    if state.access_keys_of_user(requested.id).next().is_some() {
        return Err(KmsError::IdentityConflict(
            "Cannot delete entity, must delete access keys first.".into(),
        ));
    }
    if state.is_iam_referenced(requested.id) {
        let text = match requested.kind() {
            IamKind::Group => "Cannot delete entity, must remove users from group first.",
            _ => "Cannot delete a policy attached to entities.",
        };
        return Err(KmsError::IdentityConflict(text.into()));
    }
    Ok(())
}

/// Checks that every referenced policy and group exists in the same account or is built in. An existing
/// reference can dangle only if another region deleted its target, and must not prevent other changes.
fn check_references(state: &State, requested: &IamResource) -> Result<(), KmsError> {
    let is_existing = |id: &IamId| {
        let held = state.iam_resource(&requested.id);
        state.has_level(KEPT_REVOCATIONS_LEVEL)
            && held.is_some_and(|held| held.references().any(|other| other == *id))
    };
    let check = |id: &IamId, kind: IamKind| {
        let row = state.iam_resource(id);
        let exists = row.is_some_and(|row| !row.deleted && row.account == requested.account);
        if id.kind() == kind && (exists || is_built_in(state, id) || is_existing(id)) {
            Ok(())
        } else {
            Err(KmsError::NotFound(format!(
                "The {} with id {id} cannot be found.",
                kind.as_str()
            )))
        }
    };
    let policies = requested.attached_policies.iter().chain(&requested.boundary);
    policies
        .map(|id| check(id, IamKind::Policy))
        .chain(requested.groups.iter().map(|id| check(id, IamKind::Group)))
        .collect()
}

fn check_name_is_free(state: &State, requested: &IamResource) -> Result<(), KmsError> {
    let kind = requested.kind();
    let name = &requested.name;
    let mut alike = state.iam_named_alike(requested.account, kind, name);
    if alike.any(|row| row.id != requested.id) {
        return Err(name_taken(kind, name));
    }
    Ok(())
}

fn check_quota(state: &State, requested: &IamResource) -> Result<(), KmsError> {
    let kind = requested.kind();
    let (quota, max) = match kind {
        IamKind::User => ("UsersPerAccount", USERS_PER_ACCOUNT_MAX),
        IamKind::Group => ("GroupsPerAccount", GROUPS_PER_ACCOUNT_MAX),
        IamKind::Role => ("RolesPerAccount", ROLES_PER_ACCOUNT_MAX),
        IamKind::Policy => ("PoliciesPerAccount", POLICIES_PER_ACCOUNT_MAX),
        IamKind::Provider => ("OpenIdConnectProvidersPerAccount", PROVIDERS_PER_ACCOUNT_MAX),
    };
    if state.iam_of(requested.account, kind).count() >= max {
        return Err(KmsError::LimitExceeded(format!(
            "Cannot exceed quota for {quota}: {max}"
        )));
    }
    if state.iam_row_count() >= IAM_ROWS_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "the region has reached its limit of {IAM_ROWS_MAX} users, groups, roles and policies, including \
             deleted ones"
        )));
    }
    Ok(())
}
