//! Crate-level tests and shared test helpers.

mod arns;
mod check;
mod cost;
mod grammar;
mod known_defects;
mod order;
mod principals;
mod services;

use std::borrow::Cow;
use std::sync::Mutex;

use crate::{
    Caller, CallerKind, Decision, Document, Fact, Facts, Grantee, Kind, Policies, Request, ResourcePolicy,
    Services, decide,
};

/// A request without any condition keys.
pub(crate) static NO_FACTS: TestFacts = TestFacts {
    facts: Vec::new(),
    requested_keys: Mutex::new(Vec::new()),
};

/// The condition keys of a test request.
pub(crate) struct TestFacts {
    /// The values, by lower-case condition key.
    facts: Vec<(&'static str, Fact<'static>)>,
    /// The keys that the evaluator looked up, in order.
    requested_keys: Mutex<Vec<String>>,
}

impl TestFacts {
    /// Creates single-valued keys.
    pub(crate) fn new(values: &[(&'static str, &'static str)]) -> Self {
        let one = |value: &&'static str| Fact::One(Cow::Borrowed(*value));
        Self {
            facts: values.iter().map(|(key, value)| (*key, one(value))).collect(),
            requested_keys: Mutex::default(),
        }
    }

    /// Adds a multivalued key.
    pub(crate) fn and_many(mut self, key: &'static str, values: &[&'static str]) -> Self {
        let values = values.iter().map(|value| Cow::Borrowed(*value));
        self.facts.push((key, Fact::Many(values.collect())));
        self
    }

    fn requested_keys(&self) -> Vec<String> {
        self.requested_keys.lock().unwrap().clone()
    }
}

impl Facts for TestFacts {
    fn fact(&self, key: &str) -> Fact<'_> {
        self.requested_keys.lock().unwrap().push(key.to_owned());
        let found = self.facts.iter().find(|(known, _)| *known == key);
        found.map_or(Fact::Absent, |(_, fact)| fact.clone())
    }
}

/// The account of all test callers.
const ACCOUNT: &str = "111122223333";

/// Another account.
const OTHER: &str = "444455556666";

fn user() -> Caller<'static> {
    Caller {
        services: Services::default(),
        account: ACCOUNT,
        arn: "arn:aws:iam::111122223333:user/alice",
        kind: CallerKind::User { id: "AIDAALICE" },
    }
}

fn role_session() -> Caller<'static> {
    Caller {
        services: Services::default(),
        account: ACCOUNT,
        arn: "arn:aws:sts::111122223333:assumed-role/clerks/monday",
        kind: CallerKind::Session {
            role_arn: "arn:aws:iam::111122223333:role/clerks",
            role_id: "AROACLERKS",
        },
    }
}

fn root() -> Caller<'static> {
    Caller {
        services: Services::default(),
        account: ACCOUNT,
        arn: "arn:aws:iam::111122223333:root",
        kind: CallerKind::Root,
    }
}

/// A caller with a token from this provider.
fn provider(provider: &'static str) -> Caller<'static> {
    Caller {
        services: Services::default(),
        account: "",
        arn: "",
        kind: CallerKind::Federated { provider },
    }
}

/// Builds a request and its policies. The default request is `kms:Encrypt` on a key.
struct Scenario {
    caller: Caller<'static>,
    action: &'static str,
    resource: &'static str,
    owner: &'static str,
    known: TestFacts,
    ids: Vec<(&'static str, &'static str)>,
    resource_kind: Kind,
    /// The statements of the key policy or trust policy. Empty means that there is no such policy.
    resource_statements: Vec<String>,
    identity: Vec<Document>,
    boundary: Option<Document>,
    session: Vec<Document>,
    grant: Option<Grantee>,
}

impl Scenario {
    fn from(caller: Caller<'static>) -> Self {
        Self {
            caller,
            action: "kms:Encrypt",
            resource: "arn:aws:kms:eu-central-1:111122223333:key/1",
            owner: ACCOUNT,
            known: TestFacts::new(&[]),
            ids: Vec::new(),
            resource_kind: Kind::Key,
            resource_statements: Vec::new(),
            identity: Vec::new(),
            boundary: None,
            session: Vec::new(),
            grant: None,
        }
    }

    fn action(self, action: &'static str) -> Self {
        Self { action, ..self }
    }

    fn resource(self, resource: &'static str) -> Self {
        Self { resource, ..self }
    }

    fn owned_by(self, owner: &'static str) -> Self {
        Self { owner, ..self }
    }

    fn fact(mut self, key: &'static str, value: &'static str) -> Self {
        self.known.facts.push((key, Fact::One(Cow::Borrowed(value))));
        self
    }

    /// Sets the unique id that `arn` had when the policy was stored.
    fn ids(mut self, arn: &'static str, id: &'static str) -> Self {
        self.ids.push((arn, id));
        self
    }

    /// Adds a statement to the key's policy.
    fn key(mut self, statement: &str) -> Self {
        self.resource_statements.push(statement.to_owned());
        self
    }

    /// Adds a statement to the role's trust policy.
    fn trust(self, statement: &str) -> Self {
        let resource_kind = Kind::Trust;
        Self {
            resource_kind,
            ..self
        }
        .key(statement)
    }

    fn identity(mut self, statement: &str) -> Self {
        self.identity
            .push(document(&[statement.to_owned()], Kind::Identity));
        self
    }

    fn boundary(mut self, statement: &str) -> Self {
        self.boundary = Some(document(&[statement.to_owned()], Kind::Identity));
        self
    }

    fn session(mut self, statement: &str) -> Self {
        self.session
            .push(document(&[statement.to_owned()], Kind::Identity));
        self
    }

    fn grant(self, grantee: Grantee) -> Self {
        let grant = Some(grantee);
        Self { grant, ..self }
    }

    fn decide(&self) -> Decision {
        let own = (!self.resource_statements.is_empty())
            .then(|| document(&self.resource_statements, self.resource_kind));
        let ids = |arn: &str| {
            self.ids
                .iter()
                .find(|(known, _)| *known == arn)
                .map(|(_, id)| *id)
        };
        let request = Request {
            caller: self.caller,
            action: self.action,
            resource: self.resource,
            owner: self.owner,
            facts: &self.known,
        };
        let policies = Policies {
            resource: own
                .as_ref()
                .map(|document| ResourcePolicy { document, ids: &ids }),
            identity: &self.identity.iter().collect::<Vec<_>>(),
            boundary: self.boundary.as_ref(),
            session: &self.session.iter().collect::<Vec<_>>(),
            grant: self.grant,
        };
        decide(&request, &policies)
    }
}

/// A document with these statements.
fn document(statements: &[String], kind: Kind) -> Document {
    let text = format!(
        r#"{{"Version":"2012-10-17","Statement":[{{{}}}]}}"#,
        statements.join("},{")
    );
    Document::parse(&text, kind).unwrap_or_else(|malformed| panic!("{malformed}: {text}"))
}
