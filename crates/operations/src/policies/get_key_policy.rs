//! The GetKeyPolicy operation.

use kms_authz::key_policy::{POLICY_NAME, display_policy};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{KeyForms, policy_name};
use kms_service::{Call, Service};

/// Returns a key's policy, with principals shown as ARNs.
pub(crate) async fn get_key_policy(
    service: &Service,
    call: &Call,
    request: v1::GetKeyPolicyRequest,
) -> Result<v1::GetKeyPolicyResponse, OperationError> {
    service
        .read(call, |authorizer| {
            let key = authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn)?;
            policy_name(request.policy_name.as_deref())?;
            Ok(v1::GetKeyPolicyResponse {
                policy: display_policy(key.state(), &key.row().policy, key.name().account)
                    .replace(&key.local_arn().to_text(), &key.arn().to_text()),
                policy_name: POLICY_NAME.to_owned(),
            })
        })
        .await
}
