//! A second evaluator of policies: written from AWS's documentation alone, without a look at the engine, and interpreting the
//! documents as they are written. It is slow, and trusts every document to be well formed.
//!
//! Sources: IAM User Guide, "Policy evaluation logic" and its parts, "Condition operators", "Conditions with multiple context keys
//! or values", "Variables and tags", "Principal", "NotPrincipal", "Resource"; KMS Developer Guide, "Default key policy", "Allowing
//! users in other accounts to use a KMS key", "Grants".

mod conditions;
mod patterns;

use kms_policy::{Grantee, Kind, Layer, Statement};
use serde_json::Value;

use crate::question::{Answer, Guarded, Question, Who, explicit, implicit};
use patterns::{matches_action, matches_resource};

/// Operations that work on keys of other accounts, besides the cryptographic ones.
const ACROSS_ACCOUNTS: &str = "DescribeKey GetPublicKey GetKeyRotationStatus CreateGrant ListGrants RetireGrant RevokeGrant
    Encrypt Decrypt ReEncryptFrom ReEncryptTo GenerateDataKey GenerateDataKeyWithoutPlaintext GenerateDataKeyPair
    GenerateDataKeyPairWithoutPlaintext Sign Verify GenerateMac VerifyMac DeriveSharedSecret";

/// How a resource's policy names a caller; the further down, the less limits the permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Named {
    /// By its account, which then decides by its own policies.
    ByAccount,
    ByRole,
    /// The user, the session, or everybody.
    Itself,
}

pub(crate) fn decide(question: &Question) -> Answer {
    let denied = |message| Answer {
        allowed: false,
        message,
        statement: None,
    };
    for (layer, documents) in layers(question) {
        if documents
            .iter()
            .any(|document| some(question, "Deny", layer, document))
        {
            return denied(explicit(layer));
        }
    }
    match missing_allow(question) {
        Some(layer) => denied(implicit(layer)),
        None => Answer {
            allowed: true,
            message: "",
            statement: None,
        },
    }
}

/// Where an Allow is missing, if one is.
fn missing_allow(question: &Question) -> Option<Layer> {
    let limits = limits(question);
    let by_identity = question
        .identity
        .iter()
        .any(|it| some(question, "Allow", Layer::Identity, it));
    let own_account = if by_identity || question.who == Who::Root {
        limits
    } else {
        Some(Layer::Identity)
    };

    let same_account = question.account == question.owner;
    let Some(guarded) = &question.guarded else {
        return if same_account {
            own_account
        } else {
            Some(Layer::Resource)
        };
    };
    if !same_account && guarded.kind == Kind::Key && !works_across_accounts(&question.action) {
        return Some(Layer::Resource);
    }
    // Whoever a grant lets retire it needs no permission besides.
    let retires_by_grant = question.action == "kms:RetireGrant" && question.grant.is_some();
    match given_by_the_owner(question) {
        None => Some(Layer::Resource),
        Some(Named::ByAccount) => own_account,
        Some(_) if !same_account && !retires_by_grant => own_account,
        Some(Named::ByRole) => limits,
        Some(Named::Itself) => None,
    }
}

/// What of boundary and session policy leaves the request unsaid.
fn limits(question: &Question) -> Option<Layer> {
    let allows = |layer, document| some(question, "Allow", layer, document);
    if question
        .boundary
        .as_ref()
        .is_some_and(|it| !allows(Layer::Boundary, it))
    {
        Some(Layer::Boundary)
    } else if !question.session.is_empty() && !question.session.iter().any(|it| allows(Layer::Session, it)) {
        Some(Layer::Session)
    } else {
        None
    }
}

/// Whether some statement with this effect applies.
fn some(question: &Question, effect: &str, layer: Layer, document: &Value) -> bool {
    statements(document).any(|it| it["Effect"] == effect && applies(question, layer, document, it))
}

/// Whether the statement that an evaluator names is there, does what it says, and fits the request.
pub(crate) fn confirms(question: &Question, named: Statement, effect: &str) -> bool {
    let layers = layers(question);
    let (_, documents) = layers.iter().find(|(layer, _)| *layer == named.layer).unwrap();
    let document = documents[named.document];
    let statement = statements(document).nth(named.statement).unwrap();
    statement["Effect"] == effect && applies(question, named.layer, document, statement)
}

