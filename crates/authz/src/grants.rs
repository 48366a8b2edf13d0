//! Checks whether a grant allows a request.

use crate::identity::Identity;
use crate::{Action, Caller, Request};
use kms_domain::model::grant::Grant;
use kms_domain::model::key::KeyName;
use kms_domain::state::GrantQuery;
use kms_domain::vocabulary::{GrantId, GrantOperation, Principal, RegionName};
use kms_domain::{Guard, State};
use kms_policy::{Grantee, SessionArn};
use std::iter::once;

impl Action {
    /// The corresponding grant operation, or `None` if grants cannot allow this action.
    pub(crate) fn grant_operation(self) -> Option<GrantOperation> {
        self.name().parse().ok()
    }
}

/// The names under which grants to one caller are stored.
pub(crate) struct GranteeNames<'a> {
    arn: &'a str,
    id: &'a str,
    /// A grant identifies a session by the id of its role.
    session: Option<String>,
    root: String,
}

impl<'a> GranteeNames<'a> {
    /// `id` is the unique id of the caller's user or role, or empty if it has none.
    pub(crate) fn new(principal: &'a Principal, id: &'a str) -> Self {
        Self {
            arn: principal.arn(),
            id,
            session: SessionArn::of(principal.arn()).map(|session| session.with_role(id).to_string()),
            root: ["arn:aws:iam::", principal.account().as_str(), ":root"].concat(),
        }
    }

    /// The names, beginning with those that need the fewest further permissions.
    pub(crate) fn all(&self) -> [&str; 3] {
        match &self.session {
            Some(session) => [session, self.id, &self.root],
            None => [self.id, self.arn, &self.root],
        }
    }

    /// Returns `None` for a name of the user or role itself.
    pub(crate) fn kind_of(&self, name: &str) -> Option<Grantee> {
        if name == self.root {
            return Some(Grantee::Account);
        }
        (self.session.as_deref() == Some(name)).then_some(Grantee::Session)
    }
}

/// Returns up to `limit` grants on a key to the caller, its role or its account, in the order of their ids from `after`.
pub fn grants_to<'s>(
    state: &'s State,
    caller: &Caller,
    key: KeyName,
    after: Option<GrantId>,
    limit: usize,
) -> Vec<&'s Grant> {
    if state.grant_count_on(&key) == 0 {
        return Vec::new();
    }
    let identity = Identity::of(state, caller, &mut Guard::default()).unwrap_or_default();
    let row = identity.resolve_administrator(state, caller).user;
    let names = GranteeNames::new(caller.principal(), row.map_or("", |row| row.id.as_str()));

    let mut grants: Vec<&Grant> = Vec::new();
    for name in names.all() {
        let listed = state.grants_to(key, name, after).map(|grant| &**grant);
        grants.extend(listed.filter(|grant| grant.grantee.key() == name).take(limit));
    }
    grants.sort_by_key(|grant| grant.id);
    grants.truncate(limit);
    grants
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
