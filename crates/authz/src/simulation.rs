//! Evaluates a hypothetical request with the policies and evaluator used for real requests.

use crate::disputes::{iam_records, returned_states};
use crate::hypothesis::{Grants, Hypothesis, Open, Premises};
use crate::identity::{Identity, policy_name};
use crate::permissions::unmet_in;
use kms_domain::model::iam::IamResource;
use kms_domain::vocabulary::{AccountId, IamKind};
use kms_domain::{Guard, State};
use kms_policy::{
    Assumptions, Caller, CallerKind, Decision, Document, Fact, Facts, Layer, Policies, Request,
    ResourcePolicy, decide,
};
use std::collections::{BTreeMap, BTreeSet};

/// The identity-based policies and permissions boundary of the principal in a simulation.
#[derive(Debug)]
pub struct PrincipalPolicies<'s> {
    state: Option<&'s State>,
    identity: Identity<'s>,
    account: String,
    arn: String,
}

/// A hypothetical request.
#[derive(Debug, Clone, Copy)]
pub struct SimulatedRequest<'a> {
    /// The action, such as `kms:Encrypt`.
    pub action: &'a str,
    /// The resource ARN, or `*`.
    pub resource: &'a str,
    /// The values of condition keys, by lower-case key.
    pub context: &'a BTreeMap<String, Vec<String>>,
    /// The resource's policy, if it has one.
    pub resource_policy: Option<&'a Document>,
    /// The resource's owner, if its ARN includes no account. Defaults to the caller's account.
    pub resource_owner: Option<&'a str>,
    /// The caller ARN to match against the resource's policy, if it differs from the simulated principal.
    pub caller_arn: Option<&'a str>,
    /// Identity-based policies to apply in addition to the principal's own.
    pub documents: &'a [Document],
    /// A permissions boundary that replaces the principal's own.
    pub boundary: Option<&'a Document>,
}

impl<'s> PrincipalPolicies<'s> {
    /// Collects the policies of a user or role.
    pub fn of(state: &'s State, principal: &'s IamResource) -> Self {
        Self {
            state: Some(state),
            identity: Identity::of_user(state, principal, &mut Guard::default()).with_administrator_policy(),
            account: principal.account.to_string(),
            arn: principal.arn(),
        }
    }

    /// Returns the states in which a request of `principal` must also be allowed, because its policies are
    /// disputed.
    pub fn disputed_states(state: &State, principal: &IamResource) -> Vec<State> {
        returned_states(state, |view| {
            let mut guard = Guard::default();
            if let Some(row) = view.iam_resource(&principal.id) {
                guard.iam.push((row.id, Some(row.revision)));
                Identity::of_user(view, row, &mut guard);
            }
            iam_records(&guard)
        })
    }

    /// Represents a user of `account` that has no policies.
    pub fn none(account: AccountId) -> Self {
        Self {
            state: None,
            identity: Identity::default(),
            account: account.to_string(),
            arn: format!("arn:aws:iam::{account}:user/simulated"),
        }
    }

    /// The condition keys that the principal's policies read, in lower case.
    pub fn condition_keys(&self) -> BTreeSet<&str> {
        let documents = self.identity.documents.iter().chain(&self.identity.boundary);
        documents.flat_map(|document| document.condition_keys()).collect()
    }

    /// The name of the principal's policy at `index`.
    pub fn policy_name(&self, index: usize) -> Option<&str> {
        policy_name(self.state?, self.identity.user?, index)
    }

    /// Evaluates the request.
    pub fn simulate(&self, simulated: &SimulatedRequest<'_>) -> Decision {
        self.decide(simulated, None)
    }

    /// Like [`unmet_conditions`](crate::unmet_conditions), for a simulated request.
    pub fn unmet_conditions(&self, simulated: &SimulatedRequest<'_>) -> Option<String> {
        let premises = Premises {
            open: Open::Unmet,
            grants: Grants::None,
            ignores_resource_allows: false,
        };
        let mut ways = premises.search(1, |hypothesis| self.decide(simulated, Some(hypothesis)).allowed);

        let unmet = unmet_in(&ways.found.pop()?, |clause| {
            let own = clause.at.document.checked_sub(simulated.documents.len());
            match (clause.at.layer, own.and_then(|index| self.policy_name(index))) {
                (Layer::Resource, _) => "the resource's policy".to_owned(),
                (Layer::Boundary, _) => "the permissions boundary".to_owned(),
                (_, Some(name)) => format!("policy {name}"),
                (_, None) => format!("PolicyInputList.{}", clause.at.document + 1),
            }
        });
        (!unmet.is_empty()).then(|| unmet.join(", and "))
    }

    fn decide(&self, simulated: &SimulatedRequest<'_>, hypothesis: Option<&Hypothesis<'_>>) -> Decision {
        let documents = simulated
            .documents
            .iter()
            .chain(self.identity.documents.iter().copied());
        let documents: Vec<&Document> = documents.collect();
        let id = self.identity.user.map_or("", |user| user.id.as_str());
        // The account is the fifth field of `arn:aws:kms:REGION:ACCOUNT:...`.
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
            facts: &SimulatedFacts {
                values: simulated.context,
                hypothesis,
            },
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

/// The condition key values supplied with a simulated request.
struct SimulatedFacts<'a> {
    values: &'a BTreeMap<String, Vec<String>>,
    hypothesis: Option<&'a Hypothesis<'a>>,
}

impl Facts for SimulatedFacts<'_> {
    fn fact(&self, key: &str) -> Fact<'_> {
        match self.values.get(key).map(Vec::as_slice) {
            None => Fact::Absent,
            Some([one]) => Fact::One(one.into()),
            Some(many) => Fact::Many(many.iter().map(|value| value.as_str().into()).collect()),
        }
    }

    fn assumptions(&self) -> Option<&dyn Assumptions> {
        Some(self.hypothesis?)
    }
}
