//! SimulatePrincipalPolicy and SimulateCustomPolicy: what policies would decide, by the code that decides; and which circumstances they ask about.

use super::editing::no_such;
use super::{Answer, Iam, IamOperation};
use crate::errors::OperationError;
use crate::service::authorization::Asked;
use kms_authz::key_policy::{principal_named, read_policy};
use kms_authz::{Rights, Simulated};
use kms_domain::iam::IamResource;
use kms_domain::{KmsError, State};
use kms_policy::{Document, Kind, Layer, Reason};
use std::collections::{BTreeMap, BTreeSet};

/// What a request asks about, and under which circumstances.
struct Questions<'f> {
    actions: Vec<&'f str>,
    resources: Vec<&'f str>,
    context: BTreeMap<String, Vec<String>>,
    resource_policy: Option<Document>,
    caller_arn: Option<&'f str>,
    documents: Vec<Document>,
    boundaries: Vec<Document>,
}

impl Iam {
    /// The policies that a parameter lists.
    fn documents(&self, parameter: &str) -> Result<Vec<Document>, OperationError> {
        let texts = self.form.list(parameter).into_iter();
        Ok(texts
            .map(|text| read_policy(text, Kind::Identity))
            .collect::<Result<_, _>>()?)
    }

    fn questions(&self) -> Result<Questions<'_>, OperationError> {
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
            let text = format!("Invalid Action Name: {other} is not written service:Name");
            return Err(KmsError::Tag(text).into());
        }
        if actions.len() * resources.len() > QUESTIONS_MAX {
            let text =
                format!("at most {QUESTIONS_MAX} pairs of an action and a resource are simulated at once");
            return Err(KmsError::Validation(text).into());
        }
        let entries = self.form.structures("ContextEntries").map(|entry| {
            let name = entry.get("ContextKeyName").unwrap_or_default().to_lowercase();
            let values = entry
                .list("ContextKeyValues")
                .into_iter()
                .map(str::to_owned)
                .collect();
            (name, values)
        });
        let resource_policy = self.form.get("ResourcePolicy");
        Ok(Questions {
            actions,
            resources,
            context: entries.collect(),
            resource_policy: resource_policy
                .map(|text| read_policy(text, Kind::Key))
                .transpose()?,
            caller_arn: self.form.get("CallerArn"),
            documents: self.documents("PolicyInputList")?,
            boundaries: self.documents("PermissionsBoundaryPolicyInputList")?,
        })
    }
}

/// Pairs of an action and a resource in one request.
const QUESTIONS_MAX: usize = 1_000;

impl Iam {
    /// Answers about the principal that the request names.
    pub(super) async fn look_at_principal(
        &self,
        answer: impl Fn(&Asked<'_, IamOperation>, &State, &IamResource) -> Result<Answer, OperationError>,
    ) -> Result<Answer, OperationError> {
        let (account, arn) = (self.account(), self.form.required("PolicySourceArn")?);
        let look = |asked: &Asked<'_, IamOperation>| {
            let allowed = asked.iam(account, |_| arn.to_owned())?;
            let state = allowed.state();
            let principal = principal_named(state, arn).filter(|row| row.account == account);
            let principal = principal.ok_or_else(|| {
                let named = arn.rsplit('/').next().unwrap_or(arn);
                no_such(super::editing::Target {
                    kind: kms_domain::vocabulary::IamKind::User,
                    name: named,
                    path: "/",
                })
            })?;
            answer(asked, state, principal)
        };
        self.service.look(&self.call, look).await
    }
}

pub(super) async fn of_principal(iam: &Iam) -> Result<Answer, OperationError> {
    let questions = iam.questions()?;
    if let Some(key) = iam.form.get("KeyId") {
        return super::simulation_on_key::simulate(iam, key).await;
    }
    iam.look_at_principal(|_, state, principal| answered(&questions, &Rights::of(state, principal)))
        .await
}

/// Which condition keys the policies of somebody read, and those that the request gives.
pub(super) async fn keys_of_principal(iam: &Iam) -> Result<Answer, OperationError> {
    let given = iam.documents("PolicyInputList")?;
    iam.look_at_principal(|_, state, principal| {
        Ok(keys_shown(&given, Rights::of(state, principal).condition_keys()))
    })
    .await
}

pub(super) async fn keys_of_documents(iam: &Iam) -> Result<Answer, OperationError> {
    let (given, account) = (iam.documents("PolicyInputList")?, iam.account());
    let look = |asked: &Asked<'_, IamOperation>| {
        asked.iam(account, |_| "*".to_owned())?;
        Ok(keys_shown(&given, BTreeSet::new()))
    };
    iam.service.look(&iam.call, look).await
}

fn keys_shown<'k>(given: &'k [Document], mut keys: BTreeSet<&'k str>) -> Answer {
    keys.extend(given.iter().flat_map(Document::condition_keys));
    let keys: Vec<Answer> = keys.into_iter().map(Answer::from).collect();
    Answer::one("ContextKeyNames", keys)
}

pub(super) async fn of_documents(iam: &Iam) -> Result<Answer, OperationError> {
    let (questions, account) = (iam.questions()?, iam.account());
    let look = |asked: &Asked<'_, IamOperation>| {
        asked.iam(account, |_| "*".to_owned())?;
        answered(&questions, &Rights::none(account))
    };
    iam.service.look(&iam.call, look).await
}

fn answered(questions: &Questions<'_>, rights: &Rights<'_>) -> Result<Answer, OperationError> {
    let mut results = Vec::new();
    for action in &questions.actions {
        for resource in &questions.resources {
            let simulated = rights.simulate(&Simulated {
                action,
                resource,
                context: &questions.context,
                resource_policy: questions.resource_policy.as_ref(),
                caller_arn: questions.caller_arn,
                documents: &questions.documents,
                boundary: questions.boundaries.first(),
            });
            let decision = match simulated.reason {
                _ if simulated.allowed => "allowed",
                Reason::Denied(_) => "explicitDeny",
                _ => "implicitDeny",
            };
            let matched = match simulated.reason {
                Reason::Allowed(statement) | Reason::Denied(statement) => {
                    let kind = match statement.layer {
                        Layer::Resource => "resource",
                        _ => "user",
                    };
                    let own = statement.document.checked_sub(questions.documents.len());
                    let id = match (statement.layer, own.and_then(|place| rights.policy_name(place))) {
                        (Layer::Resource, _) => "ResourcePolicy".to_owned(),
                        (Layer::Boundary, _) => "PermissionsBoundary".to_owned(),
                        (_, Some(name)) => name.to_owned(),
                        (_, None) => format!("PolicyInputList.{}", statement.document + 1),
                    };
                    vec![Answer::one("SourcePolicyId", id).with("SourcePolicyType", kind)]
                }
                _ => Vec::new(),
            };
            let result = Answer::one("EvalActionName", *action)
                .with("EvalResourceName", *resource)
                .with("EvalDecision", decision)
                .with("MatchedStatements", matched)
                .with("MissingContextValues", Vec::new());
            results.push(result);
        }
    }
    Ok(Answer::one("EvaluationResults", results).with("IsTruncated", false))
}
