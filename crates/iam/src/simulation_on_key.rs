//! SimulatePrincipalPolicy with a `KeyId`, which AWS does not have. It evaluates calls on a real key, with
//! its policy, grants, tags and aliases, and with this region's blocks.

use crate::{Form, Iam, ResponseValue};
use kms_authz::{
    Action, Caller, Context, Issuer, Parameter, Parameters, Reason, Request, Resource, Session, Verdict,
    evaluate, unmet_conditions,
};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKeyStatus, IdentityId};
use kms_domain::vocabulary::{EncryptionContext, IamKind, KeyReference, Malformed, Timestamp};
use kms_domain::{Operation, State};
use kms_platform::errors::{OperationError, invalid};
use kms_service::audit::reasons;
use kms_service::validation::{KeyForms, key_reference};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most actions, and the most context entries, in one request.
const LISTED_MAX: usize = 64;

/// The prefix of the condition keys that hold the encryption context.
const ENCRYPTION_CONTEXT_PREFIX: &str = "kms:EncryptionContext:";

/// The name of the simulated session.
const SESSION_NAME: &str = "simulated";

/// Parameters that substitute hypothetical inputs for the stored ones. They cannot be combined with `KeyId`.
const HYPOTHETICAL_PARAMETERS: [&str; 6] = [
    "CallerArn",
    "PolicyInputList",
    "PermissionsBoundaryPolicyInputList",
    "ResourceArns",
    "ResourceOwner",
    "ResourcePolicy",
];

pub(crate) async fn simulate(iam: &Iam, key: &str) -> Result<ResponseValue, OperationError> {
    reject_hypothetical_inputs(&iam.form)?;
    let actions = requested_actions(&iam.form)?;
    let reference = key_reference("keyId", key, KeyForms::Any)?;
    let (mut given, pairs) = context_entries(iam)?;

    let reads_last_use = [Operation::DisableKey, Operation::ScheduleKeyDeletion].map(Action::Kms);
    if actions.iter().any(|action| reads_last_use.contains(action)) {
        given.unflushed_use = unflushed_use(iam, &reference).await?;
    }

    iam.read_principal(|authorizer, state, principal| {
        if principal.kind() == IamKind::Group {
            return Err(invalid(
                "with KeyId, PolicySourceArn must name a user or role, because a group cannot make calls",
            ));
        }

        let key = authorizer.key_to_explain(&reference)?;
        let context = Context {
            caller: caller_as(state, principal, iam.call.context.time).map_err(invalid)?,
            ..iam.call.context.clone()
        };

        // An unmet constraint is a part of a grant, which the caller may not be allowed to read.
        let listing = Request {
            context: &iam.call.context,
            action: Action::Kms(Operation::ListGrants),
            resources: vec![key.clone()],
            encryption_context: None,
            tags: None,
            parameters: &with_defaults(Parameters::NONE, Action::Kms(Operation::ListGrants)),
            grant: None,
        };
        let may_list_grants = evaluate(state, &listing).verdict == Verdict::Allow;

        let results = actions.iter().map(|action| {
            let request = Request {
                context: &context,
                action: *action,
                resources: vec![key.clone()],
                encryption_context: action.has_encryption_context().then_some(&pairs),
                tags: None,
                parameters: &with_defaults(&given, *action),
                grant: None,
            };
            let decision = evaluate(state, &request);

            let verdict = match (decision.verdict, decision.reasons.as_slice()) {
                (Verdict::Allow, _) => "allowed",
                (_, [Reason::Policies(kms_policy::Reason::Denied(_)) | Reason::Blocked]) => "explicitDeny",
                _ => "implicitDeny",
            };
            let unmet = match decision.reasons.as_slice() {
                [Reason::Policies(kms_policy::Reason::NotAllowed(_))] => {
                    unmet_conditions(state, &request, may_list_grants)
                }
                _ => None,
            };
            let decided_by = match unmet {
                Some(unmet) => format!("refused: {unmet}"),
                None => reasons(&decision, &context.caller, state).collect(),
            };

            ResponseValue::one("EvalActionName", action.to_string())
                .with("EvalResourceName", key.arn(&context.region))
                .with("EvalDecision", verdict)
                .with("DecidedBy", decided_by)
        });
        iam.page_in_order("EvaluationResults", results.collect())
    })
    .await
}

