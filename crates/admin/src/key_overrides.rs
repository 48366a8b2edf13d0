//! Admin calls that change a key without its owner's permission. Each requires a reason, which is written to
//! the audit trail.

use crate::call::AdminCall;
use crate::identities::parse_field;
use kms_authz::Authorized;
use kms_domain::limits::REASON_CHARS_MAX;
use kms_domain::model::command::PutKeyPolicy;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::KeyArn;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use prost::Message;

impl AdminCall {
    /// Resets a key to the default policy, which delegates to the account's IAM policies. This recovers a key
    /// whose policy locks everyone out. The key's grants are kept.
    pub(crate) async fn reset_key_policy(
        &self,
        request: v1::ResetKeyPolicyRequest,
    ) -> Result<v1::ResetKeyPolicyResponse, OperationError> {
        let command = |key| {
            Command::PutKeyPolicy(PutKeyPolicy {
                key,
                policy: String::new(),
            })
        };
        self.override_key(&request, &request.key_arn, &request.reason, command)
            .await?;
        tracing::warn!(
            operator = self.operator(),
            key = %request.key_arn,
            reason = request.reason.trim(),
            "reset a key's policy to the default"
        );
        Ok(v1::ResetKeyPolicyResponse {})
    }

    /// Lets the owner cancel the deletion of a restored key that another region wrongly reported as deleted
    /// since the backup.
    pub(crate) async fn reprieve_key(
        &self,
        request: v1::ReprieveKeyRequest,
    ) -> Result<v1::ReprieveKeyResponse, OperationError> {
        self.override_key(&request, &request.key_arn, &request.reason, Command::ReprieveKey)
            .await?;
        tracing::warn!(
            operator = self.operator(),
            key = %request.key_arn,
            reason = request.reason.trim(),
            "allowed a key's owner to cancel its deletion"
        );
        Ok(v1::ReprieveKeyResponse {})
    }

    async fn override_key(
        &self,
        request: &impl Message,
        key_arn: &str,
        reason: &str,
        command: impl Fn(KeyName) -> Command,
    ) -> Result<(), OperationError> {
        let arn: KeyArn = parse_field("key_arn", key_arn)?;
        let key = KeyName {
            account: arn.account,
            key_id: arn.key_id,
        };
        check_reason(reason)?;

        let decide = |allowed: &Authorized| {
            let region = allowed.state().region().map(|region| &region.name);
            let owner = allowed.state().key(&key).and_then(|key| key.owner());
            if owner.or(region) != Some(&arn.region) {
                return Err(KmsError::KeyNotFound(arn.clone()).into());
            }
            if allowed.state().is_service_key(&key) {
                let text = "the key is managed by a service and cannot be changed";
                return Err(KmsError::UnsupportedOperation(text.into()).into());
            }
            Ok(AuthorizedChange::new(allowed, command(key)))
        };
        self.change(request, decide).await.map(drop)
    }
}

pub(crate) fn check_reason(reason: &str) -> Result<(), OperationError> {
    if !(1..=REASON_CHARS_MAX).contains(&reason.trim().chars().count()) {
        let text =
            format!("reason: must have 1 to {REASON_CHARS_MAX} characters; it is written to the audit trail");
        return Err(KmsError::Validation(text).into());
    }
    Ok(())
}
