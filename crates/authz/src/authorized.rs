//! Authorizes a request and returns a proof that it was allowed.

use crate::{Action, Caller, Decision, Reason, Request, Resource, Verdict, evaluate};
use kms_domain::vocabulary::RegionName;
use kms_domain::{Guard, KmsError, State};
use kms_policy::Layer;
use std::fmt;
use std::sync::Arc;

/// A request and its authorization decision, kept for the audit trail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ruling {
    /// The authenticated caller.
    pub caller: Caller,
    /// The requested action.
    pub action: Action,
    /// The resources that the action applies to.
    pub resources: Vec<Resource>,
    /// The verdict and its reasons.
    pub decision: Decision,
}

impl Ruling {
    /// Returns the first resource that was denied, and the reason.
    pub fn denial(&self) -> Option<(&Resource, &Reason)> {
        let mut outcomes = self.resources.iter().zip(&self.decision.reasons);
        outcomes.find(|(_, reason)| !reason.allows())
    }

    /// Lists the rows that the decision depended on, including absent ones. `state` must be the one that the
    /// request was evaluated on. The list is built on demand, because only changes need it.
    pub fn guard(&self, state: &State) -> Guard {
        let mut guard = Guard::default();
        self.caller.add_to(state, &mut guard);
        for resource in &self.resources {
            resource.add_to(state, &mut guard);
        }
        guard.iam.extend(&self.decision.iam_rows);
        guard
    }
}

/// Proof that a request was allowed, together with the state that it was evaluated on.
///
/// Only [`authorize`] can create this value. Code that uses key material or changes the state requires one,
/// so a missing authorization check is a compile error.
///
/// ```
/// # fn main() {}
/// fn use_it(allowed: &kms_authz::Authorized) {
///     let kms_authz::Ruling { .. } = &**allowed.ruling();
/// }
/// ```
///
/// Other crates cannot construct it, even from the parts of an existing proof:
///
/// ```compile_fail,E0451
/// # fn main() {}
/// # use std::sync::Arc;
/// fn forge(allowed: &kms_authz::Authorized, state: Arc<kms_domain::State>) -> kms_authz::Authorized {
///     let ruling = std::sync::Arc::clone(allowed.ruling());
///     kms_authz::Authorized { ruling, state }
/// }
/// ```
#[derive(Clone)]
pub struct Authorized {
    ruling: Arc<Ruling>,
    state: Arc<State>,
}

/// The error for a denied request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "User: {} is not authorized to perform: {} on {}", .ruling.caller.principal(), .ruling.action, .detail
)]
pub struct Denied {
    ruling: Arc<Ruling>,
    /// The end of the message, in AWS's wording because tools parse it. For callers in the resource's
    /// account, it names the type of policy that caused the denial.
    detail: String,
}

impl Denied {
    /// The full decision, for the audit trail. It must not be shown to the caller.
    pub fn ruling(&self) -> &Arc<Ruling> {
        &self.ruling
    }
}

impl From<Denied> for KmsError {
    /// Converts a denial to the caller's error, which is the same whether or not the resource exists. A
    /// caller whose credentials are no longer valid gets an authentication error, which reveals nothing about
    /// its permissions.
    fn from(denied: Denied) -> Self {
        let invalid_credentials = [Reason::AccessKeyEnded, Reason::AccountNotActive, Reason::Blocked];
        let decision = &denied.ruling.decision;
        let signed = matches!(
            denied.ruling.caller,
            Caller::AccessKey { .. } | Caller::Session(_)
        );
        if let Caller::WebIdentity(_) = denied.ruling.caller {
            return Self::AccessDenied(format!("Not authorized to perform {}", denied.ruling.action));
        }
        if signed
            && decision
                .reasons
                .iter()
                .any(|reason| invalid_credentials.contains(reason))
        {
            return Self::AccessKeyEnded;
        }
        Self::AccessDenied(denied.to_string())
    }
}

/// Evaluates `request` against `state`.
///
/// # Errors
/// [`Denied`] if the request is not allowed.
pub fn authorize(state: &Arc<State>, request: Request<'_>) -> Result<Authorized, Denied> {
    let decision = evaluate(state, &request);
    let verdict = decision.verdict;
    let ruling = Arc::new(Ruling {
        caller: request.context.caller.clone(),
        action: request.action,
        resources: request.resources,
        decision,
    });
    match verdict {
        Verdict::Allow => Ok(Authorized {
            ruling,
            state: Arc::clone(state),
        }),
        Verdict::Deny => Err(Denied {
            detail: denial_detail(&ruling, &request.context.region),
            ruling,
        }),
    }
}

/// Describes the first denied resource and the type of policy that denied it, in AWS's wording.
fn denial_detail(ruling: &Ruling, region: &RegionName) -> String {
    let is_own = |resource: &Resource| resource.account() == Some(ruling.caller.principal().account());
    let (resource, reason) = match ruling.denial() {
        Some((resource, Reason::Policies(reason))) => (resource, reason),
        Some((_, Reason::NotAllowedForGuest)) => return GUEST_DETAIL.to_owned(),
        Some((resource, Reason::Disputed)) if is_own(resource) => {
            return format!("resource: {} {DISPUTED_DETAIL}", resource.arn(region));
        }
        Some((role @ Resource::Role(..), _)) => return format!("resource: {}", role.arn(region)),
        Some((_, Reason::OtherAccount | Reason::Disputed)) => return CROSS_ACCOUNT_DETAIL.to_owned(),
        _ => return "this resource".to_owned(),
    };
    let layer_name = |layer: Layer| match layer {
        Layer::Identity => "identity-based policy",
        Layer::Resource => "resource-based policy",
        Layer::Boundary => "permissions boundary",
        Layer::Session => "session policy",
    };
    let arn = resource.arn(region);
    match reason {
        kms_policy::Reason::Denied(statement) => {
            let article = if statement.layer == Layer::Identity {
                "an"
            } else {
                "a"
            };
            format!(
                "resource: {arn} with an explicit deny in {article} {}",
                layer_name(statement.layer)
            )
        }
        kms_policy::Reason::NotAllowed(layer) | kms_policy::Reason::TooCostly(layer) => {
            format!(
                "resource: {arn} because no {} allows the {} action",
                layer_name(*layer),
                ruling.action
            )
        }
        _ => format!("resource: {arn}"),
    }
}

const DISPUTED_DETAIL: &str = "because a policy, tag or alias is disputed since a failover, and its other value \
                               does not allow this; an operator can see both with `kmsctl disaster review`";

const GUEST_DETAIL: &str = "this resource because another Region issued the session, which may only use \
                            multi-Region keys that it shares with this one; start a new session in this Region";

/// AWS's message for a cross-account denial. It does not reveal whether the resource exists.
const CROSS_ACCOUNT_DETAIL: &str = "this resource because the resource does not exist in this Region, no resource-based policies \
                                  allow access, or a resource-based policy explicitly denies access";

impl Authorized {
    /// The request and the reasons for allowing it.
    pub fn ruling(&self) -> &Arc<Ruling> {
        &self.ruling
    }

    /// The state that the request was evaluated on.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The rows that the decision depended on. The state machine rejects a command if any of them has changed
    /// by the time it is applied.
    pub fn guard(&self) -> Guard {
        self.ruling.guard(&self.state)
    }
}

impl fmt::Debug for Authorized {
    /// Omits the state, which contains all of the region's data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Authorized").field(&self.ruling).finish()
    }
}
