//! Removes AWS's service-linked roles from the policy of a key that is being adopted.
//!
//! Only AWS's own services assume those roles, so naming one affects no caller here. The name cannot stay, because a
//! stored policy refers to existing principals only, and must be valid when it is read and put again.

use serde_json::Value;

/// A policy without those roles.
pub(super) struct Trimmed {
    pub(super) text: String,
    /// The original position of each remaining statement.
    pub(super) positions: Vec<usize>,
    /// The ARN of each removed role, with the original position of its statement.
    pub(super) removed: Vec<(usize, String)>,
}

fn is_service_linked(arn: &str) -> bool {
    arn.contains(":role/aws-service-role/") || arn.contains(":assumed-role/AWSServiceRoleFor")
}

/// Removes the service-linked roles that do not exist here, and the statements that name only those. Returns `None`
/// if there is no such role, or no statement would remain. `text` must be a well-formed policy.
pub(super) fn trim(text: &str, exists: impl Fn(&str) -> bool) -> Option<Trimmed> {
    let mut policy: Value = serde_json::from_str(text).ok()?;
    let statements = policy.get_mut("Statement")?;

    let (mut kept, mut positions, mut removed) = (Vec::new(), Vec::new(), Vec::new());
    for (position, mut statement) in into_list(statements.take()).into_iter().enumerate() {
        let roles = take_roles(&mut statement, &exists);
        removed.extend(roles.into_iter().map(|arn| (position, arn)));
        if !names_nobody(&statement) {
            kept.push(statement);
            positions.push(position);
        }
    }
    if removed.is_empty() || kept.is_empty() {
        return None;
    }

    *statements = kept.into();
    Some(Trimmed {
        text: policy.to_string(),
        positions,
        removed,
    })
}

/// Removes the roles from a statement's `Principal`, and returns them.
fn take_roles(statement: &mut Value, exists: &impl Fn(&str) -> bool) -> Vec<String> {
    let Some(names) = statement.pointer_mut("/Principal/AWS") else {
        return Vec::new();
    };

    let (mut roles, mut others) = (Vec::new(), Vec::new());
    for name in into_list(names.clone()) {
        match name {
            Value::String(arn) if is_service_linked(&arn) && !exists(&arn) => roles.push(arn),
            other => others.push(other),
        }
    }
    if !roles.is_empty() {
        *names = others.into();
    }
    roles
}

fn names_nobody(statement: &Value) -> bool {
    let kinds = statement["Principal"].as_object();
    kinds.is_some_and(|kinds| {
        kinds
            .values()
            .all(|names| names.as_array().is_some_and(Vec::is_empty))
    })
}

/// A policy may have one value in the place of any list.
fn into_list(value: Value) -> Vec<Value> {
    match value {
        Value::Array(values) => values,
        single => vec![single],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const ROLE: &str = "arn:aws:iam::111122223333:role/aws-service-role/a.amazonaws.com/AWSServiceRoleForA";

    #[test]
    fn only_missing_roles_in_principal_elements_are_removed() {
        let alone = json!({ "Effect": "Allow", "Principal": { "AWS": ROLE } });
        let negated = json!({ "Effect": "Deny", "NotPrincipal": { "AWS": ROLE } });
        let shared = |names: Value| json!({ "Effect": "Deny", "Principal": { "AWS": names } });
        let policy =
            json!({ "Statement": [alone, negated, shared(json!([ROLE, "111122223333"]))] }).to_string();

        let trimmed = trim(&policy, |_| false).unwrap();
        let expected = json!({ "Statement": [negated, shared(json!(["111122223333"]))] });
        assert_eq!(trimmed.text, expected.to_string());
        assert_eq!(trimmed.positions, [1, 2]);
        assert_eq!(trimmed.removed, [(0, ROLE.to_owned()), (2, ROLE.to_owned())]);

        assert!(trim(&policy, |_| true).is_none());
        assert!(trim(&json!({ "Statement": alone }).to_string(), |_| false).is_none());
    }
}
