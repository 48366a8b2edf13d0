//! Gives a recovered key an administrator, if those in its policy were deleted too.
//!
//! The key returns disabled, so it would stay useless. Resetting the policy would also drop its Deny statements, and
//! let the account's IAM policies grant the key's use. One statement is added instead.

use kms_authz::key_policy::principal_exists;
use kms_authz::{PrincipalPolicies, SimulatedRequest};
use kms_domain::State;
use kms_domain::rules::validation::check_policy;
use kms_domain::vocabulary::KeyArn;
use kms_policy::{Document, Kind, PrincipalName};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// What the account needs to review the key, enable it and name its new administrators. None of these uses the key.
const ACTIONS: [&str; 4] = [
    "kms:DescribeKey",
    "kms:GetKeyPolicy",
    "kms:PutKeyPolicy",
    "kms:EnableKey",
];

/// A principal with either of these can put the key back into service.
const SUFFICIENT_ACTIONS: [&str; 2] = ["kms:EnableKey", "kms:PutKeyPolicy"];

/// Returns the stored `policy` with a statement that lets the key's account manage it, unless someone already can.
pub(super) fn with_administrator(state: &State, arn: &KeyArn, policy: &str) -> Option<String> {
    // The default policy is stored as an empty text, and delegates to the account.
    let mut document: Value = serde_json::from_str(policy).ok()?;
    let statements = document.get_mut("Statement")?;
    if !statements.is_array() {
        *statements = json!([statements.take()]);
    }
    let statements = statements.as_array_mut()?;

    // A statement that cannot be evaluated must not lead to more access.
    let may_admit = |statement: &Value| admits_administrator(state, arn, statement).unwrap_or(true);
    if statements.iter().any(may_admit) {
        return None;
    }

    statements.push(json!({
        "Sid": "ManageRecoveredKey",
        "Effect": "Allow",
        "Principal": {"AWS": format!("arn:aws:iam::{}:root", arn.account)},
        "Action": ACTIONS,
        "Resource": "*",
    }));
    Some(document.to_string()).filter(|amended| check_policy(amended).is_ok())
}

/// Whether the statement allows one of [`SUFFICIENT_ACTIONS`] to a principal that exists. Its conditions count as met,
/// because only a real request could show otherwise.
fn admits_administrator(state: &State, arn: &KeyArn, statement: &Value) -> Option<bool> {
    if statement["Effect"] != "Allow" {
        return Some(false);
    }
    let mut statement = statement.as_object()?.clone();
    statement.remove("Condition");

    if statement.contains_key("Principal") {
        let named = policy_of(&statement.clone().into())?;
        if !named.principals().any(|name| can_manage_keys(state, arn, name)) {
            return Some(false);
        }
    }

    statement.remove("NotPrincipal");
    statement.insert("Principal".to_owned(), "*".into());
    let for_anyone = policy_of(&statement.into())?;
    Some(SUFFICIENT_ACTIONS.iter().any(|action| {
        let request = SimulatedRequest {
            action,
            resource: &arn.to_string(),
            context: &BTreeMap::new(),
            resource_policy: Some(&for_anyone),
            resource_owner: None,
            caller_arn: None,
            documents: &[],
            boundary: None,
        };
        PrincipalPolicies::none(arn.account).simulate(&request).allowed
    }))
}

fn policy_of(statement: &Value) -> Option<Document> {
    let text = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    Document::parse(&text, Kind::Key).ok()
}

/// Whether the principal exists and belongs to the key's account. No other account can manage a key.
fn can_manage_keys(state: &State, arn: &KeyArn, name: &PrincipalName) -> bool {
    let account = arn.account.to_string();
    let is_of_account = match name {
        PrincipalName::Anyone => true,
        PrincipalName::Account(named) => *named == account,
        PrincipalName::Arn(named) => named.split(':').nth(4) == Some(account.as_str()),
        PrincipalName::Id(id) => id
            .parse()
            .ok()
            .and_then(|id| state.iam_resource(&id))
            .is_some_and(|row| row.account == arn.account),
        PrincipalName::Service(_) | PrincipalName::Federated(_) => false,
    };
    is_of_account && principal_exists(state, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statement_is_added_only_if_nobody_could_enable_the_key() {
        let arn: KeyArn = "arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
            .parse()
            .unwrap();
        let allow = |principal: &str, action: &str| json!({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": action, "Resource": "*"});
        let mut conditional = allow("111122223333", "kms:*");
        conditional["Condition"] = json!({"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}});

        for (statement, is_added) in [
            (allow("AIDAMWKTI4GVVST646POL", "kms:*"), true),
            (allow("444455556666", "kms:*"), true),
            (allow("111122223333", "kms:Decrypt"), true),
            (allow("111122223333", "kms:Enable*"), false),
            (allow("*", "kms:PutKeyPolicy"), false),
            (conditional, false),
        ] {
            let policy = json!({"Statement": statement}).to_string();
            let amended = with_administrator(&State::default(), &arn, &policy);
            assert_eq!(amended.is_some(), is_added, "{policy}");
        }
        assert_eq!(with_administrator(&State::default(), &arn, ""), None);
    }
}
