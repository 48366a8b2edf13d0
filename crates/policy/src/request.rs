//! The inputs to policy evaluation: the request and the policies that apply to it.

use std::borrow::Cow;

use crate::{Assumptions, Document};

/// The principal that makes a request.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    /// The caller's account, 12 digits.
    pub account: &'a str,
    /// The caller's ARN: `arn:aws:iam::ACCOUNT:user/…`, `arn:aws:sts::ACCOUNT:assumed-role/ROLE/SESSION` or
    /// `arn:aws:iam::ACCOUNT:root`.
    pub arn: &'a str,
    /// The type of principal.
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

/// The type of a calling principal.
#[derive(Debug, Clone, Copy)]
pub enum CallerKind<'a> {
    /// The account root. Identity policies do not apply to it, but a key policy must still allow it.
    Root,
    /// An IAM user.
    User {
        /// The user's unique id (`AIDA…`).
        id: &'a str,
    },
    /// An assumed-role session.
    Session {
        /// The role's ARN.
        role_arn: &'a str,
        /// The role's unique id (`AROA…`).
        role_id: &'a str,
    },
    /// The holder of a web identity token. Only trust policies can name it.
    Federated {
        /// The provider's ARN or host name, as a trust policy writes it.
        provider: &'a str,
    },
    /// A service that calls in its own name.
    Service {
        /// The service principal, such as `s3.amazonaws.com`.
        name: &'a str,
    },
}

/// Supplies the values of a request's condition keys.
///
/// The evaluator looks up a key only when a statement that otherwise matches needs it. An implementation can
/// therefore record which data the decision depends on.
pub trait Facts {
    /// Returns the request's value for a condition key, which is given in lower case.
    fn fact(&self, key: &str) -> Fact<'_>;

    /// The assumptions of a hypothetical request.
    fn assumptions(&self) -> Option<&dyn Assumptions> {
        None
    }
}

/// The value of a condition key in a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact<'a> {
    /// The request does not have the key.
    Absent,
    /// The value of a single-valued key.
    One(Cow<'a, str>),
    /// The values of a multivalued key, even if there is only one or none.
    Many(Vec<Cow<'a, str>>),
}

/// A request to authorize.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The principal that makes the request.
    pub caller: Caller<'a>,
    /// The action, such as `kms:Encrypt`.
    pub action: &'a str,
    /// The resource's ARN, or `*` for operations without a resource.
    pub resource: &'a str,
    /// The account that owns the resource, 12 digits.
    pub owner: &'a str,
    /// The values of the request's condition keys.
    pub facts: &'a dyn Facts,
}

/// The policies that apply to a request.
#[derive(Clone, Copy)]
pub struct Policies<'a> {
    /// The key policy or trust policy. `None` for operations without one, such as CreateKey, ListKeys and all
    /// IAM operations.
    pub resource: Option<ResourcePolicy<'a>>,
    /// The inline and attached policies of the caller and its groups, in any order.
    pub identity: &'a [&'a Document],
    /// The caller's permissions boundary.
    pub boundary: Option<&'a Document>,
    /// The session policies, or empty if there are none. Together they allow whatever any one of them allows.
    pub session: &'a [&'a Document],
    /// The grantee of a grant that matches the request. The caller of `decide` must find that grant.
    pub grant: Option<Grantee>,
}

/// A key policy or a role's trust policy.
#[derive(Clone, Copy)]
pub struct ResourcePolicy<'a> {
    /// The policy document.
    pub document: &'a Document,
    /// Maps a principal's ARN to the unique id that it had when the policy was stored. Such an ARN matches
    /// only the caller with that id, so that a user recreated under the same name inherits no permissions.
    pub ids: &'a dyn Fn(&str) -> Option<&'a str>,
}

/// How a grant's grantee relates to the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grantee {
    /// The caller's account, which delegates the decision to the account's identity policies.
    Account,
    /// The calling user.
    User,
    /// The calling session.
    Session,
    /// The calling session's role. The permissions boundary and session policies still apply.
    Role,
    /// The calling service.
    Service,
}
