//! The result of evaluating a request.

use kms_domain::vocabulary::IamId;

/// Whether a request is allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The request is allowed.
    Allow,
    /// The request is denied.
    Deny,
}

/// The reason for a verdict, for the audit trail and for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// Allowed: the caller is an administrator of the account that owns the resource.
    AdministersAccount,
    /// Decided by policies and grants. The value identifies the deciding statement or policy type.
    Policies(kms_policy::Reason),
    /// Denied: a policy that applies to the caller or the resource is missing or cannot be parsed.
    PolicyMissing,
    /// Denied: a setting is disputed since a failover, and the returning region's value denies the request.
    Disputed,
    /// Denied: this region stands in for another, whose own copy of the multi-Region key does not allow the request.
    AddressedRegion,
    /// Denied: the resource belongs to another account, which does not grant the caller access.
    OtherAccount,
    /// Denied: the caller's credentials are no longer valid. The access key is unknown or inactive, its user
    /// was renamed during the call, the session has expired, or the user or role was deleted.
    AccessKeyEnded,
    /// Denied: a user's temporary credentials cannot call IAM.
    UserSessionCallsIam,
    /// Denied: a service that acts on a caller's behalf may only use and describe keys.
    NotAllowedForService,
    /// Denied: a guest session may only use and describe keys whose material its issuer holds.
    NotAllowedForGuest,
    /// Denied: the caller is on this region's deny list.
    Blocked,
    /// Denied: the caller's account is disabled or deleted.
    AccountNotActive,
    /// Allowed: an operator is administering the region.
    OperatesRegion,
    /// Denied: operators have no permissions on the resources of accounts.
    Operator,
    /// Denied: only operators may administer the region.
    NotAnOperator,
    /// Allowed: every caller may query its own identity.
    OwnIdentity,
    /// Allowed: the request is a retry that changes nothing.
    Retry,
    /// Denied: the request lists no resource. No operation builds such a request.
    NoResource,
}

impl Reason {
    /// Whether this reason allows the request.
    pub const fn allows(self) -> bool {
        use kms_policy::Reason::{Allowed, AllowedAsRoot, AllowedByGrant};
        matches!(
            self,
            Self::AdministersAccount
                | Self::OperatesRegion
                | Self::OwnIdentity
                | Self::Retry
                | Self::Policies(Allowed(_) | AllowedAsRoot | AllowedByGrant)
        )
    }
}

/// A verdict with its reasons.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Whether the request is allowed.
    pub verdict: Verdict,
    /// One reason for each resource of the request, in the same order.
    pub reasons: Vec<Reason>,
    /// The IAM resources that were read for their policies, each with its revision, or `None` if it is
    /// absent. [`Ruling::guard`](crate::Ruling::guard) adds the rows of the caller and the resources.
    pub iam_rows: Vec<(IamId, Option<u64>)>,
}
