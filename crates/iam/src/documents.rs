//! Validates and renders policy documents. As in AWS, the size limits do not count white space.

use crate::{Iam, ResponseValue};
use kms_authz::key_policy::{display_principals, read_policy, stored_policy};
use kms_domain::model::policy_text::PolicyText;
use kms_domain::vocabulary::IamKind;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_policy::{Kind, counted_length};

/// The most characters in a managed policy.
pub(crate) const MANAGED_POLICY_CHARS_MAX: usize = 6_144;
/// The most characters in a role's trust policy.
pub(crate) const TRUST_POLICY_CHARS_MAX: usize = 2_048;

/// The most characters in all inline policies of one user, group or role together.
pub(crate) const fn inline_policy_chars_max(kind: IamKind) -> usize {
    match kind {
        IamKind::User => 2_048,
        IamKind::Group => 5_120,
        IamKind::Role | IamKind::Policy | IamKind::Provider => 10_240,
    }
}

impl Iam {
    /// Reads and validates the identity-based policy in `PolicyDocument`.
    pub fn policy_document(&self, chars_max: usize) -> Result<PolicyText, OperationError> {
        let text = self.form.required("PolicyDocument")?;
        read_policy(text, Kind::Identity)?;
        check_length(counted_length(text), chars_max)?;
        Ok(text.into())
    }

    /// Reads and validates a trust policy. Returns its stored form, in which users and roles are named by
    /// their unique ids.
    pub fn trust_policy(&self, state: &State, parameter: &str) -> Result<PolicyText, OperationError> {
        let text = self.form.required(parameter)?;
        let document = read_policy(text, Kind::Trust)?;
        check_length(counted_length(text), TRUST_POLICY_CHARS_MAX)?;
        if let Some(provider) = document.unrestricted_provider() {
            let provider: String = provider.chars().take(256).collect();
            return Err(KmsError::MalformedPolicyDocument(format!(
                "The trust policy admits any caller with a token from {provider}. Add a condition that only the \
                 intended callers meet, such as StringEquals on the sub claim."
            ))
            .into());
        }
        let owner = (self.account(), Kind::Trust);
        let stored = stored_policy(state, owner, text, &document)?;
        Ok(stored.into())
    }
}

pub(crate) fn check_length(chars: usize, chars_max: usize) -> Result<(), OperationError> {
    if chars > chars_max {
        return Err(
            KmsError::LimitExceeded(format!("Cannot exceed quota for PolicySize: {chars_max}")).into(),
        );
    }
    Ok(())
}

/// Renders a stored trust policy, with unique ids converted back to ARNs.
pub(crate) fn render_trust_policy(state: &State, stored: &str) -> ResponseValue {
    ResponseValue::Document(display_principals(state, stored))
}

pub(crate) fn render_document(text: &str) -> ResponseValue {
    ResponseValue::Document(text.to_owned())
}
