//! Distinguishes the condition keys that vary between calls from those that the caller and the key determine.

use crate::condition_keys::is_present_for;
use crate::identity::allows_session_tags;
use crate::policy_check::SESSION_CLAIMS;
use crate::{Action, Caller, Request, Resource};
use kms_domain::model::iam::IamResource;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::{IamKind, KeySpec};
use kms_domain::{Operation, State};

/// Whether calls of the request's caller, for its action and key, can have different values for a lower-case condition
/// key. A role stands for all its sessions, and a certificate whose name no user can have for all of its account's.
pub(crate) fn varies(state: &State, request: &Request<'_>, name: &str) -> bool {
    let caller = &request.context.caller;
    let role = role_of(state, caller);
    let is_any_certificate =
        matches!(caller, Caller::Administrator(principal) if principal.name() == Caller::ANY_NAME);
    let can_have_sessions = matches!(caller, Caller::AccessKey { .. } | Caller::Session(_));

    match name {
        "aws:principalarn" | "aws:username" => is_any_certificate,
        "aws:userid" => {
            is_any_certificate || (role.is_some() && caller.principal().arn().ends_with(Caller::ANY_NAME))
        }
        _ if name.starts_with("aws:principaltag/") => {
            is_any_certificate || role.is_some_and(allows_session_tags)
        }
        "aws:federatedprovider" | "aws:sourceidentity" => role.is_some(),
        _ if name.rsplit_once(':').is_some_and(is_claim) => role.is_some(),
        "aws:multifactorauthpresent" | "aws:tokenissuetime" => can_have_sessions,

        "aws:calledvia" | "aws:calledviafirst" | "aws:calledvialast" | "aws:sourceaccount"
        | "aws:sourcearn" | "aws:viaawsservice" | "kms:viaservice" => {
            can_have_sessions && !request.context.services.is_empty()
        }

        "kms:requestalias" => key_of(request).is_some_and(|key| state.visible_aliases(key).next().is_some()),
        "kms:encryptionalgorithm"
            if key_of(request).is_some_and(|key| key.spec == KeySpec::SymmetricDefault) =>
        {
            false
        }
        _ if name == "aws:tagkeys" || name.starts_with("aws:requesttag/") => matches!(
            request.action,
            Action::Kms(Operation::TagResource | Operation::UntagResource | Operation::ReplicateKey)
        ),

        // A key that is missing from these lists counts as varying, which can add a condition but hides no caller.
        _ => !is_fixed(name) && is_present_for(name, &request.action.to_string()),
    }
}

fn is_fixed(name: &str) -> bool {
    name.starts_with("aws:resourcetag/")
        || matches!(
            name,
            "aws:principalaccount"
                | "aws:principalisawsservice"
                | "aws:principalservicename"
                | "aws:principalservicenameslist"
                | "aws:principaltype"
                | "aws:requestedregion"
                | "aws:resourceaccount"
                | "kms:calleraccount"
                | "kms:customermasterkeyspec"
                | "kms:customermasterkeyusage"
                | "kms:grantisforawsresource"
                | "kms:keyorigin"
                | "kms:keyspec"
                | "kms:keyusage"
                | "kms:multiregion"
                | "kms:multiregionkeytype"
                | "kms:policyname"
                | "kms:resourcealiases"
        )
}

/// Whether a condition key is a claim of a web identity, such as `login.example.com:sub`.
fn is_claim((provider, claim): (&str, &str)) -> bool {
    SESSION_CLAIMS.contains(&claim) && !provider.starts_with("aws:") && !provider.starts_with("kms:")
}

fn role_of<'s>(state: &'s State, caller: &Caller) -> Option<&'s IamResource> {
    match caller {
        Caller::Session(session) if session.of.kind() == IamKind::Role => {
            Some(state.iam_resource(&session.of)?)
        }
        _ => None,
    }
}

pub(crate) fn key_of<'r>(request: &'r Request<'_>) -> Option<&'r Key> {
    match request.resources.first()? {
        Resource::Key(resolved) => Some(&resolved.key),
        _ => None,
    }
}
