//! The proof that a request was allowed.

use crate::{Action, Caller, Decision, Reason, Request, Resource, Verdict, evaluate};
use kms_domain::vocabulary::RegionName;
use kms_domain::{Guard, KmsError, State};
use kms_policy::Layer;
use std::fmt;
use std::sync::Arc;

/// A request and how it was decided: what there is to say of it afterwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ruling {
    /// Who asked.
    pub caller: Caller,
    /// For what.
    pub action: Action,
    /// What it would be done to.
    pub resources: Vec<Resource>,
    /// Yes or no, and why.
    pub decision: Decision,
}

/// Proof that the evaluator allowed a request, with the state that it was allowed on. Only [`authorize`] makes it; whatever
/// reaches keys or changes the state asks for it, so that forgetting the check does not compile.
///
/// ```
/// # fn main() {}
/// fn use_it(allowed: &kms_authz::Authorized) {
///     let kms_authz::Ruling { .. } = &**allowed.ruling();
/// }
/// ```
///
/// Nobody else can make one, whatever it has at hand:
///
/// ```compile_fail,E0451
/// # fn main() {}
/// fn forge(allowed: &kms_authz::Authorized, state: std::sync::Arc<kms_domain::State>) -> kms_authz::Authorized {
///     let ruling = std::sync::Arc::clone(allowed.ruling());
///     kms_authz::Authorized { ruling, state }
/// }
/// ```
#[derive(Clone)]
pub struct Authorized {
    ruling: Arc<Ruling>,
    state: Arc<State>,
}

/// A refusal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "User: {} is not authorized to perform: {} on {}", .ruling.caller.principal(), .ruling.action, .detail
)]
pub struct Denied {
    ruling: Arc<Ruling>,
    /// In the words of AWS, which tools parse. Callers of the account hear which kind of policy it was.
    detail: String,
}

impl Denied {
    /// What was refused and why; not for the caller.
    pub fn ruling(&self) -> &Arc<Ruling> {
        &self.ruling
    }
}

impl From<Denied> for KmsError {
    /// The same text whether the resource exists or not. A caller whose access key proves nothing is told so and not
    /// what it may do.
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

/// Decides `request` on `state`.
///
/// # Errors
/// [`Denied`], when the evaluator does not allow it.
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

/// What the first refusal says of the resource and of the policies.
fn denial_detail(ruling: &Ruling, region: &RegionName) -> String {
    let outcomes = ruling.resources.iter().zip(&ruling.decision.reasons);
    let denial = outcomes.into_iter().find(|(_, reason)| !reason.allows());
    let (resource, reason) = match denial {
        Some((resource, Reason::Policies(reason))) => (resource, reason),
        Some((role @ Resource::Role(..), _)) => return format!("resource: {}", role.arn(region)),
        Some((_, Reason::OtherAccount)) => return CROSS_ACCOUNT_DETAIL.to_owned(),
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

/// The same whether there is such a resource or not.
const CROSS_ACCOUNT_DETAIL: &str = "this resource because the resource does not exist in this Region, no resource-based policies \
                                  allow access, or a resource-based policy explicitly denies access";

impl Authorized {
    /// Who may do what to what, and why.
    pub fn ruling(&self) -> &Arc<Ruling> {
        &self.ruling
    }

    /// The state that the decision was made on.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// What the decision depended on.
    pub fn guard(&self) -> &Guard {
        &self.ruling.decision.depended_on
    }
}

impl fmt::Debug for Authorized {
    /// Without the state, which is everything that the region knows.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Authorized").field(&self.ruling).finish()
    }
}
