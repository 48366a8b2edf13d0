//! Who asks for what, and which documents bear on it.

use std::borrow::Cow;

use crate::Document;

/// Who asks.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    /// The caller's account, 12 digits.
    pub account: &'a str,
    /// `arn:aws:iam::ACCOUNT:user/…`, `arn:aws:sts::ACCOUNT:assumed-role/ROLE/SESSION` or `arn:aws:iam::ACCOUNT:root`.
    pub arn: &'a str,
    /// What it is.
    pub kind: CallerKind<'a>,
    /// The service that makes the request with this caller's credentials, if any.
    pub services: Services<'a>,
}

/// The service principals, such as `s3.amazonaws.com`, that are involved in a request of a user or role.
#[derive(Debug, Clone, Copy, Default)]
pub struct Services<'a> {
    /// The caller's own names as a service. Allow and Deny statements for them apply.
    pub own: &'a [String],
    /// The names of a service that acts on the caller's behalf. Only Deny statements for them apply, so that
    /// a service never lends its permissions to its callers.
    pub via: &'a [String],
}

/// What a caller is.
#[derive(Debug, Clone, Copy)]
pub enum CallerKind<'a> {
    /// The account itself: no identity policy can bind it; a key policy must still let it in.
    Root,
    /// A user.
    User {
        /// `AIDA…`
        id: &'a str,
    },
    /// A session of a role.
    Session {
        /// The role's ARN.
        role_arn: &'a str,
        /// `AROA…`
        role_id: &'a str,
    },
    /// Someone who shows a web identity token; only trust policies know it.
    Federated {
        /// The provider as a trust policy names it: its ARN, or its host.
        provider: &'a str,
    },
    /// A service that asks in its own name.
    Service {
        /// `s3.amazonaws.com`
        name: &'a str,
    },
}

/// What the conditions ask about.
///
/// Asked by the name of the key in lower case, and only when a statement that fits otherwise needs it, so that whoever answers
/// can note what a decision rests on.
pub trait Facts {
    /// What the request says under this key.
    fn fact(&self, key: &str) -> Fact<'_>;
}

/// What a request says under a condition key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact<'a> {
    /// Nothing.
    Absent,
    /// The value of a key that has at most one.
    One(Cow<'a, str>),
    /// The values of a multivalued key, also when there is one or none.
    Many(Vec<Cow<'a, str>>),
}

/// What is asked for.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// Who asks.
    pub caller: Caller<'a>,
    /// `kms:Encrypt`
    pub action: &'a str,
    /// An ARN, or `*` for operations that have none.
    pub resource: &'a str,
    /// The account that owns the resource, 12 digits.
    pub owner: &'a str,
    /// What conditions may ask about.
    pub facts: &'a dyn Facts,
}

/// The documents that bear on a request.
#[derive(Clone, Copy)]
pub struct Policies<'a> {
    /// The key's or role's own; none where the operation knows none, as with CreateKey, ListKeys, and all of IAM.
    pub resource: Option<ResourcePolicy<'a>>,
    /// The caller's own, its groups', and those attached, in any order.
    pub identity: &'a [&'a Document],
    /// The caller's permissions boundary.
    pub boundary: Option<&'a Document>,
    /// Session policies; empty when the session has none. Together they allow what any of them allows.
    pub session: &'a [&'a Document],
    /// To whom a grant was given that fits the request; found by whoever asks for the decision.
    pub grant: Option<Grantee>,
}

/// The policy of a key or role.
#[derive(Clone, Copy)]
pub struct ResourcePolicy<'a> {
    /// What it says.
    pub document: &'a Document,
    /// The unique id that a principal's ARN stood for when the policy was put. An ARN for which there is one means the caller
    /// with that id, so that a user made again under the same name inherits nothing.
    pub ids: &'a dyn Fn(&str) -> Option<&'a str>,
}

/// To whom a grant was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grantee {
    /// The caller's account, which then decides by its own policies.
    Account,
    /// The user.
    User,
    /// The session.
    Session,
    /// The role: a session of it keeps its limits.
    Role,
    /// The service.
    Service,
}
