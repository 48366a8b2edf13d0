//! Whether a grant lets a caller do what it asks.

use crate::{Action, Request};
use kms_domain::State;
use kms_domain::grant::{Grant, GrantPrincipal};
use kms_domain::grant_index::Sought;
use kms_domain::key::KeyName;
use kms_domain::vocabulary::GrantOperation;
use std::iter::once;

impl Action {
    /// What a grant calls it, if one can allow it.
    pub(crate) fn as_granted(self) -> Option<GrantOperation> {
        self.name().parse().ok()
    }
}

/// Whether a grant on a key allows the request to one of these grantees. Nobody needs a grant token: a grant counts as soon as CreateGrant
/// has returned.
pub(crate) fn is_granted(state: &State, request: &Request<'_>, key: KeyName, grantees: &[&str]) -> bool {
    let Some(operation) = request.action.as_granted() else {
        return false;
    };
    let names = |principal: &GrantPrincipal| grantees.contains(&principal.key());
    if operation == GrantOperation::RetireGrant {
        return request.grant.is_some_and(|grant| {
            let retires_its_own = names(&grant.grantee) && grant.operations.contains(&operation);
            retires_its_own || grant.retiring.as_ref().is_some_and(names)
        });
    }
    if state.grant_count_on(&key) == 0 {
        return false;
    }
    let sought = match (operation, request.grant, request.encryption_context) {
        (GrantOperation::CreateGrant, None, _) => return false,
        (GrantOperation::CreateGrant, Some(new), _) => {
            let is_exact = new
                .constraint
                .as_ref()
                .is_some_and(|constraint| !constraint.is_subset);
            Sought::new(new.operations.iter().copied().chain([operation])).with_pairs(new.pairs(), is_exact)
        }
        (_, _, Some(context)) => Sought::new(once(operation)).with_pairs(context.pairs(), true),
        (_, _, None) => Sought::new(once(operation)),
    };
    let allows = |grant: &Grant| grant.operations.contains(&operation) && fits(grant, operation, request);
    let mut known = grantees.iter().filter(|grantee| !grantee.is_empty());
    known.any(|grantee| state.has_grant(grantee, key, &sought, allows))
}

/// A constraint is about the encryption context, and looked at where an operation has one. Of what a grant allows, its grantee passes on no
/// more than that.
fn fits(held: &Grant, operation: GrantOperation, request: &Request<'_>) -> bool {
    if operation == GrantOperation::CreateGrant {
        return request.grant.is_some_and(|new| {
            let is_within = match (&held.constraint, &new.constraint) {
                (None, _) => true,
                (Some(held), Some(new)) => new.is_within(held),
                (Some(_), None) => false,
            };
            new.operations.is_subset(&held.operations) && is_within
        });
    }
    match (&held.constraint, request.encryption_context) {
        (Some(constraint), Some(context)) => constraint.fits(context),
        _ => true,
    }
}
