//! What policies would decide about a request that nobody has made: the same documents, and the same engine.

use crate::identity::{Identity, policy_name};
use kms_domain::iam::IamResource;
use kms_domain::vocabulary::{AccountId, IamKind};
use kms_domain::{Guard, State};
use kms_policy::{
    Caller, CallerKind, Decision, Document, Fact, Facts, Policies, Request, ResourcePolicy, decide,
};
use std::collections::{BTreeMap, BTreeSet};

/// What somebody is allowed by policies of its account.
#[derive(Debug)]
pub struct Rights<'s> {
    state: Option<&'s State>,
    identity: Identity<'s>,
    account: String,
    arn: String,
}

/// A request to be simulated.
#[derive(Debug, Clone, Copy)]
pub struct Simulated<'a> {
    /// `kms:Encrypt`
    pub action: &'a str,
    /// An ARN, or `*`.
    pub resource: &'a str,
    /// What conditions read, by the name of the key in lower case.
    pub context: &'a BTreeMap<String, Vec<String>>,
    /// The policy of the resource, if it has one.
    pub resource_policy: Option<&'a Document>,
    /// The account that owns a resource whose ARN names none; by default the caller's.
    pub resource_owner: Option<&'a str>,
    /// The user whom that policy is to see, if it is another.
    pub caller_arn: Option<&'a str>,
    /// Policies that are to count beside those that there are.
    pub documents: &'a [Document],
    /// A boundary in the place of the present one.
    pub boundary: Option<&'a Document>,
}

impl<'s> Rights<'s> {
    /// Of a user or role.
    pub fn of(state: &'s State, principal: &'s IamResource) -> Self {
        Self {
            state: Some(state),
            identity: Identity::of_user(state, principal, &mut Guard::default()).with_administrator_policy(),
            account: principal.account.to_string(),
            arn: principal.arn(),
        }
    }

    /// Of somebody in an account who has no policies.
    pub fn none(account: AccountId) -> Self {
        Self {
            state: None,
            identity: Identity::default(),
            account: account.to_string(),
            arn: format!("arn:aws:iam::{account}:user/simulated"),
        }
    }

    /// Every condition key that a policy reads, in lower case.
    pub fn condition_keys(&self) -> BTreeSet<&str> {
        let documents = self.identity.documents.iter().chain(&self.identity.boundary);
        documents.flat_map(|document| document.condition_keys()).collect()
    }

    /// The name of its policy at this place.
    pub fn policy_name(&self, index: usize) -> Option<&str> {
        policy_name(self.state?, self.identity.user?, index)
    }

    /// What would be decided.
    pub fn simulate(&self, simulated: &Simulated<'_>) -> Decision {
        let documents = simulated
            .documents
            .iter()
            .chain(self.identity.documents.iter().copied());
        let documents: Vec<&Document> = documents.collect();
        let id = self.identity.user.map_or("", |user| user.id.as_str());
        // `arn:aws:kms:REGION:ACCOUNT:...`; whatever names no account is the caller's own.
        let owner = simulated
            .resource
            .split(':')
            .nth(4)
            .filter(|account| account.len() == 12);
        let role = self.identity.user.filter(|row| row.kind() == IamKind::Role);
        let session = role.map(|role| role.session_arn("simulated"));
        let (arn, kind) = match (simulated.caller_arn.filter(|arn| *arn != self.arn), &session) {
            (Some(another), _) => (another, CallerKind::User { id: "" }),
            (None, Some(session)) => (
                session.as_str(),
                CallerKind::Session {
                    role_arn: &self.arn,
                    role_id: id,
                },
            ),
            (None, None) => (self.arn.as_str(), CallerKind::User { id }),
        };
        let request = Request {
            caller: Caller {
                account: &self.account,
                arn,
                kind,
                services: kms_policy::Services::default(),
            },
            action: simulated.action,
            resource: simulated.resource,
            owner: owner.or(simulated.resource_owner).unwrap_or(&self.account),
            facts: &SimulatedFacts(simulated.context),
        };
        let policies = Policies {
            resource: simulated.resource_policy.map(|document| ResourcePolicy {
                document,
                ids: &|_| None,
            }),
            identity: &documents,
            boundary: simulated.boundary.or(self.identity.boundary),
            session: &[],
            grant: None,
        };
        decide(&request, &policies)
    }
}

/// What a request to simulate says of its circumstances.
struct SimulatedFacts<'a>(&'a BTreeMap<String, Vec<String>>);

impl Facts for SimulatedFacts<'_> {
    fn fact(&self, key: &str) -> Fact<'_> {
        match self.0.get(key).map(Vec::as_slice) {
            None => Fact::Absent,
            Some([one]) => Fact::One(one.into()),
            Some(many) => Fact::Many(many.iter().map(|value| value.as_str().into()).collect()),
        }
    }
}
