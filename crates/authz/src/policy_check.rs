//! Checks policies against what exists in this region: actions, condition keys, services and principals.

use crate::condition_keys::{is_present_for, why_never_present};
use crate::key_policy::{find_iam_resource, principal_exists};
use crate::services::principals_of;
use crate::{Action, Context};
use kms_domain::vocabulary::{IamKind, KmipOperation};
use kms_domain::{Operation, State};
use kms_policy::{Environment, Finding, KeyValues, Kind, PrincipalName};
use std::collections::BTreeMap;

/// The STS actions that are subject to policies.
const STS_ACTIONS: [&str; 4] = [
    "AssumeRole",
    "AssumeRoleWithWebIdentity",
    "SetSourceIdentity",
    "TagSession",
];

/// The claims of a web identity that remain available in the session that it starts.
pub(crate) const SESSION_CLAIMS: [&str; 3] = ["sub", "aud", "amr"];

/// Checks policies for the account of a caller.
pub struct PolicyChecker<'a> {
    state: &'a State,
    context: &'a Context,
    /// The name of each action, by that name in lower case.
    names: BTreeMap<String, String>,
    identity_actions: Vec<String>,
    key_actions: Vec<String>,
    trust_actions: Vec<String>,
    regions: Vec<String>,
    /// Whether the policies were written for another service.
    is_foreign: bool,
}

impl<'a> PolicyChecker<'a> {
    /// Creates a checker for a node that serves `iam_operations`.
    pub fn new(state: &'a State, context: &'a Context, iam_operations: &[&'static str]) -> Self {
        let kms = Operation::ALL
            .iter()
            .filter(|operation| **operation != Operation::ReEncrypt);
        let actions = kms
            .map(|operation| Action::Kms(*operation))
            .chain([Action::ReEncryptFrom, Action::ReEncryptTo, Action::LookupEvents])
            .chain(KmipOperation::ALL.iter().copied().map(Action::Kmip))
            .chain(iam_operations.iter().copied().map(Action::Iam))
            .chain(STS_ACTIONS.map(Action::Sts))
            .map(|action| (action.to_string().to_lowercase(), action.to_string()));
        let names: BTreeMap<String, String> = actions.collect();
        let starting_with = |prefix| -> Vec<String> {
            names
                .keys()
                .filter(|name| name.starts_with(prefix))
                .cloned()
                .collect()
        };
        let regions = state.peers().map(|peer| &peer.name).chain([&context.region]);
        Self {
            state,
            context,
            is_foreign: false,
            identity_actions: starting_with(""),
            key_actions: starting_with("kms:")
                .into_iter()
                .filter(|name| !name.starts_with("kms:kmip"))
                .collect(),
            trust_actions: starting_with("sts:"),
            names,
            regions: regions.map(ToString::to_string).collect(),
        }
    }

    /// Returns a checker for policies that were written for another service, where users and roles had other ids.
    pub fn for_adoption(self) -> Self {
        Self {
            is_foreign: true,
            ..self
        }
    }

    /// Returns the problems found in a policy. For a stored key policy, `key_arn` is the key that it belongs
    /// to.
    pub fn check(&self, text: &str, kind: Kind, key_arn: Option<&str>) -> Vec<Finding> {
        kms_policy::check(text, kind, key_arn, self)
    }

    /// The global and regional principal of each configured service.
    fn service_principals(&self) -> impl Iterator<Item = [String; 2]> {
        let services = self.context.services.keys();
        services.map(|service| principals_of(service, &self.context.region))
    }

    /// The possible values of a condition key that this service supplies.
    fn supplied_values(&self, key: &str) -> KeyValues {
        let services = self.service_principals();
        let values: Vec<String> = match key {
            "aws:userid" if self.is_foreign => {
                return KeyValues::Absent("has other values than in the previous KMS");
            }
            "aws:multifactorauthpresent" | "kms:grantisforawsresource" => vec!["false".to_owned()],
            "aws:calledvia" | "aws:calledviafirst" | "aws:calledvialast" | "aws:principalservicename" => {
                services.map(|[global, _]| global).collect()
            }
            "aws:principalservicenameslist" => services.flatten().collect(),
            // Identity policies and linked key policies also apply in the other regions.
            "kms:viaservice" => {
                let names = self.context.services.keys().flat_map(|service| {
                    self.regions
                        .iter()
                        .map(move |region| format!("{service}.{region}.amazonaws.com"))
                });
                names.collect()
            }
            "aws:sourcearn" | "aws:sourceaccount" if self.context.services.is_empty() => Vec::new(),
            _ => return KeyValues::Any,
        };
        if values.is_empty() {
            KeyValues::Absent("is never present, because no service is configured")
        } else {
            KeyValues::OneOf(values)
        }
    }

    /// Returns the values of a condition key that has the form of a web identity claim, `ADDRESS:CLAIM`.
    fn claim_values(&self, key: &str, kind: Kind) -> KeyValues {
        let account = self.context.caller.principal().account();
        let mut providers = self.state.iam_of(account, IamKind::Provider);
        let claim = providers.find_map(|row| key.strip_prefix(&row.name.to_lowercase())?.strip_prefix(':'));
        // A session from another account can use a key or assume a role, and the caller cannot see that
        // account's providers.
        let may_be_foreign = kind != Kind::Identity
            && key
                .rsplit_once(':')
                .is_some_and(|(address, claim)| address.contains('.') && SESSION_CLAIMS.contains(&claim));
        match claim {
            Some(claim) if kind == Kind::Trust || SESSION_CLAIMS.contains(&claim) => KeyValues::Any,
            Some(_) => KeyValues::Absent("is a claim that only trust policies can read"),
            None if may_be_foreign => KeyValues::Any,
            None => KeyValues::Absent("is not a known condition key"),
        }
    }
}

impl Environment for PolicyChecker<'_> {
    fn actions(&self, kind: Kind) -> &[String] {
        match kind {
            Kind::Identity => &self.identity_actions,
            Kind::Key => &self.key_actions,
            Kind::Trust => &self.trust_actions,
        }
    }

    fn key_values(&self, key: &str, actions: &[&str], kind: Kind) -> KeyValues {
        let mut named = actions.iter().filter_map(|action| self.names.get(*action));
        if let Some(why) = why_never_present(key) {
            KeyValues::Absent(why)
        } else if named.any(|action| is_present_for(key, action)) {
            self.supplied_values(key)
        } else if self.names.values().any(|action| is_present_for(key, action)) {
            KeyValues::Absent("is not present for any of the statement's actions")
        } else {
            self.claim_values(key, kind)
        }
    }

    fn missing_principal(&self, name: &PrincipalName) -> Option<String> {
        match name {
            PrincipalName::Service(service) => {
                let is_configured = self.service_principals().flatten().any(|known| known == *service);
                (!is_configured)
                    .then(|| format!("the service {service:.128} is not configured in [services]"))
            }
            PrincipalName::Federated(provider) => {
                let account = self.context.caller.principal().account();
                let exists = find_iam_resource(self.state, provider)
                    .is_some_and(|row| row.kind() == IamKind::Provider && row.account == account);
                (!exists)
                    .then(|| format!("{provider:.256} is not an OpenID Connect provider of this account"))
            }
            PrincipalName::Arn(named) | PrincipalName::Id(named) => (!principal_exists(self.state, name))
                .then(|| format!("the user or role {named:.256} does not exist")),
            PrincipalName::Anyone | PrincipalName::Account(_) => None,
        }
    }

    fn regions(&self) -> &[String] {
        &self.regions
    }
}
