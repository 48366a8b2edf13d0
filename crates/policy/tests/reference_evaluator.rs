//! A reference policy evaluator, written from AWS's documentation independently of the engine. It interprets
//! the JSON directly, is slow, and assumes that every document is valid.
//!
//! Sources in the IAM User Guide: "Policy evaluation logic" and its subpages, "Condition operators",
//! "Conditions with multiple context keys or values", "Variables and tags", "Principal", "NotPrincipal" and
//! "Resource". In the KMS Developer Guide: "Default key policy", "Allowing users in other accounts to use a
//! KMS key" and "Grants".

mod conditions;
mod patterns;

use kms_policy::{Grantee, Kind, Layer, Statement};
use serde_json::Value;

use crate::query::{CallerType, Query, ResourceDocument, Verdict, explicit, implicit};
use patterns::{matches_action, matches_resource};

/// The operations that work on keys of other accounts.
const ACROSS_ACCOUNTS: &str = "DescribeKey GetPublicKey GetKeyRotationStatus CreateGrant ListGrants RetireGrant RevokeGrant
    Encrypt Decrypt ReEncryptFrom ReEncryptTo GenerateDataKey GenerateDataKeyWithoutPlaintext GenerateDataKeyPair
    GenerateDataKeyPairWithoutPlaintext Sign Verify GenerateMac VerifyMac DeriveSharedSecret Encapsulate Decapsulate";

/// How a resource policy names a caller. Later variants need fewer additional permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Named {
    /// By its account, which delegates the decision to the account's identity policies.
    ByAccount,
    ByRole,
    /// As the user, the session or `*`.
    Itself,
}

pub(crate) fn decide(query: &Query) -> Verdict {
    let denied = |message| Verdict {
        allowed: false,
        message,
        statement: None,
    };
    for (layer, documents) in layers(query) {
        if documents
            .iter()
            .any(|document| some(query, "Deny", layer, document))
        {
            return denied(explicit(layer));
        }
    }
    match missing_allow(query) {
        Some(layer) => denied(implicit(layer)),
        None => Verdict {
            allowed: true,
            message: "",
            statement: None,
        },
    }
}

/// Returns the layer that lacks a required Allow, if any.
fn missing_allow(query: &Query) -> Option<Layer> {
    let limits = limits(query);
    let by_identity = query
        .identity
        .iter()
        .any(|it| some(query, "Allow", Layer::Identity, it));
    let own_account = if by_identity || query.caller_type == CallerType::Root {
        limits
    } else {
        Some(Layer::Identity)
    };

    let same_account = query.account == query.owner;
    let Some(resource_policy) = &query.resource_policy else {
        return if same_account {
            own_account
        } else {
            Some(Layer::Resource)
        };
    };
    if !same_account && resource_policy.kind == Kind::Key && !works_across_accounts(&query.action) {
        return Some(Layer::Resource);
    }
    // A principal that a grant allows to retire it needs no other permission.
    let retires_by_grant = query.action == "kms:RetireGrant" && query.grant.is_some();
    match resource_access(query) {
        None => Some(Layer::Resource),
        Some(Named::ByAccount) => own_account,
        Some(_) if !same_account && !retires_by_grant => own_account,
        Some(Named::ByRole) => limits,
        Some(Named::Itself) => None,
    }
}

/// Returns the boundary or session layer if that layer does not allow the request.
fn limits(query: &Query) -> Option<Layer> {
    let allows = |layer, document| some(query, "Allow", layer, document);
    if query
        .boundary
        .as_ref()
        .is_some_and(|it| !allows(Layer::Boundary, it))
    {
        Some(Layer::Boundary)
    } else if !query.session.is_empty() && !query.session.iter().any(|it| allows(Layer::Session, it)) {
        Some(Layer::Session)
    } else {
        None
    }
}

/// Whether some statement with this effect applies.
fn some(query: &Query, effect: &str, layer: Layer, document: &Value) -> bool {
    statements(document).any(|it| it["Effect"] == effect && applies(query, layer, document, it))
}

/// Whether the cited statement has this effect and applies to the request.
pub(crate) fn confirms(query: &Query, named: Statement, effect: &str) -> bool {
    let layers = layers(query);
    let (_, documents) = layers.iter().find(|(layer, _)| *layer == named.layer).unwrap();
    let document = documents[named.document];
    let statement = statements(document).nth(named.statement).unwrap();
    statement["Effect"] == effect && applies(query, named.layer, document, statement)
}

fn layers(query: &Query) -> [(Layer, Vec<&Value>); 4] {
    [
        (
            Layer::Resource,
            query.resource_policy.iter().map(|it| &it.policy).collect(),
        ),
        (Layer::Identity, query.identity.iter().collect()),
        (Layer::Boundary, query.boundary.iter().collect()),
        (Layer::Session, query.session.iter().collect()),
    ]
}

