//! The PutKeyPolicy operation.

use kms_domain::model::command::PutKeyPolicy;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::AuthorizedKey;
use kms_service::policies::SubmittedPolicy;
use kms_service::validation::{KeyForms, policy_name};
use kms_service::{Call, Service};

/// Replaces a key's policy, subject to the policy lockout safety check.
pub(crate) async fn put_key_policy(
    service: &Service,
    call: &Call,
    request: v1::PutKeyPolicyRequest,
) -> Result<v1::PutKeyPolicyResponse, OperationError> {
    policy_name(request.policy_name.as_deref())?;
    let given = SubmittedPolicy::read(Some(&request.policy))?;
    let given = given.ok_or_else(|| KmsError::Internal("the policy is missing after parsing".into()))?;

    // At a stand-in, the policy names the key by its ARN in the addressed region.
    let stored_text = |key: &AuthorizedKey| {
        let text = given.stored_text(key.state(), key.name().account);
        text.map(|text| text.replace(&key.arn().to_text(), &key.local_arn().to_text()))
    };

    service
        .change(
            call,
            &request,
            |authorizer| {
                let key = authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn)?;
                let stored_text = stored_text(&key)?;
                let bypass = request.bypass_policy_lockout_safety_check;
                authorizer.check_lockout(&key.resource(), &stored_text, bypass)?;
                Ok(key)
            },
            |key| {
                Ok(key.to_change(Command::PutKeyPolicy(PutKeyPolicy {
                    key: key.name(),
                    policy: stored_text(key)?,
                })))
            },
        )
        .await?;
    Ok(v1::PutKeyPolicyResponse {})
}
