//! Validates the key policies in requests and converts them to their stored form.

use crate::Service;
use crate::authorization::Authorizer;
use crate::validation::constraint;
use kms_authz::Resource;
use kms_authz::key_policy::{BYTE_ORDER_MARK_ADVICE, read_policy, stored_policy};
use kms_domain::feature_level::{IAM_LEVEL, SESSIONS_BY_ID_LEVEL};
use kms_domain::rules::validation::check_policy;
use kms_domain::vocabulary::AccountId;
use kms_domain::{KmsError, State};
use kms_platform::errors::{Cause, OperationError};
use kms_policy::{Document, Kind};
use serde_json::Value;

/// A well-formed key policy from a request.
#[derive(Debug)]
pub struct SubmittedPolicy {
    text: String,
    document: Document,
    sessions_by_id: bool,
}

impl Service {
    /// Whether stored policies may refer to sessions by role id. This requires the feature level in this
    /// region and in every peer, because an older region would fail to match a Deny statement.
    pub fn stores_sessions_by_id(&self) -> bool {
        let state = &self.node.view().state;
        let reads = |level: Option<u32>| level.is_some_and(|level| level >= SESSIONS_BY_ID_LEVEL);
        let mut peers = state.sites();
        state.has_level(SESSIONS_BY_ID_LEVEL)
            && peers.all(|peer| reads(self.replication.feature_level(&peer.name)))
    }
}

impl SubmittedPolicy {
    /// Validates and parses a key policy. Returns `None` if the request has none.
    pub fn read(text: Option<&str>, sessions_by_id: bool) -> Result<Option<Self>, KmsError> {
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
            sessions_by_id,
        }))
    }

    /// Returns the text to store with a key of `account`.
    pub fn stored_text(&self, state: &State, account: AccountId) -> Result<String, KmsError> {
        if !state.has_level(IAM_LEVEL) && !is_default(&self.text, account) {
            return Err(KmsError::UnsupportedOperation(format!(
                "Key policies other than the default policy need feature level {IAM_LEVEL}, because older nodes \
                 would not enforce them. Upgrade all nodes of the region, then run `kmsctl region \
                 raise-feature-level`."
            )));
        }
        stored_policy(
            state,
            (account, Kind::Key),
            &self.text,
            &self.document,
            self.sessions_by_id,
        )
    }

    /// Whether the policy is equivalent to the default policy: it allows the account everything and has no
    /// other effect.
    pub fn is_default(&self, account: AccountId) -> bool {
        is_default(&self.text, account)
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

fn is_default(text: &str, account: AccountId) -> bool {
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    let each = |value: &Value| match value {
        Value::Array(values) => values.clone(),
        one => vec![one.clone()],
    };
    let root = format!("arn:aws:iam::{account}:root");
    let gives_all = |statement: &Value| {
        let is = |member: &str, wanted: &dyn Fn(&str) -> bool| {
            each(&statement[member])
                .iter()
                .any(|value| value.as_str().is_some_and(wanted))
        };
        let principals = statement["Principal"].as_object();
        let is_account = |value: &Value| {
            value
                .as_str()
                .is_some_and(|name| name == root || name == account.as_str())
        };
        statement["Effect"] == "Allow"
            && principals.is_some_and(|kinds| {
                kinds.len() == 1
                    && kinds
                        .get("AWS")
                        .is_some_and(|names| each(names).iter().all(is_account))
            })
            && is("Action", &|action| action.eq_ignore_ascii_case("kms:*"))
            && is("Resource", &|resource| resource == "*")
            && statement["Condition"]
                .as_object()
                .is_none_or(|conditions| conditions.is_empty())
    };
    let statements = each(&document["Statement"]);
    !statements.is_empty() && statements.iter().all(gives_all)
}

#[cfg(test)]
mod tests {
    use super::{SubmittedPolicy, is_default};
    use kms_authz::key_policy::default_policy;
    use kms_domain::KmsError;
    use kms_domain::vocabulary::AccountId;

    fn account() -> AccountId {
        "111122223333".parse().unwrap()
    }

    #[test]
    fn default_policy_is_recognized_in_any_spelling() {
        let policy = default_policy(account());
        let root = r#""arn:aws:iam::111122223333:root""#;
        for same in [
            policy.clone(),
            policy.replace(root, r#"["111122223333"]"#),
            policy.replace("kms:*", "KMS:*").replace("2012", "2008"),
            policy.split_whitespace().collect::<Vec<_>>().join(" "),
        ] {
            assert!(is_default(&same, account()), "{same}");
        }
        for other in [
            policy.replace("Allow\"", "Deny\""),
            policy.replace("kms:*", "kms:Decrypt"),
            policy.replace(":root", ":user/alice"),
            policy.replace("111122223333", "444455556666"),
            policy.replace(
                r#""Resource" : "*""#,
                r#""Resource":"*","Condition":{"Bool":{"a:b":"true"}}"#,
            ),
            "{}".to_owned(),
        ] {
            assert!(!is_default(&other, account()), "{other}");
        }
    }

    #[test]
    fn malformed_policy_is_rejected_with_its_location() {
        let refused = |text: &str| SubmittedPolicy::read(Some(text), true).err();
        assert!(matches!(refused(""), Some(KmsError::Validation(_))));
        assert!(matches!(refused("{\u{100}}"), Some(KmsError::Validation(_))));
        let Some(KmsError::MalformedPolicyDocument(text)) = refused(r#"{"Statement":[{"Effect":"Permit"}]}"#)
        else {
            panic!("expected MalformedPolicyDocument");
        };
        assert!(text.contains("Statement[0].Effect"), "{text}");
        assert!(SubmittedPolicy::read(None, true).unwrap().is_none());
    }
}
