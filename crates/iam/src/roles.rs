//! Roles and their trust policies.

use crate::boundaries::render_boundary;
use crate::documents::render_trust_policy;
use crate::editing::changed_row;
use crate::form::invalid_input;
use crate::service_linked_roles::PATH_PREFIX;
use crate::tags::render_tags;
use crate::{Iam, ResponseValue};
use kms_domain::State;
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::IamKind;
use kms_platform::errors::OperationError;

/// The range of `MaxSessionDuration`, in seconds.
pub(crate) const SESSION_SECONDS: (u32, u32) = (3_600, 43_200);

pub(crate) fn render(state: &State, role: &IamResource, is_listed: bool) -> ResponseValue {
    let trust = role.trust.as_ref().map(|trust| render_trust_policy(state, trust));
    let answer = ResponseValue::one("Path", role.path.as_str())
        .with("RoleName", role.name.as_str())
        .with("RoleId", role.id.to_string())
        .with("Arn", role.arn())
        .with("CreateDate", role.creation_date)
        .with_some("AssumeRolePolicyDocument", trust)
        .with_some(
            "Description",
            Some(role.description.as_str()).filter(|text| !text.is_empty()),
        )
        .with("MaxSessionDuration", role.session_seconds_max as usize)
        .with_some("PermissionsBoundary", render_boundary(state, role));
    if is_listed || role.tags.is_empty() {
        answer
    } else {
        answer.with("Tags", render_tags(role))
    }
}

/// `RoleLastUsed`, which is empty for a role that has not been used.
pub(crate) fn render_last_use(iam: &Iam, role: &IamResource) -> ResponseValue {
    match iam.service.last_use(IdentityId::IamResource(role.id)) {
        Some(used) => ResponseValue::one("LastUsedDate", used.at).with("Region", used.region.as_str()),
        None => ResponseValue::none(),
    }
}

pub(crate) async fn create(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let target = iam.new_target(IamKind::Role, "RoleName")?;
    if target.path.starts_with(PATH_PREFIX) {
        return Err(invalid_input(format!(
            "The path prefix {PATH_PREFIX} is reserved for service-linked roles. Use CreateServiceLinkedRole."
        )));
    }
    let seconds = iam
        .form
        .number("MaxSessionDuration", SESSION_SECONDS, SESSION_SECONDS.0)?;
    let fill = |state: &State, row: &mut IamResource| {
        row.trust = Some(iam.trust_policy(state, "AssumeRolePolicyDocument")?);
        iam.form
            .description()?
            .unwrap_or_default()
            .clone_into(&mut row.description);
        row.session_seconds_max = seconds;
        iam.apply_boundary(state, row)
    };
    let role = iam.create(target, iam.form.tags()?, fill, |state, row| {
        render(state, row, false)
    });
    Ok(ResponseValue::one("Role", role.await?))
}

pub(crate) async fn get(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let role = iam.read_resource(iam.target(IamKind::Role)?, |state, row| {
        Ok(render(state, row, false).with("RoleLastUsed", render_last_use(iam, row)))
    });
    Ok(ResponseValue::one("Role", role.await?))
}

pub(crate) async fn list(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.list_all(IamKind::Role, "Roles", |state, row| render(state, row, true))
        .await
}

pub(crate) async fn update(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let seconds = iam.form.number("MaxSessionDuration", SESSION_SECONDS, 0)?;
    iam.edit(iam.target(IamKind::Role)?, |_, row| {
        if let Some(description) = iam.form.description()? {
            description.clone_into(&mut row.description);
        }
        if seconds > 0 {
            row.session_seconds_max = seconds;
            row.close_disputes(&Setting::SessionDuration);
        }
        Ok(())
    })
    .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn update_description(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let target = iam.target(IamKind::Role)?;
    let edit = |_: &State, row: &mut IamResource| {
        iam.form
            .description()?
            .unwrap_or_default()
            .clone_into(&mut row.description);
        Ok(())
    };
    let changed = iam.edit(target, edit).await?;
    let role = changed_row(&changed, target)?;
    Ok(ResponseValue::one("Role", render(changed.state(), &role, false)))
}

pub(crate) async fn update_trust(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.edit(iam.target(IamKind::Role)?, |state, row| {
        row.trust = Some(iam.trust_policy(state, "PolicyDocument")?);
        row.close_disputes(&Setting::TrustPolicy);
        Ok(())
    })
    .await?;
    Ok(ResponseValue::none())
}
