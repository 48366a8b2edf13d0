//! Finds the IAM policies of a principal, and extends their statements to another region.

use kms_domain::State;
use kms_domain::model::iam::IamResource;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::vocabulary::{IamId, IamKind};
use serde_json::Value;
use std::iter::once;
use std::slice;

/// An inline or customer managed policy.
pub(super) struct IamPolicy<'s> {
    /// The managed policy, or the user, group or role that has the inline policy.
    pub(super) row: &'s IamResource,
    inline_name: Option<&'s str>,
    pub(super) text: &'s PolicyText,
}

impl<'s> IamPolicy<'s> {
    /// The identity-based policies, in the order in which decisions number them. Built-in ones are `None`.
    pub(super) fn all_of(state: &'s State, principal: &'s IamResource) -> Vec<Option<Self>> {
        let groups = principal
            .groups
            .iter()
            .filter_map(|id| state.iam_resource(id))
            .map(|row| &**row);
        let mut all = Vec::new();
        for row in once(principal).chain(groups) {
            for (name, text) in &row.inline_policies {
                all.push(Some(Self {
                    row,
                    inline_name: Some(name.as_str()),
                    text,
                }));
            }
            all.extend(row.attached_policies.iter().map(|id| Self::managed(state, *id)));
        }
        all
    }

    pub(super) fn boundary_of(state: &'s State, principal: &IamResource) -> Option<Self> {
        Self::managed(state, principal.boundary?)
    }

    fn managed(state: &'s State, id: IamId) -> Option<Self> {
        let row: &IamResource = state.iam_resource(&id)?;
        Some(Self {
            row,
            inline_name: None,
            text: row.document()?,
        })
    }

    pub(super) fn describe(&self) -> String {
        match self.inline_name {
            Some(name) => format!("the policy {name} of {}", self.row.arn()),
            None => self.row.arn(),
        }
    }

    /// The arguments of the `kmsctl` command that replaces the policy's document.
    pub(super) fn replacement(&self, document: &str) -> Vec<String> {
        let kind = match self.row.kind() {
            IamKind::Group => "Group",
            IamKind::Role => "Role",
            _ => "User",
        };
        let target = match self.inline_name {
            Some(name) => [
                format!("Put{kind}Policy"),
                format!("{kind}Name={}", self.row.name),
                format!("PolicyName={name}"),
            ],
            None => [
                "CreatePolicyVersion".to_owned(),
                format!("PolicyArn={}", self.row.arn()),
                "SetAsDefault=true".to_owned(),
            ],
        };
        once("iam".to_owned())
            .chain(target)
            .chain([format!("PolicyDocument={document}")])
            .collect()
    }
}

/// The elements of a list, which a policy may write without brackets if there is only one.
pub(super) fn elements(value: &Value) -> &[Value] {
    match value {
        Value::Array(values) => values.as_slice(),
        one => slice::from_ref(one),
    }
}

/// Adds `stand_in` wherever the resources or `aws:RequestedRegion` in this part of a policy name `lost`.
pub(super) fn add_region(part: &mut Value, lost: &str, stand_in: &str) {
    if let Value::Array(statements) = part {
        for statement in statements {
            add_region(statement, lost, stand_in);
        }
    }
    for (name, member) in part.as_object_mut().into_iter().flatten() {
        if !["resource", "notresource", "aws:requestedregion"].contains(&name.to_lowercase().as_str()) {
            add_region(member, lost, stand_in);
            continue;
        }
        let present = elements(member);
        let added: Vec<Value> = present
            .iter()
            .filter_map(|value| counterpart(value.as_str()?, lost, stand_in))
            .map(Value::String)
            .filter(|value| !present.contains(value))
            .collect();
        if !added.is_empty() {
            let all = present.iter().cloned().chain(added).collect();
            *member = Value::Array(all);
        }
    }
}

/// Translates a region or key ARN. A wildcard is narrowed, so that it omits the stand-in's single-Region keys.
fn counterpart(value: &str, lost: &str, stand_in: &str) -> Option<String> {
    if value == lost {
        return Some(stand_in.to_owned());
    }
    let rest = value
        .strip_prefix("arn:aws:kms:")?
        .strip_prefix(lost)?
        .strip_prefix(':')?;
    let (account, resource) = rest.split_once(':').unwrap_or((rest, "*"));
    let resource = if matches!(resource, "*" | "key/*") {
        "key/mrk-*"
    } else {
        resource
    };
    resource
        .starts_with("key/mrk")
        .then(|| format!("arn:aws:kms:{stand_in}:{account}:{resource}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn region_is_added_once_and_only_for_multi_region_keys() {
        let mut statement = json!({
            "Resource": ["arn:aws:kms:us:1:*", "arn:aws:kms:us:1:key/12ab", "arn:aws:kms:us-2:1:key/*"],
            "Condition": {"StringEquals": {"aws:RequestedRegion": "us", "kms:EncryptionContext:site": "us"}},
        });
        let mut expected = statement.clone();
        expected["Resource"]
            .as_array_mut()
            .unwrap()
            .push(json!("arn:aws:kms:eu:1:key/mrk-*"));
        expected["Condition"]["StringEquals"]["aws:RequestedRegion"] = json!(["us", "eu"]);
        for _ in 0..2 {
            add_region(&mut statement, "us", "eu");
            assert_eq!(statement, expected);
        }
    }
}
