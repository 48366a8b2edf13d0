//! Finds the IAM settings that restrict a caller. Removing such a setting can add access.

use crate::State;
use crate::model::iam::{BuiltInPolicy, IamResource};
use crate::model::policy_text::PolicyText;
use crate::model::setting::{Setting, Value, differences};
use crate::vocabulary::{IamId, IamKind};
use kms_policy::{Document, Kind};

/// Whether the setting is a permissions boundary, or brings a Deny statement with it.
pub(crate) fn restricts(state: &State, setting: &Setting, value: &Value) -> bool {
    match (setting, value) {
        (Setting::Boundary, _) => true,
        (Setting::InlinePolicy(_), Value::Policy(text)) => denies(text),
        (Setting::AttachedPolicy(id), _) => policy_denies(state, id),
        (Setting::Group(id), _) => group_denies(state, id),
        _ => false,
    }
}

/// Whether `after` is `before` deleted, or without some settings that do not restrict.
pub(crate) fn only_removes_access(state: &State, before: &IamResource, after: &IamResource) -> bool {
    let old = before.settings();
    let new = after.settings();
    let is_removed_permission = |setting: &Setting| {
        // Removing a setting also ends its disputes, and thus their restrictions.
        let disputes = before
            .disputes()
            .iter()
            .filter(|dispute| dispute.setting == *setting);
        let mut values = disputes
            .filter_map(|dispute| dispute.value.as_ref())
            .chain(old.get(setting));
        !new.contains_key(setting) && !values.any(|value| restricts(state, setting, value))
    };

    let keeps_disputes = before.disputes() == after.disputes();
    after.deleted || (keeps_disputes && differences(&old, &new).into_iter().all(is_removed_permission))
}

fn denies(text: &PolicyText) -> bool {
    text.document(Kind::Identity).is_none_or(Document::has_deny)
}

/// Whether a managed policy has a Deny statement, or may have one after a dispute.
pub(crate) fn policy_denies(state: &State, id: &IamId) -> bool {
    if let Some(policy) = BuiltInPolicy::of(id) {
        return denies(&policy.document.into());
    }

    let policy = state.iam_resource(id);
    policy.is_some_and(|policy| !policy.disputes().is_empty() || policy.document().is_some_and(denies))
}

fn group_denies(state: &State, id: &IamId) -> bool {
    let Some(group) = state.iam_resource(id).filter(|row| row.kind() == IamKind::Group) else {
        return false;
    };
    !group.disputes().is_empty()
        || group.inline_policies.values().any(denies)
        || group
            .attached_policies
            .iter()
            .any(|policy| policy_denies(state, policy))
}
