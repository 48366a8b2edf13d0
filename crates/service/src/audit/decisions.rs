//! Explains authorization decisions for audit records and policy simulations.
//!
//! These texts are stored in audit records, and `Event::was_allowed` recognizes a denial by the prefix
//! "refused".

use kms_authz::{Caller, Decision, Reason};
use kms_domain::State;
use kms_policy::{Layer, Statement};
use std::borrow::Cow;

/// Returns one sentence for each reason of the decision.
pub fn reasons<'a>(
    decision: &'a Decision,
    caller: &'a Caller,
    state: &'a State,
) -> impl Iterator<Item = String> {
    use kms_policy::Reason::{Allowed, Denied};
    decision.reasons.iter().map(move |reason| {
        let mut text = describe(reason);
        if let Reason::Policies(Allowed(statement) | Denied(statement)) = reason
            && statement.layer == Layer::Identity
            && let Some(name) = decision.policy_name(state, caller, statement.document)
        {
            text.extend([" (", name, ")"]);
        }
        text
    })
}

fn describe(reason: &Reason) -> String {
    match reason {
        Reason::Policies(reason) => describe_policy_reason(reason),
        Reason::AdministersAccount => "the caller administers the account".into(),
        Reason::PolicyMissing => "refused: a policy is not here or cannot be read".into(),
        Reason::Disputed => {
            "refused: a setting is disputed since a failover, and its other value denies this".into()
        }
        Reason::AddressedRegion => {
            "refused: the addressed region's copy of the key does not allow this".into()
        }
        Reason::OtherAccount => "refused: the account that owns it does not let the caller in".into(),
        Reason::AccessKeyEnded => "refused: the access key has ended or changed".into(),
        Reason::UserSessionCallsIam => "refused: a user's session does not manage users".into(),
        Reason::NotAllowedForService => {
            "refused: a service that acts for somebody uses keys, and nothing else".into()
        }
        Reason::NotAllowedForGuest => {
            "refused: a guest session may only use keys that its issuer holds".into()
        }
        Reason::Blocked => "refused: blocked in this region".into(),
        Reason::AccountNotActive => "refused: the account is disabled or deleted".into(),
        Reason::OperatesRegion => "operators run the region".into(),
        Reason::Operator => "refused: operators have no rights on keys".into(),
        Reason::NotAnOperator => "refused: the region is for operators".into(),
        Reason::OwnIdentity => "everybody may know who it is".into(),
        Reason::Retry => "an earlier attempt of this request was allowed".into(),
        Reason::NoResource => "refused: nothing is named".into(),
    }
}

fn describe_policy_reason(reason: &kms_policy::Reason) -> String {
    match reason {
        kms_policy::Reason::Allowed(statement) => describe_statement("allowed", statement),
        kms_policy::Reason::AllowedByGrant => "allowed by a grant".into(),
        kms_policy::Reason::AllowedAsRoot => "the account itself asked".into(),
        kms_policy::Reason::Denied(statement) => describe_statement("refused", statement),
        kms_policy::Reason::NotAllowed(layer) => format!("refused: {} allows it", layer_named(*layer, "no")),
        kms_policy::Reason::TooCostly(layer) => {
            format!("refused: {} takes too many steps", layer_named(*layer, "a"))
        }
    }
}

/// Names a statement and its policy, numbering both from 1.
fn describe_statement(verdict: &str, statement: &Statement) -> String {
    let policy = match statement.layer {
        Layer::Resource => Cow::Borrowed("the resource's policy"),
        Layer::Boundary => Cow::Borrowed("the permissions boundary"),
        Layer::Identity => format!("identity-based policy {}", statement.document + 1).into(),
        Layer::Session => format!("session policy {}", statement.document + 1).into(),
    };
    let number = (statement.statement + 1).to_string();
    [verdict, " by statement ", &number, " of ", &policy].concat()
}

fn layer_named(layer: Layer, article: &str) -> String {
    let name = match layer {
        Layer::Resource => "resource-based policy",
        Layer::Identity => "identity-based policy",
        Layer::Boundary => "permissions boundary",
        Layer::Session => "session policy",
    };
    format!("{article} {name}")
}
