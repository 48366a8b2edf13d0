//! Managed policies that are attached to users, groups and roles.

use crate::editing::{is_policy_arn, no_policy};
use crate::form::invalid_input;
use crate::service_linked_roles::PATH_PREFIX;
use crate::{Iam, ResponseValue};
use kms_domain::model::iam::BuiltInPolicy;
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::{AccountId, IamId, IamKind};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;

/// Finds a customer managed policy of the account, or an AWS managed policy, by its ARN.
pub(crate) fn policy_with_arn(state: &State, account: AccountId, arn: &str) -> Option<IamId> {
    if let Some(built_in) = BuiltInPolicy::with_arn(arn) {
        return built_in.id();
    }
    let name = arn.rsplit('/').next()?;
    let row = state.iam_named(account, IamKind::Policy, name)?;
    (row.arn() == arn).then_some(row.id)
}

/// Finds a managed policy by its ARN, and checks that it can be attached or used as a permissions boundary.
pub(crate) fn attachable(state: &State, account: AccountId, arn: &str) -> Result<IamId, OperationError> {
    match BuiltInPolicy::with_arn(arn) {
        Some(policy) if policy.path == PATH_PREFIX => Err(invalid_input(format!(
            "Policy {arn} is reserved for a service-linked role."
        ))),
        _ => policy_with_arn(state, account, arn).ok_or_else(|| no_policy(arn)),
    }
}

/// The name and ARN of a managed policy.
pub(crate) fn name_and_arn(state: &State, id: &IamId) -> Option<(String, String)> {
    if let Some(built_in) = BuiltInPolicy::of(id) {
        return Some((built_in.name.to_owned(), built_in.arn()));
    }
    let row = state.iam_resource(id)?;
    Some((row.name.clone(), row.arn()))
}

pub(crate) async fn attach(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let arn = iam.form.required("PolicyArn")?;
    iam.edit(iam.target(kind)?, |state, row| {
        let policy = attachable(state, row.account, arn)?;
        row.attached_policies.insert(policy);
        row.close_disputes(&Setting::AttachedPolicy(policy));
        Ok(())
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn detach(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let arn = iam.form.required("PolicyArn")?;
    iam.edit(iam.target(kind)?, |state, row| {
        let policy = policy_with_arn(state, row.account, arn);
        let was_attached = match policy {
            Some(policy) => row.attached_policies.remove(&policy),
            None => false,
        };
        if was_attached {
            Ok(())
        } else if is_policy_arn(arn) {
            Err(KmsError::NotFound(format!("Policy {arn} was not found.")).into())
        } else {
            Err(no_policy(arn))
        }
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn list(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let prefix = iam.form.path_prefix()?;
    let is_under = |(name, arn): &(String, String)| {
        let path = arn
            .split_once(":policy")
            .and_then(|(_, rest)| rest.strip_suffix(name));
        path.is_some_and(|path| path.starts_with(prefix))
    };
    iam.read_resource(iam.target(kind)?, |state, row| {
        let mut attached: Vec<_> = row
            .attached_policies
            .iter()
            .filter_map(|id| name_and_arn(state, id))
            .filter(is_under)
            .collect();
        attached.sort();
        let entry =
            |(name, arn): (String, String)| ResponseValue::one("PolicyName", name).with("PolicyArn", arn);
        iam.page(
            "AttachedPolicies",
            attached.into_iter(),
            |(name, arn)| format!("{name} {arn}"),
            entry,
        )
    })
    .await
}