fn reject_hypothetical_inputs(form: &Form) -> Result<(), OperationError> {
    if let Some(name) = HYPOTHETICAL_PARAMETERS
        .iter()
        .find(|name| form.get(name).is_some() || !form.list(name).is_empty())
    {
        return Err(invalid(format!("{name} cannot be given with KeyId")));
    }
    Ok(())
}

/// Checks the size of the request, and returns its actions if they can all be simulated.
fn requested_actions(form: &Form) -> Result<Vec<Action>, OperationError> {
    let actions = form.list("ActionNames");
    if actions.len().max(form.structures("ContextEntries").count()) > LISTED_MAX {
        return Err(invalid(format!(
            "at most {LISTED_MAX} actions and context entries can be simulated on a key"
        )));
    }
    let actions: Vec<Action> = actions
        .into_iter()
        .map(Action::on_key_named)
        .collect::<Result<_, _>>()?;

    let is_about_grant = |action: &&Action| {
        matches!(
            action,
            Action::Kms(Operation::CreateGrant | Operation::RetireGrant)
        )
    };
    if let Some(action) = actions.iter().find(is_about_grant) {
        return Err(invalid(format!(
            "{action} cannot be simulated because it depends on the grant; call it with DryRun instead"
        )));
    }
    Ok(actions)
}

/// Returns the time of the key's newest use that is only in a node's memory, or at a stand-in partner.
async fn unflushed_use(iam: &Iam, reference: &KeyReference) -> Result<Option<Timestamp>, OperationError> {
    let resource = iam
        .service
        .read(&iam.call, |authorizer| authorizer.key_to_explain(reference))
        .await?;
    let Resource::Key(key) = resource else {
        return Ok(None);
    };

    let found = iam.service.find_key_uses(&[key.name()], iam.call.deadline).await;
    Ok(found.found_at(&key.name()))
}

/// Splits `ContextEntries` into condition keys and the encryption context.
fn context_entries(iam: &Iam) -> Result<(Parameters, EncryptionContext), OperationError> {
    let mut parameters = Parameters::default();
    let mut pairs = BTreeMap::new();
    for entry in iam.form.structures("ContextEntries") {
        let name = entry.get("ContextKeyName").unwrap_or_default();
        let values: Vec<String> = entry
            .list("ContextKeyValues")
            .into_iter()
            .map(str::to_owned)
            .collect();
        let pair = name
            .split_at_checked(ENCRYPTION_CONTEXT_PREFIX.len())
            .filter(|(start, _)| start.eq_ignore_ascii_case(ENCRYPTION_CONTEXT_PREFIX));
        match (pair, <[String; 1]>::try_from(values)) {
            (Some((_, pair)), Ok([value])) => drop(pairs.insert(pair.to_owned(), value)),
            (Some(_), Err(_)) => {
                return Err(invalid("each encryption context key must have exactly one value"));
            }
            (None, Ok([value])) => parameters.add(name.to_lowercase(), Parameter::One(value.into())),
            (None, Err(values)) => parameters.add(name.to_lowercase(), Parameter::Many(values)),
        }
    }
    Ok((parameters, EncryptionContext::new(pairs).map_err(invalid)?))
}

/// Adds the default values of an action's condition keys. Values from the request take precedence.
fn with_defaults(given: &Parameters, action: Action) -> Parameters {
    let mut parameters = given.clone();
    parameters.add_defaults_of(action.key_operation());
    parameters
}

/// Returns the caller to simulate. A user calls with an active access key, preferably one that is not
/// blocked. A role, or a user without such a key, calls in a session that starts now.
fn caller_as(state: &State, principal: &IamResource, now: Timestamp) -> Result<Caller, Malformed> {
    if let Some(key) = state
        .access_keys_of_user(principal.id)
        .filter(|key| key.status == AccessKeyStatus::Active)
        .min_by_key(|key| state.block(&IdentityId::AccessKey(key.id)).is_some())
    {
        return Ok(Caller::AccessKey {
            principal: state.principal_of(key),
            id: key.id,
        });
    }
    let session = Session::simulated(principal, SESSION_NAME, Issuer::ThisRegion, now)?;
    Ok(Caller::Session(Arc::new(session)))
}
