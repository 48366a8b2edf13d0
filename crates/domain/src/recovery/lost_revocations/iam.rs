//! The lost revocations of IAM resources, one for each setting.

use super::remedy::{Remedy, replace};
use crate::model::iam::IamResource;
use crate::model::lost_revocations::{LostIamSetting, NewerIamResource, Revocation};
use crate::model::setting::{Setting, Value, differences};
use crate::rules::restrictions::restricts;
use crate::vocabulary::IamId;
use crate::{Command, State};

/// Lists the revocations that lead from the restored version of a resource to `row`, which is in `later`.
pub(super) fn compare(restored: &State, later: &State, row: &IamResource) -> Vec<Revocation> {
    let held = match restored.iam_resource(&row.id) {
        Some(_) if row.deleted => return vec![Revocation::IamResource(row.id)],
        Some(held) => held,
        None if row.deleted => {
            let (id, arn) = (row.id, row.arn());
            return vec![Revocation::NewerIamResource(NewerIamResource { id, arn })];
        }
        None => return Vec::new(),
    };

    let before = held.settings();
    let after = row.settings();
    let changes = differences(&before, &after)
        .into_iter()
        .map(|setting| LostIamSetting {
            id: row.id,
            setting: setting.clone(),
            restored: before.get(setting).cloned(),
            later: after.get(setting).cloned(),
        });

    // Removals come first, so that they make room under the quotas.
    let mut revoking: Vec<_> = changes.filter(|change| can_revoke(later, change)).collect();
    revoking.sort_by_key(|change| change.later.is_some());
    revoking
        .into_iter()
        .map(|change| Revocation::IamSetting(Box::new(change)))
        .collect()
}

fn can_revoke(later: &State, change: &LostIamSetting) -> bool {
    match &change.setting {
        Setting::InlinePolicy(_)
        | Setting::AttachedPolicy(_)
        | Setting::Group(_)
        | Setting::Device(..)
        | Setting::ClientId(_) => {
            change.restored.is_some() || may_deny(later, &change.setting, change.later.as_ref())
        }
        Setting::Boundary => change.later.is_some(),
        Setting::Policy
        | Setting::TrustPolicy
        | Setting::KeySet
        | Setting::Thumbprints
        | Setting::Name
        | Setting::Tag(_) => true,
        Setting::SessionDuration
        | Setting::Description
        | Setting::Alias(_)
        | Setting::KmipState
        | Setting::Status => false,
    }
}

/// Whether the change writes a value, or removes a tag or a value that may have a Deny statement.
pub(super) fn can_grant(state: &State, change: &LostIamSetting) -> bool {
    change.later.is_some()
        || matches!(change.setting, Setting::Tag(_))
        || may_deny(state, &change.setting, change.restored.as_ref())
}

fn may_deny(state: &State, setting: &Setting, value: Option<&Value>) -> bool {
    value.is_some_and(|value| restricts(state, setting, value))
}

pub(super) fn remedy(state: &State, lost: &LostIamSetting) -> Option<Remedy> {
    let held = state.iam_resource(&lost.id).filter(|row| !row.deleted)?;
    let settings = held.settings();

    replace(
        settings.get(&lost.setting),
        lost.restored.as_ref(),
        lost.later.as_ref(),
        || {
            let mut row = IamResource::clone(held);
            row.set(&lost.setting, lost.later.clone());
            Command::PutIamResource(Box::new(row))
        },
    )
}

pub(super) fn describe(state: &State, lost: &LostIamSetting) -> String {
    let resource = name_of(state, &lost.id);
    let setting = match &lost.setting {
        Setting::AttachedPolicy(id) => format!("attached-policy:{}", name_of(state, id)),
        Setting::Group(id) => format!("group:{}", name_of(state, id)),
        setting => setting.to_string(),
    };

    match (&lost.restored, &lost.later) {
        (_, None) => format!("Remove {setting} from {resource}"),
        (None, Some(_)) => format!("Add {setting} to {resource}"),
        (Some(_), Some(_)) => format!("Replace {setting} of {resource}"),
    }
}

/// The ARN of a resource, or its id if the state lacks it.
pub(super) fn name_of(state: &State, id: &IamId) -> String {
    state
        .iam_resource(id)
        .map_or_else(|| id.to_string(), |row| row.arn())
}

pub(super) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::Policy(text) => Some(text.to_string()),
        Value::Text(text) => Some(text.clone()),
        Value::Reference(id) => Some(id.to_string()),
        Value::Present | Value::Seconds(_) | Value::KmipState(_) => None,
    }
}
