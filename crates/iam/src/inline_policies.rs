//! The inline policies of users, groups and roles.

use crate::documents::{check_length, inline_policy_chars_max, render_document};
use crate::{Iam, ResponseValue};
use kms_domain::KmsError;
use kms_domain::model::setting::Setting;
use kms_domain::rules::iam::check_name;
use kms_domain::vocabulary::IamKind;
use kms_platform::errors::OperationError;
use kms_policy::counted_length;

fn not_found(name: &str, kind: IamKind) -> OperationError {
    let kind = kind.as_str();
    KmsError::NotFound(format!("The {kind} policy with name {name} cannot be found.")).into()
}

const fn name_of(kind: IamKind) -> &'static str {
    match kind {
        IamKind::User => "UserName",
        IamKind::Group => "GroupName",
        IamKind::Role | IamKind::Policy | IamKind::Provider => "RoleName",
    }
}

pub(crate) async fn put(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let name = iam.form.required("PolicyName")?;
    check_name(IamKind::Policy, name)?;
    let chars_max = inline_policy_chars_max(kind);
    let document = iam.policy_document(chars_max)?;
    iam.edit(iam.target(kind)?, |_, row| {
        row.inline_policies.insert(name.to_owned(), document.clone());
        row.close_disputes(&Setting::InlinePolicy(name.to_owned()));

        let chars = row
            .inline_policies
            .values()
            .map(|text| counted_length(text))
            .sum();
        check_length(chars, chars_max)
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn get(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let name = iam.form.required("PolicyName")?;
    iam.read_resource(iam.target(kind)?, |_, row| {
        let document = row
            .inline_policies
            .get(name)
            .ok_or_else(|| not_found(name, kind))?;
        Ok(ResponseValue::one(name_of(kind), row.name.as_str())
            .with("PolicyName", name)
            .with("PolicyDocument", render_document(document)))
    })
    .await
}

pub(crate) async fn list(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    iam.read_resource(iam.target(kind)?, |_, row| {
        let names = row.inline_policies.keys();
        iam.page(
            "PolicyNames",
            names,
            |name| (*name).clone(),
            |name| name.as_str().into(),
        )
    })
    .await
}

pub(crate) async fn delete(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    let name = iam.form.required("PolicyName")?;
    iam.edit(iam.target(kind)?, |_, row| {
        let removed = row.inline_policies.remove(name);
        removed.map(drop).ok_or_else(|| not_found(name, kind))
    })
    .await?;
    Ok(ResponseValue::none())
}
