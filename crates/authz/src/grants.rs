//! Checks whether a grant allows a request.

use crate::{Action, Request};
use kms_domain::State;
use kms_domain::model::grant::Grant;
use kms_domain::model::key::KeyName;
use kms_domain::state::GrantQuery;
use kms_domain::vocabulary::{GrantOperation, RegionName};
use std::iter::once;

impl Action {
    /// The corresponding grant operation, or `None` if grants cannot allow this action.
    pub(crate) fn grant_operation(self) -> Option<GrantOperation> {
        self.name().parse().ok()
    }
}

/// Returns the first of `grantees` for which a grant on `key` allows the request. No grant token is needed,
/// because a grant takes effect as soon as CreateGrant returns. With `partner`, the grants on that
/// region's copy count instead.
pub(crate) fn find_grantee<'a>(
    state: &State,
    request: &Request<'_>,
    (key, partner): (KeyName, Option<&RegionName>),
    grantees: &[&'a str],
) -> Option<&'a str> {
    let operation = request.action.grant_operation()?;
    let mut known = grantees.iter().copied().filter(|grantee| !grantee.is_empty());

    if operation == GrantOperation::RetireGrant {
        let grant = request.grant?;
        let own = grant.operations.contains(&operation).then_some(&grant.grantee);
        return known.find(|grantee| {
            own.into_iter()
                .chain(&grant.retiring)
                .any(|named| named.key() == *grantee)
        });
    }
    if operation == GrantOperation::CreateGrant && request.grant.is_none() {
        return None;
    }

    let sought = || match (operation, request.grant, request.encryption_context) {
        (GrantOperation::CreateGrant, Some(new), _) => {
            let is_exact = new
                .constraint
                .as_ref()
                .is_some_and(|constraint| !constraint.is_subset);
            GrantQuery::new(new.operations.iter().copied().chain([operation]))
                .with_pairs(new.pairs(), is_exact)
        }
        (_, _, Some(context)) => GrantQuery::new(once(operation)).with_pairs(context.pairs(), true),
        (_, _, None) => GrantQuery::new(once(operation)),
    };
    let allows = |grant: &Grant| grant.operations.contains(&operation) && fits(grant, operation, request);
    known.find(|grantee| match partner {
        None => state.has_grant(grantee, key, sought, allows),
        Some(partner) => state
            .peer_grants(partner, key)
            .any(|grant| grant.grantee.key() == *grantee && allows(grant)),
    })
}

/// Checks a grant's constraint against the request's encryption context, if the operation has one. For
/// CreateGrant, checks that the new grant allows no more than the `held` one.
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