fn layers(question: &Question) -> [(Layer, Vec<&Value>); 4] {
    [
        (
            Layer::Resource,
            question.guarded.iter().map(|it| &it.policy).collect(),
        ),
        (Layer::Identity, question.identity.iter().collect()),
        (Layer::Boundary, question.boundary.iter().collect()),
        (Layer::Session, question.session.iter().collect()),
    ]
}

/// The best that the resource's policy and a grant give to the caller.
fn given_by_the_owner(question: &Question) -> Option<Named> {
    let policy = &question.guarded.as_ref()?.policy;
    let by_policy = if question.action == "kms:RetireGrant" {
        // No key policy can allow it. It belongs to the account that owns the key, and to those whom the grant names.
        (question.account == question.owner).then_some(Named::ByAccount)
    } else {
        statements(policy)
            .filter(|it| it["Effect"] == "Allow" && applies(question, Layer::Resource, policy, it))
            .filter_map(|it| names_caller(question, &it["Principal"]))
            .max()
    };
    let by_grant = question.grant.map(|grantee| match grantee {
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

/// Where the grammar wants a list, a single value may stand without brackets.
fn one_or_many(value: &Value) -> impl Iterator<Item = &Value> {
    match value {
        Value::Array(values) => values.iter(),
        Value::Null => [].iter(),
        single => std::slice::from_ref(single).iter(),
    }
}

fn applies(question: &Question, layer: Layer, document: &Value, statement: &Value) -> bool {
    let with_variables = document["Version"] == "2012-10-17";
    let action = |pattern: &Value| matches_action(pattern.as_str().unwrap(), &question.action);
    let resource = |pattern: &Value| {
        matches_resource(
            pattern.as_str().unwrap(),
            &question.resource,
            with_variables.then_some(&question.facts),
        )
    };
    let is_trust = layer == Layer::Resource && question.guarded.as_ref().unwrap().kind == Kind::Trust;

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
            Some(others) => !spares_caller(question, others),
            None => names_caller(question, &statement["Principal"]).is_some(),
        };
    about_action
        && about_resource
        && about_caller
        && conditions::hold(statement, &question.facts, with_variables)
}

fn names_caller(question: &Question, principal: &Value) -> Option<Named> {
    if principal == "*" {
        return Some(Named::Itself);
    }
    let names = |kind: &str, name: &str| {
        one_or_many(&principal[kind])
            .any(|it| it == name)
            .then_some(Named::Itself)
    };
    match &question.who {
        Who::Service { name } => names("Service", name),
        Who::Federated { provider } => names("Federated", provider),
        _ => one_or_many(&principal["AWS"])
            .filter_map(|it| is_caller(question, it.as_str().unwrap()))
            .max(),
    }
}

fn is_caller(question: &Question, principal: &str) -> Option<Named> {
    let account_arn = format!("arn:aws:iam::{}:root", question.account);
    if principal == "*" {
        return Some(Named::Itself);
    }
    if principal == question.account || principal == account_arn {
        return Some(Named::ByAccount);
    }
    // A user or role that was made again has another id than the one that the policy was written for.
    let is = |arn: &str, id: &str| {
        let Guarded { ids, .. } = question.guarded.as_ref().unwrap();
        principal == arn && ids.get(principal).is_none_or(|written_for| written_for == id)
    };
    match &question.who {
        Who::User { id } if is(&question.arn, id) => Some(Named::Itself),
        Who::Session { .. } if principal == question.arn => Some(Named::Itself),
        Who::Session { role_arn, role_id } if is(role_arn, role_id) => Some(Named::ByRole),
        _ => None,
    }
}

/// A user is spared if it is named together with its account; a session, if its role is named as well; nobody who has a
/// permissions boundary.
fn spares_caller(question: &Question, others: &Value) -> bool {
    let named: Vec<_> = one_or_many(&others["AWS"])
        .filter_map(|it| is_caller(question, it.as_str().unwrap()))
        .collect();
    question.boundary.is_none()
        && named.contains(&Named::ByAccount)
        && match question.who {
            Who::Root => true,
            Who::Service { .. } | Who::Federated { .. } => false,
            Who::User { .. } => named.contains(&Named::Itself),
            Who::Session { .. } => named.contains(&Named::Itself) && named.contains(&Named::ByRole),
        }
}
