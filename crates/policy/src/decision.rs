//! The result of policy evaluation.

/// Whether a request is allowed, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decision {
    /// Whether the request is allowed.
    pub allowed: bool,
    /// The reason for the decision.
    pub reason: Reason,
}

impl Decision {
    pub(crate) const fn because(reason: Reason) -> Self {
        let allowed = matches!(
            reason,
            Reason::Allowed(_) | Reason::AllowedByGrant | Reason::AllowedAsRoot
        );
        Self { allowed, reason }
    }
}

/// Why a request is allowed or denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// This statement allows the request. If the resource policy delegates to the caller's account, it is the
    /// identity policy's statement.
    Allowed(Statement),
    /// A grant allows the request.
    AllowedByGrant,
    /// The caller is the account root, and no resource policy had to allow the request.
    AllowedAsRoot,
    /// This statement explicitly denies the request.
    Denied(Statement),
    /// Implicit deny. The layer is the policy type that AWS's error message would name as lacking an Allow.
    NotAllowed(Layer),
    /// The request is denied because evaluation exceeded its step budget while in this layer.
    TooCostly(Layer),
}

/// The location of a statement among the policies of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Statement {
    /// The type of the policy that contains the statement.
    pub layer: Layer,
    /// The policy's index in its slice of `Policies`; 0 for layers that have a single policy.
    pub document: usize,
    /// The statement's index in the policy, from 0.
    pub statement: usize,
}

/// The role that a policy plays in evaluating a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layer {
    /// The key policy or trust policy of the requested resource.
    Resource,
    /// An inline or attached policy of the caller or of its groups.
    Identity,
    /// The caller's permissions boundary.
    Boundary,
    /// A session policy, passed when the role was assumed.
    Session,
}
