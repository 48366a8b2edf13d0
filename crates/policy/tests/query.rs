//! The input and output types that all evaluators under test share.

use std::borrow::Cow;
use std::collections::BTreeMap;

use kms_policy::{
    Caller, CallerKind, Document, Fact, Facts, Grantee, Kind, Layer, Policies, Reason, Request,
    ResourcePolicy, Statement,
};
use serde_json::Value;

/// A request, its condition keys and the uncompiled policies that apply to it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Query {
    /// The caller's account.
    pub(crate) account: String,
    pub(crate) arn: String,
    pub(crate) caller_type: CallerType,
    pub(crate) action: String,
    pub(crate) resource: String,
    pub(crate) owner: String,
    /// The values, by lower-case condition key.
    pub(crate) facts: BTreeMap<String, FactValue>,
    pub(crate) resource_policy: Option<ResourceDocument>,
    pub(crate) identity: Vec<Value>,
    pub(crate) boundary: Option<Value>,
    pub(crate) session: Vec<Value>,
    pub(crate) grant: Option<Grantee>,
}

/// The type of the calling principal.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum CallerType {
    Root,
    User {
        id: String,
    },
    Session {
        role_arn: String,
        role_id: String,
    },
    /// The holder of a web identity token.
    Federated {
        provider: String,
    },
    Service {
        name: String,
    },
}

/// The value of a condition key in a request.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum FactValue {
    One(String),
    Many(Vec<String>),
}

/// A key policy or trust policy.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ResourceDocument {
    pub(crate) policy: Value,
    pub(crate) kind: Kind,
    /// The unique ids that principals had when the policy was stored, by ARN.
    pub(crate) ids: BTreeMap<String, String>,
}

/// An evaluator's decision.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Verdict {
    pub(crate) allowed: bool,
    /// The cause of a denial, as AWS's error message words it.
    pub(crate) message: &'static str,
    /// The deciding statement.
    pub(crate) statement: Option<Statement>,
}

impl Verdict {
    /// Whether the request was denied by a Deny statement rather than for lack of an Allow.
    pub(crate) fn is_explicit_denial(&self) -> bool {
        !self.allowed && self.message.starts_with("explicit")
    }
}

impl Facts for Query {
    fn fact(&self, key: &str) -> Fact<'_> {
        match self.facts.get(key) {
            None => Fact::Absent,
            Some(FactValue::One(value)) => Fact::One(Cow::Borrowed(value)),
            Some(FactValue::Many(values)) => {
                Fact::Many(values.iter().map(|value| Cow::Borrowed(value.as_str())).collect())
            }
        }
    }
}

/// Evaluates a query with the engine. Returns the parse error if the engine rejects a document.
pub(crate) fn evaluate_with_engine(query: &Query) -> Result<Verdict, String> {
    let parse = |policy: &Value, kind| {
        Document::parse(&policy.to_string(), kind).map_err(|malformed| format!("{malformed} in {policy}"))
    };
    let identity = query
        .identity
        .iter()
        .map(|it| parse(it, Kind::Identity))
        .collect::<Result<Vec<_>, _>>()?;
    let session = query
        .session
        .iter()
        .map(|it| parse(it, Kind::Identity))
        .collect::<Result<Vec<_>, _>>()?;
    let boundary = query
        .boundary
        .as_ref()
        .map(|it| parse(it, Kind::Identity))
        .transpose()?;
    let resource_policy = query
        .resource_policy
        .as_ref()
        .map(|it| parse(&it.policy, it.kind))
        .transpose()?;
    let ids = |arn: &str| {
        query
            .resource_policy
            .as_ref()
            .and_then(|it| it.ids.get(arn))
            .map(String::as_str)
    };

    let request = Request {
        caller: Caller {
            services: kms_policy::Services::default(),
            account: &query.account,
            arn: &query.arn,
            kind: match &query.caller_type {
                CallerType::Root => CallerKind::Root,
                CallerType::User { id } => CallerKind::User { id },
                CallerType::Session { role_arn, role_id } => CallerKind::Session { role_arn, role_id },
                CallerType::Federated { provider } => CallerKind::Federated { provider },
                CallerType::Service { name } => CallerKind::Service { name },
            },
        },
        action: &query.action,
        resource: &query.resource,
        owner: &query.owner,
        facts: query,
    };
    let decision = kms_policy::decide(
        &request,
        &Policies {
            resource: resource_policy
                .as_ref()
                .map(|document| ResourcePolicy { document, ids: &ids }),
            identity: &identity.iter().collect::<Vec<_>>(),
            boundary: boundary.as_ref(),
            session: &session.iter().collect::<Vec<_>>(),
            grant: query.grant,
        },
    );
    // The quick principal lookup must include every cross-account caller that the resource policy allows.
    if decision.allowed && query.account != query.owner && query.grant.is_none() {
        assert!(
            resource_policy
                .as_ref()
                .is_some_and(|document| document.may_admit(&request.caller))
        );
    }
    let (message, statement) = match decision.reason {
        Reason::Allowed(statement) => ("", Some(statement)),
        Reason::AllowedByGrant | Reason::AllowedAsRoot => ("", None),
        Reason::Denied(statement) => (explicit(statement.layer), Some(statement)),
        Reason::NotAllowed(layer) => (implicit(layer), None),
        Reason::TooCostly(_) => ("too costly", None),
    };
    Ok(Verdict {
        allowed: decision.allowed,
        message,
        statement,
    })
}

/// The wording of AWS's error message for an explicit deny.
pub(crate) const fn explicit(layer: Layer) -> &'static str {
    match layer {
        Layer::Resource => "explicit deny in a resource-based policy",
        Layer::Identity => "explicit deny in an identity-based policy",
        Layer::Boundary => "explicit deny in a permissions boundary",
        Layer::Session => "explicit deny in a session policy",
    }
}

/// The wording of AWS's error message for an implicit deny.
pub(crate) const fn implicit(layer: Layer) -> &'static str {
    match layer {
        Layer::Resource => "no resource-based policy allows",
        Layer::Identity => "no identity-based policy allows",
        Layer::Boundary => "no permissions boundary allows",
        Layer::Session => "no session policy allows",
    }
}