/// The broadest access that the resource policy or a grant gives the caller.
fn resource_access(query: &Query) -> Option<Named> {
    let policy = &query.resource_policy.as_ref()?.policy;
    let by_policy = if query.action == "kms:RetireGrant" {
        // A key policy cannot allow RetireGrant. Only the key's account and the grant's principals have it.
        (query.account == query.owner).then_some(Named::ByAccount)
    } else {
        statements(policy)
            .filter(|it| it["Effect"] == "Allow" && applies(query, Layer::Resource, policy, it))
            .filter_map(|it| names_caller(query, &it["Principal"]))
            .max()
    };
    let by_grant = query.grant.map(|grantee| match grantee {
        Grantee::Account => Named::ByAccount,
        Grantee::Role => Named::ByRole,
        Grantee::User | Grantee::Session | Grantee::Service => Named::Itself,
    });
    by_policy.max(by_grant)
}

fn works_across_accounts(action: &str) -> bool {
    ACROSS_ACCOUNTS
        .split_whitespace()
        .any(|name| action == format!("kms:{name}"))
}

fn statements(document: &Value) -> impl Iterator<Item = &Value> {
    one_or_many(&document["Statement"])
}

/// Iterates over a list, or over a single value written without brackets.
fn one_or_many(value: &Value) -> impl Iterator<Item = &Value> {
    match value {
        Value::Array(values) => values.iter(),
        Value::Null => [].iter(),
        single => std::slice::from_ref(single).iter(),
    }
}

fn applies(query: &Query, layer: Layer, document: &Value, statement: &Value) -> bool {
    let with_variables = document["Version"] == "2012-10-17";
    let action = |pattern: &Value| matches_action(pattern.as_str().unwrap(), &query.action);
    let resource = |pattern: &Value| {
        matches_resource(
            pattern.as_str().unwrap(),
            &query.resource,
            with_variables.then_some(&query.facts),
        )
    };
    let is_trust = layer == Layer::Resource && query.resource_policy.as_ref().unwrap().kind == Kind::Trust;

    let about_action = match statement.get("NotAction") {
        Some(others) => !one_or_many(others).any(action),
        None => one_or_many(&statement["Action"]).any(action),
    };
    let about_resource = match statement.get("NotResource") {
        Some(others) => !one_or_many(others).any(resource),
        None => is_trust || one_or_many(&statement["Resource"]).any(resource),
    };
    let about_caller = layer != Layer::Resource
        || match statement.get("NotPrincipal") {
            Some(others) => !exempts_caller(query, others),
            None => names_caller(query, &statement["Principal"]).is_some(),
        };
    about_action
        && about_resource
        && about_caller
        && conditions::hold(statement, &query.facts, with_variables)
}

fn names_caller(query: &Query, principal: &Value) -> Option<Named> {
    if principal == "*" {
        return Some(Named::Itself);
    }
    let names = |kind: &str, name: &str| {
        one_or_many(&principal[kind])
            .any(|it| it == name)
            .then_some(Named::Itself)
    };
    match &query.caller_type {
        CallerType::Service { name } => names("Service", name),
        CallerType::Federated { provider } => names("Federated", provider),
        _ => one_or_many(&principal["AWS"])
            .filter_map(|it| is_caller(query, it.as_str().unwrap()))
            .max(),
    }
}

fn is_caller(query: &Query, principal: &str) -> Option<Named> {
    let account_arn = format!("arn:aws:iam::{}:root", query.account);
    if principal == "*" {
        return Some(Named::Itself);
    }
    if principal == query.account || principal == account_arn {
        return Some(Named::ByAccount);
    }
    // A recreated user or role has a different unique id from the one that the policy was stored with.
    let is = |arn: &str, id: &str| {
        let ResourceDocument { ids, .. } = query.resource_policy.as_ref().unwrap();
        principal == arn && ids.get(principal).is_none_or(|written_for| written_for == id)
    };
    match &query.caller_type {
        CallerType::User { id } if is(&query.arn, id) => Some(Named::Itself),
        CallerType::Session { .. } if principal == query.arn => Some(Named::Itself),
        CallerType::Session { role_arn, role_id } if is(role_arn, role_id) => Some(Named::ByRole),
        _ => None,
    }
}

/// Whether a NotPrincipal exempts the caller. It must list a user with its account, and a session with its
/// role and account. A caller with a permissions boundary is never exempt.
fn exempts_caller(query: &Query, others: &Value) -> bool {
    let named: Vec<_> = one_or_many(&others["AWS"])
        .filter_map(|it| is_caller(query, it.as_str().unwrap()))
        .collect();
    query.boundary.is_none()
        && named.contains(&Named::ByAccount)
        && match query.caller_type {
            CallerType::Root => true,
            CallerType::Service { .. } | CallerType::Federated { .. } => false,
            CallerType::User { .. } => named.contains(&Named::Itself),
            CallerType::Session { .. } => named.contains(&Named::Itself) && named.contains(&Named::ByRole),
        }
}
