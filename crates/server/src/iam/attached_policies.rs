//! Managed policies that are attached to users, groups and roles.

use super::editing::no_policy;
use super::{Answer, Iam};
use crate::errors::OperationError;
use kms_domain::iam::{BUILT_IN_POLICIES, BuiltInPolicy};
use kms_domain::vocabulary::{AccountId, IamId, IamKind};
use kms_domain::{KmsError, State};

/// The managed policy with this ARN: one of the account's, or one that every account has.
pub(super) fn policy_with_arn(state: &State, account: AccountId, arn: &str) -> Option<IamId> {
    if let Some(built_in) = BUILT_IN_POLICIES.iter().find(|policy| policy.arn() == arn) {
        return built_in.id();
    }
    let name = arn.rsplit('/').next()?;
    let row = state.iam_named(account, IamKind::Policy, name)?;
    (row.arn() == arn).then_some(row.id)
}

/// The name and ARN of a managed policy.
pub(super) fn name_and_arn(state: &State, id: &IamId) -> Option<(String, String)> {
    if let Some(built_in) = BuiltInPolicy::of(id) {
        return Some((built_in.name.to_owned(), built_in.arn()));
    }
    let row = state.iam_resource(id)?;
    Some((row.name.clone(), row.arn()))
}

pub(super) async fn attach(iam: &Iam, kind: IamKind) -> Result<Answer, OperationError> {
    let arn = iam.form.required("PolicyArn")?;
    iam.edit(iam.target(kind)?, |state, row| {
        let policy = policy_with_arn(state, row.account, arn).ok_or_else(|| no_policy(arn))?;
        row.attached_policies.insert(policy);
        Ok(())
    })
    .await?;
    Ok(Answer::none())
}

pub(super) async fn detach(iam: &Iam, kind: IamKind) -> Result<Answer, OperationError> {
    let arn = iam.form.required("PolicyArn")?;
    iam.edit(iam.target(kind)?, |state, row| {
        let policy = policy_with_arn(state, row.account, arn);
        match policy.is_some_and(|policy| row.attached_policies.remove(&policy)) {
            true => Ok(()),
            false => Err(KmsError::NotFound(format!("Policy {arn} was not found.")).into()),
        }
    })
    .await?;
    Ok(Answer::none())
}

pub(super) async fn list(iam: &Iam, kind: IamKind) -> Result<Answer, OperationError> {
    let prefix = iam.form.get("PathPrefix").unwrap_or("/");
    let is_under = |(name, arn): &(String, String)| {
        let path = arn
            .split_once(":policy")
            .and_then(|(_, rest)| rest.strip_suffix(name));
        path.is_some_and(|path| path.starts_with(prefix))
    };
    iam.look_at(iam.target(kind)?, |state, row| {
        let mut attached: Vec<_> = row
            .attached_policies
            .iter()
            .filter_map(|id| name_and_arn(state, id))
            .filter(is_under)
            .collect();
        attached.sort();
        let entry = |(name, arn): (String, String)| Answer::one("PolicyName", name).with("PolicyArn", arn);
        iam.page(
            "AttachedPolicies",
            attached.into_iter(),
            |(name, arn)| format!("{name} {arn}"),
            entry,
        )
    })
    .await
}
