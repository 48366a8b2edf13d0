//! Validates the key policies in requests and converts them to their stored form.

use crate::authorization::Authorizer;
use crate::validation::constraint;
use kms_authz::Resource;
use kms_authz::key_policy::{BYTE_ORDER_MARK_ADVICE, read_policy, stored_policy};
use kms_domain::rules::validation::check_policy;
use kms_domain::vocabulary::AccountId;
use kms_domain::{KmsError, State};
use kms_platform::errors::{Cause, OperationError};
use kms_policy::{Document, Kind};

/// A well-formed key policy from a request.
#[derive(Debug)]
pub struct SubmittedPolicy {
    text: String,
    document: Document,
}

impl SubmittedPolicy {
    /// Validates and parses a key policy. Returns `None` if the request has none.
    pub fn read(text: Option<&str>) -> Result<Option<Self>, KmsError> {
        let Some(text) = text else {
            return Ok(None);
        };
        if text.is_empty() {
            let limit = "Member must have length greater than or equal to 1";
            return Err(constraint("policy", "", limit));
        }
        if text.starts_with('\u{feff}') {
            return Err(constraint("policy", "", BYTE_ORDER_MARK_ADVICE));
        }
        let allowed = |c: char| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{ff}');
        if !text.chars().all(allowed) {
            let pattern =
                "Member must satisfy regular expression pattern: [\\u0009\\u000A\\u000D\\u0020-\\u00FF]+";
            return Err(constraint("policy", "", pattern));
        }
        check_policy(text)?;
        Ok(Some(Self {
            text: text.to_owned(),
            document: read_policy(text, Kind::Key)?,
        }))
    }

    /// Returns the text to store with a key of `account`.
    pub fn stored_text(&self, state: &State, account: AccountId) -> Result<String, KmsError> {
        stored_policy(state, (account, Kind::Key), &self.text, &self.document)
    }
}

/// Returns the text to store for an optional policy. An empty string stands for the default policy.
pub fn stored_or_default(
    given: Option<&SubmittedPolicy>,
    state: &State,
    account: AccountId,
) -> Result<String, KmsError> {
    given.map_or_else(|| Ok(String::new()), |given| given.stored_text(state, account))
}

impl Authorizer<'_> {
    /// The policy lockout safety check: rejects a policy that would deny the caller PutKeyPolicy, unless
    /// `bypass` is set.
    pub fn check_lockout(
        &self,
        on: &Resource,
        stored_text: &str,
        bypass: Option<bool>,
    ) -> Result<(), OperationError> {
        if stored_text.is_empty()
            || bypass == Some(true)
            || self.could_put_policy(on, &read_policy(stored_text, Kind::Key)?)
        {
            return Ok(());
        }
        let text = "The new key policy will not allow you to update the key policy in the future.";
        Err(OperationError::Caused(
            KmsError::MalformedPolicyDocument(text.into()),
            Cause::PolicyLockout,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::SubmittedPolicy;
    use kms_domain::KmsError;

    #[test]
    fn malformed_policy_is_rejected_with_its_location() {
        let refused = |text: &str| SubmittedPolicy::read(Some(text)).err();
        assert!(matches!(refused(""), Some(KmsError::Validation(_))));
        assert!(matches!(refused("{\u{100}}"), Some(KmsError::Validation(_))));
        let Some(KmsError::MalformedPolicyDocument(text)) = refused(r#"{"Statement":[{"Effect":"Permit"}]}"#)
        else {
            panic!("expected MalformedPolicyDocument");
        };
        assert!(text.contains("Statement[0].Effect"), "{text}");
        assert!(SubmittedPolicy::read(None).unwrap().is_none());
    }
}
