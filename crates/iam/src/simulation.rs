//! SimulatePrincipalPolicy and SimulateCustomPolicy, which use the same evaluator as real requests, and the
//! operations that list the condition keys in policies.

use crate::editing::{Target, no_such_entity};
use crate::form::{Member, invalid_input, violation};
use crate::{Iam, IamOperation, ResponseValue};
use kms_authz::key_policy::read_policy;
use kms_authz::{PrincipalPolicies, SimulatedRequest};
use kms_domain::model::iam::{BuiltInPolicy, IamResource};
use kms_domain::vocabulary::{AccountId, IamKind};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_policy::{Decision, Document, Kind, Layer, Reason};
use kms_service::authorization::Authorizer;
use std::collections::{BTreeMap, BTreeSet};

/// The inputs of a simulation: its actions, resources, context and additional policies.
struct Simulation<'f> {
    actions: Vec<&'f str>,
    resources: Vec<&'f str>,
    context: BTreeMap<String, Vec<String>>,
    resource_policy: Option<Document>,
    resource_owner: Option<&'f str>,
    caller_arn: Option<&'f str>,
    documents: Vec<Document>,
    boundary: Option<Document>,
}

impl Iam {
    /// Parses the identity-based policies in a list parameter.
    fn documents(&self, parameter: &str) -> Result<Vec<Document>, OperationError> {
        let texts = self.form.list(parameter).into_iter();
        Ok(texts
            .map(|text| read_policy(text, Kind::Identity))
            .collect::<Result<_, _>>()?)
    }

    fn simulation(&self) -> Result<Simulation<'_>, OperationError> {
        let mut resources = self.form.list("ResourceArns");
        if resources.is_empty() {
            resources.push("*");
        }

        let actions = self.form.list("ActionNames");
        if actions.is_empty() {
            self.form.required("ActionNames")?;
        }
        if let Some(other) = actions.iter().find(|action| !action.contains(':')) {
            let other: String = other.chars().take(64).collect();
            let text = format!("Invalid Action Name: {other} must have the form service:Name");
            return Err(invalid_input(text));
        }
        if actions.len() * resources.len() > EVALUATIONS_MAX {
            let text = format!(
                "at most {EVALUATIONS_MAX} pairs of an action and a resource can be simulated at once"
            );
            return Err(KmsError::Validation(text).into());
        }

        let mut boundaries = self.documents("PermissionsBoundaryPolicyInputList")?;
        if boundaries.len() > 1 {
            return Err(invalid_input(
                "PermissionsBoundaryPolicyInputList takes only one policy.",
            ));
        }

        let entries = self
            .form
            .structures("ContextEntries")
            .map(|entry| context_entry(&entry));
        let resource_policy = self.form.get("ResourcePolicy");
        Ok(Simulation {
            actions,
            resources,
            context: entries.collect::<Result<_, _>>()?,
            resource_owner: self.form.get("ResourceOwner").map(owning_account).transpose()?,
            resource_policy: resource_policy
                .map(|text| read_policy(text, Kind::Key))
                .transpose()?,
            caller_arn: self.form.get("CallerArn"),
            documents: self.documents("PolicyInputList")?,
            boundary: boundaries.pop(),
        })
    }
}

/// The name of a context key in lower case, and its values.
fn context_entry(entry: &Member<'_>) -> Result<(String, Vec<String>), OperationError> {
    const TYPES: [&str; 6] = ["string", "numeric", "boolean", "ip", "binary", "date"];
    let name = entry.get("ContextKeyName").unwrap_or_default();
    let values = entry.list("ContextKeyValues");
    if let Some(kind) = entry.get("ContextKeyType") {
        if !TYPES.contains(&kind.strip_suffix("List").unwrap_or(kind)) {
            let constraint = format!("be one of {}, with or without List appended", TYPES.join(", "));
            return Err(violation("contextKeyType", &constraint));
        }
        if values.len() > 1 && !kind.ends_with("List") {
            return Err(invalid_input(format!(
                "The context key {name:.256} has several values, so its type must be {kind}List."
            )));
        }
    }
    Ok((
        name.to_lowercase(),
        values.into_iter().map(str::to_owned).collect(),
    ))
}

/// The account in `ResourceOwner`, which is an account id or the ARN of an account.
fn owning_account(owner: &str) -> Result<&str, OperationError> {
    let in_arn = owner
        .strip_prefix("arn:aws:iam::")
        .and_then(|rest| rest.strip_suffix(":root"));
    let account = in_arn.unwrap_or(owner);
    match account.parse::<AccountId>() {
        Ok(_) => Ok(account),
        Err(_) => Err(invalid_input(format!(
            "ResourceOwner {owner:.256} is neither an account id nor arn:aws:iam::ACCOUNT:root."
        ))),
    }
}

