//! Empty responses for IAM features that do not exist here: passwords, MFA devices, certificates and instance
//! profiles. Tools query them before they read or delete a user or role.

use crate::{Iam, ResponseValue};
use kms_domain::KmsError;
use kms_domain::vocabulary::IamKind;
use kms_platform::errors::OperationError;

/// Returns an empty list, after validating the filters.
pub(crate) async fn list(iam: &Iam, member: &'static str) -> Result<ResponseValue, OperationError> {
    iam.form.path_prefix()?;
    iam.form
        .one_of("AssignmentStatus", &["Assigned", "Unassigned", "Any"])?;
    iam.authorize_on_account().await?;
    iam.page_in_order(member, Vec::new())
}

/// Returns an empty list for an existing user or role.
pub(crate) async fn list_of(
    iam: &Iam,
    (kind, member): (IamKind, &'static str),
) -> Result<ResponseValue, OperationError> {
    let target = match kind {
        IamKind::User => iam.user_or_caller()?,
        _ => iam.target(kind)?,
    };
    iam.read_resource(target, |_, _| iam.page_in_order(member, Vec::new()))
        .await
}

pub(crate) async fn service_specific_credentials(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let member = "ServiceSpecificCredentials";
    match (iam.form.flag("AllUsers")?, iam.form.get("UserName")) {
        (true, Some(_)) => Err(KmsError::Validation("AllUsers cannot be given with UserName".into()).into()),
        (true, None) => list(iam, member).await,
        (false, _) => list_of(iam, (IamKind::User, member)).await,
    }
}

/// Always fails with NoSuchEntity, because there are no passwords.
pub(crate) async fn password_policy(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.authorize_on_account().await?;
    let account = iam.account();
    let text = format!("The Password Policy with domain name {account} cannot be found.");
    Err(KmsError::NotFound(text).into())
}

/// Always fails with NoSuchEntity, because no user has a password.
pub(crate) async fn login_profile(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let user = iam.user_or_caller()?;
    iam.read_resource(user, |_, _| Ok(())).await?;
    let name = user.name;
    Err(KmsError::NotFound(format!("Login Profile for User {name} cannot be found.")).into())
}
