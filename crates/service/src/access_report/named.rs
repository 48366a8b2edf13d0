//! Finds the principals that a key's policy and grants name. Nobody else is ever allowed to use the key.

use kms_authz::key_policy::{find_principal, role_of_session};
use kms_domain::State;
use kms_domain::model::iam::IamResource;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::{AccountId, IamId, Principal};
use kms_policy::{Kind, PrincipalName, SessionArn};
use std::collections::{BTreeMap, BTreeSet};

/// The principals of a key's Allow statements and grants.
#[derive(Default)]
pub(super) struct Named<'s> {
    pub(super) has_anyone: bool,
    pub(super) has_service: bool,
    /// The accounts whose own policies decide.
    pub(super) accounts: BTreeSet<AccountId>,
    /// The users and roles, including the roles of named sessions.
    pub(super) principals: BTreeMap<IamId, &'s IamResource>,
    /// The ARNs that no user or role has. A certificate or an access key without a user can have them.
    pub(super) administrators: BTreeMap<String, Principal>,
    /// The names of the sessions that any statement names, even a Deny, by role.
    pub(super) sessions_in_policy: BTreeMap<IamId, BTreeSet<String>>,
    pub(super) sessions_in_grants: BTreeMap<IamId, BTreeSet<String>>,
}

impl<'s> Named<'s> {
    pub(super) fn by(state: &'s State, key: &Key) -> Self {
        let mut named = Self::default();
        if key.policy.is_empty() {
            named.accounts.insert(key.name.account);
        }

        let policy = key.policy.document(Kind::Key);
        for name in policy.into_iter().flat_map(|policy| policy.allowed_principals()) {
            match name {
                PrincipalName::Anyone => named.has_anyone = true,
                PrincipalName::Service(_) => named.has_service = true,
                PrincipalName::Account(account) => named.accounts.extend(account.parse::<AccountId>()),
                PrincipalName::Arn(name) | PrincipalName::Id(name) => named.add(state, name),
                PrincipalName::Federated(_) => {}
            }
        }
        for name in policy.into_iter().flat_map(|policy| policy.principals()) {
            if let PrincipalName::Arn(arn) = name {
                add_session(&mut named.sessions_in_policy, state, arn);
            }
        }

        let grantees: BTreeSet<&str> = state
            .grants_on(key.name)
            .map(|grant| grant.grantee.key())
            .collect();
        for grantee in grantees {
            named.add(state, grantee);
            add_session(&mut named.sessions_in_grants, state, grantee);
        }
        named
    }

    /// Adds a principal by its unique id or ARN.
    pub(super) fn add(&mut self, state: &'s State, name: &str) {
        if let Some(row) = principal_named(state, name) {
            self.principals.insert(row.id, row);
        } else if let Ok(principal) = name.parse::<Principal>() {
            if name.ends_with(":root") {
                self.accounts.insert(principal.account());
            } else if SessionArn::of(name).is_none() {
                self.administrators.insert(name.to_owned(), principal);
            }
        }
    }
}

fn add_session(sessions: &mut BTreeMap<IamId, BTreeSet<String>>, state: &State, arn: &str) {
    if let Some((session, role)) = SessionArn::of(arn).zip(role_of_session(state, arn)) {
        sessions
            .entry(role.id)
            .or_default()
            .insert(session.name.to_owned());
    }
}

/// Finds a user or role by its unique id, its ARN, or the ARN of one of its sessions.
pub(super) fn principal_named<'s>(state: &'s State, name: &str) -> Option<&'s IamResource> {
    let row = name
        .parse()
        .ok()
        .and_then(|id| state.iam_resource(&id))
        .or_else(|| find_principal(state, name))
        .or_else(|| role_of_session(state, name));
    row.map(AsRef::as_ref)
}

/// No caller can assume such a role.
pub(super) fn is_service_linked(role: &IamResource) -> bool {
    role.path.starts_with("/aws-service-role/")
}
