//! Permissions boundaries of users and roles.

use crate::attached_policies::{attachable, name_and_arn};
use crate::{Iam, ResponseValue};
use kms_domain::model::iam::IamResource;
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::IamKind;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;

/// Renders the `PermissionsBoundary` member of a user or role.
pub(crate) fn render_boundary(state: &State, row: &IamResource) -> Option<ResponseValue> {
    let (_, arn) = name_and_arn(state, &row.boundary?)?;
    let kind = ResponseValue::one("PermissionsBoundaryType", "Policy");
    Some(kind.with("PermissionsBoundaryArn", arn))
}

impl Iam {
    /// Sets the resource's permissions boundary, if the request names one.
    pub fn apply_boundary(&self, state: &State, row: &mut IamResource) -> Result<(), OperationError> {
        if let Some(arn) = self.form.get("PermissionsBoundary") {
            row.boundary = Some(attachable(state, row.account, arn)?);
            row.close_disputes(&Setting::Boundary);
        }
        Ok(())
    }
}

pub(crate) async fn put(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    iam.form.required("PermissionsBoundary")?;
    let target = iam.target(kind)?;
    iam.edit(target, |state, row| iam.apply_boundary(state, row))
        .await?;
    Ok(ResponseValue::none())
}

pub(crate) async fn delete(iam: &Iam, kind: IamKind) -> Result<ResponseValue, OperationError> {
    iam.edit(iam.target(kind)?, |_, row| match row.boundary.take() {
        Some(_) => Ok(()),
        None => {
            let kind = kind.as_str();
            let name = &row.name;
            let text = format!("The permissions boundary of {kind} {name} cannot be found.");
            Err(KmsError::NotFound(text).into())
        }
    })
    .await?;
    Ok(ResponseValue::none())
}