/// The user, group or role that a `PolicySourceArn` names.
fn policy_source(arn: &str) -> Result<Target<'_>, OperationError> {
    let resource = arn
        .strip_prefix("arn:aws:iam::")
        .and_then(|rest| rest.split_once(':'));
    let (kind, path) = resource
        .and_then(|(_, resource)| resource.split_once('/'))
        .unwrap_or_default();
    let mut kinds = [IamKind::User, IamKind::Group, IamKind::Role].into_iter();
    let kind = kinds.find(|known| known.as_str() == kind).ok_or_else(|| {
        invalid_input(format!(
            "PolicySourceArn {arn:.256} is not the ARN of a user, group or role."
        ))
    })?;
    let name = path.rsplit('/').next().unwrap_or(path);
    Ok(Target {
        kind,
        name,
        path: "/",
    })
}

/// The most pairs of an action and a resource in one request.
const EVALUATIONS_MAX: usize = 1_000;

impl Iam {
    /// Authorizes the call for the principal in `PolicySourceArn`, and builds a response from its row.
    pub async fn read_principal(
        &self,
        answer: impl Fn(
            &Authorizer<'_, IamOperation>,
            &State,
            &IamResource,
        ) -> Result<ResponseValue, OperationError>,
    ) -> Result<ResponseValue, OperationError> {
        let account = self.account();
        let arn = self.form.required("PolicySourceArn")?;
        let source = policy_source(arn)?;
        let read = |authorizer: &Authorizer<'_, IamOperation>| {
            let allowed = authorizer.iam(account, |_| arn.to_owned())?;
            let state = allowed.state();
            let principal = state.iam_named(account, source.kind, source.name);
            let principal = principal
                .filter(|row| row.arn() == arn)
                .ok_or_else(|| no_such_entity(source))?;
            answer(authorizer, state, principal)
        };
        self.service.read(&self.call, read).await
    }
}

pub(crate) async fn simulate_principal(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let simulation = iam.simulation()?;
    if let Some(key) = iam.form.get("KeyId") {
        return super::simulation_on_key::simulate(iam, key).await;
    }
    iam.read_principal(|_, state, principal| {
        let boundary = principal.boundary.and_then(|id| match BuiltInPolicy::of(&id) {
            Some(policy) => Some(policy.document),
            None => state.iam_resource(&id)?.document().map(|text| &**text),
        });
        // A stored document may contain what `read_policy` rejects.
        let boundary = boundary.and_then(|text| Document::parse(text, Kind::Identity).ok());

        let views = PrincipalPolicies::disputed_states(state, principal);
        let disputed: Vec<_> = views
            .iter()
            .filter_map(|view| Some(PrincipalPolicies::of(view, view.iam_resource(&principal.id)?)))
            .collect();
        evaluate_all(
            iam,
            &simulation,
            &PrincipalPolicies::of(state, principal),
            boundary.as_ref(),
            &disputed,
        )
    })
    .await
}

/// Lists the condition keys in a principal's policies and in the request's policies.
pub(crate) async fn context_keys_for_principal(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let given = iam.documents("PolicyInputList")?;
    iam.read_principal(|_, state, principal| {
        Ok(render_context_keys(
            &given,
            PrincipalPolicies::of(state, principal).condition_keys(),
        ))
    })
    .await
}

pub(crate) async fn context_keys_for_custom(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let given = iam.documents("PolicyInputList")?;
    let account = iam.account();
    let read = |authorizer: &Authorizer<'_, IamOperation>| {
        authorizer.iam(account, |_| "*".to_owned())?;
        Ok(render_context_keys(&given, BTreeSet::new()))
    };
    iam.service.read(&iam.call, read).await
}

fn render_context_keys<'k>(given: &'k [Document], mut keys: BTreeSet<&'k str>) -> ResponseValue {
    keys.extend(given.iter().flat_map(Document::condition_keys));
    let keys: Vec<ResponseValue> = keys.into_iter().map(ResponseValue::from).collect();
    ResponseValue::one("ContextKeyNames", keys)
}

pub(crate) async fn simulate_custom(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let simulation = iam.simulation()?;
    let account = iam.account();
    let read = |authorizer: &Authorizer<'_, IamOperation>| {
        authorizer.iam(account, |_| "*".to_owned())?;
        evaluate_all(iam, &simulation, &PrincipalPolicies::none(account), None, &[])
    };
    iam.service.read(&iam.call, read).await
}

/// Evaluates every action on every resource. The request may replace the principal's `own_boundary`.
/// Each `disputed` version of the principal's policies must allow an action too.
fn evaluate_all(
    iam: &Iam,
    simulation: &Simulation<'_>,
    rights: &PrincipalPolicies<'_>,
    own_boundary: Option<&Document>,
    disputed: &[PrincipalPolicies<'_>],
) -> Result<ResponseValue, OperationError> {
    let boundary = simulation.boundary.as_ref().or(own_boundary);
    let missing = missing_context(simulation, rights);

    let mut results = Vec::new();
    for action in &simulation.actions {
        for resource in &simulation.resources {
            let request = SimulatedRequest {
                action,
                resource,
                context: &simulation.context,
                resource_policy: simulation.resource_policy.as_ref(),
                resource_owner: simulation.resource_owner,
                caller_arn: simulation.caller_arn,
                documents: &simulation.documents,
                boundary,
            };
            let with_own_boundary = SimulatedRequest {
                boundary: simulation.boundary.as_ref(),
                ..request
            };
            let mut deciding = rights;
            let mut decision = rights.simulate(&request);
            for version in disputed {
                let other = version.simulate(&with_own_boundary);
                if decision.allowed && !other.allowed {
                    deciding = version;
                    decision = other;
                }
            }

            let verdict = match decision.reason {
                _ if decision.allowed => "allowed",
                Reason::Denied(_) => "explicitDeny",
                _ => "implicitDeny",
            };
            // AWS has no member for this. A disputed version is not explained, because its statements cannot be looked up.
            let unmet = (verdict == "implicitDeny")
                .then(|| rights.unmet_conditions(&request))
                .flatten();
            let matched = matched_statements(simulation, deciding, decision);
            let by_boundary = boundary.map(|boundary| {
                ResponseValue::one(
                    "AllowedByPermissionsBoundary",
                    boundary_allows(iam, boundary, request),
                )
            });

            let of_resource = (*resource != "*").then(|| {
                vec![
                    ResponseValue::one("EvalResourceName", *resource)
                        .with("EvalResourceDecision", verdict)
                        .with("MatchedStatements", matched.clone())
                        .with("MissingContextValues", missing.clone()),
                ]
            });
            let result = ResponseValue::one("EvalActionName", *action)
                .with("EvalResourceName", *resource)
                .with("EvalDecision", verdict)
                .with("MatchedStatements", matched)
                .with("MissingContextValues", missing.clone())
                .with_some("DecidedBy", unmet.map(|unmet| format!("refused: {unmet}")))
                .with_some("PermissionsBoundaryDecisionDetail", by_boundary)
                .with_some(
                    "EvalDecisionDetails",
                    of_resource.as_ref().map(|_| ResponseValue::Entries(Vec::new())),
                )
                .with_some("ResourceSpecificResults", of_resource);
            results.push(result);
        }
    }

    iam.page_in_order("EvaluationResults", results)
}

/// The most missing context keys that each result names. This bounds the size of a response.
const MISSING_KEYS_MAX: usize = 32;

/// The condition keys that the simulated policies read and `ContextEntries` lacks.
fn missing_context(simulation: &Simulation<'_>, rights: &PrincipalPolicies<'_>) -> Vec<ResponseValue> {
    let given = simulation
        .documents
        .iter()
        .chain(&simulation.resource_policy)
        .chain(&simulation.boundary);
    let mut keys = rights.condition_keys();
    keys.extend(given.flat_map(Document::condition_keys));
    keys.retain(|key| !simulation.context.contains_key(*key) && key.len() <= CONTEXT_KEY_BYTES_MAX);
    keys.into_iter()
        .take(MISSING_KEYS_MAX)
        .map(ResponseValue::from)
        .collect()
}

/// The longest name of a context key in the service model.
const CONTEXT_KEY_BYTES_MAX: usize = 256;

/// Whether the boundary would allow the request if it were the only policy.
fn boundary_allows(iam: &Iam, boundary: &Document, request: SimulatedRequest<'_>) -> bool {
    let alone = SimulatedRequest {
        documents: std::slice::from_ref(boundary),
        boundary: None,
        resource_policy: None,
        resource_owner: None,
        ..request
    };
    // Simulate a caller in the resource's own account, which needs no resource policy.
    let owner = request
        .resource
        .split(':')
        .nth(4)
        .and_then(|account| account.parse().ok());
    PrincipalPolicies::none(owner.unwrap_or(iam.account()))
        .simulate(&alone)
        .allowed
}

fn matched_statements(
    simulation: &Simulation<'_>,
    rights: &PrincipalPolicies<'_>,
    decision: Decision,
) -> Vec<ResponseValue> {
    let (Reason::Allowed(statement) | Reason::Denied(statement)) = decision.reason else {
        return Vec::new();
    };
    let kind = match statement.layer {
        Layer::Resource => "resource",
        _ => "user",
    };
    let own = statement.document.checked_sub(simulation.documents.len());
    let id = match (
        statement.layer,
        own.and_then(|position| rights.policy_name(position)),
    ) {
        (Layer::Resource, _) => "ResourcePolicy".to_owned(),
        (Layer::Boundary, _) => "PermissionsBoundary".to_owned(),
        (_, Some(name)) => name.to_owned(),
        (_, None) => format!("PolicyInputList.{}", statement.document + 1),
    };
    vec![ResponseValue::one("SourcePolicyId", id).with("SourcePolicyType", kind)]
}
