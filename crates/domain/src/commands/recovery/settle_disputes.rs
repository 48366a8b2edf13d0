//! Decides disputed settings. This needs no permission from the policies, which may admit nobody.

use crate::commands::Outcome;
use crate::commands::identities::{put_iam_resource, set_access_key_status, set_account_status};
use crate::feature_level::PARCELS_LEVEL;
use crate::model::command::{SetAccessKeyStatus, SetAccountStatus};
use crate::model::history::{Dispute, DisputeKind, SettleDisputes};
use crate::model::iam::IamResource;
use crate::model::identity::IdentityId;
use crate::model::key::Key;
use crate::model::multi_region::RecordId;
use crate::model::setting::{Setting, Value};
use crate::multi_region::merging::keys::write_settings;
use crate::rules::identities::home_account;
use crate::{Changes, KmsError, State};

/// Closes the selected disputes, in the region that manages their row.
pub(crate) fn handle(state: &State, command: &SettleDisputes) -> Outcome {
    state.check_fence()?;
    let is_selected = |dispute: &&Dispute| {
        command
            .setting
            .as_ref()
            .is_none_or(|setting| *setting == dispute.setting)
    };
    let selected: Vec<&Dispute> = state
        .disputes_of(command.record)
        .iter()
        .filter(is_selected)
        .collect();

    // Discarding a row's additions must not bring back the permissions that they replaced.
    let is_adopted = |dispute: &&Dispute| {
        command.adopts || (dispute.kind == DisputeKind::Replaced && command.setting.is_none())
    };
    let adopted: Vec<&Dispute> = selected.iter().copied().filter(is_adopted).collect();
    check_unambiguous(&adopted)?;

    match command.record {
        RecordId::Key(name) if !selected.is_empty() => {
            settle_key(state, state.existing_key(&name)?.0, &selected, &adopted)
        }
        RecordId::Identity(IdentityId::IamResource(id))
            if !selected.is_empty()
                && let Some(held) = state.iam_resource(&id) =>
        {
            settle_resource(state, held, &selected, &adopted)
        }
        RecordId::Identity(IdentityId::Account(id)) if !selected.is_empty() => {
            let enabled = command.adopts;
            set_account_status::handle(state, &SetAccountStatus { id, enabled })
        }
        RecordId::Identity(IdentityId::AccessKey(id)) if !selected.is_empty() => {
            let enabled = command.adopts;
            set_access_key_status::handle(state, &SetAccessKeyStatus { id, enabled })
        }
        _ => Err(KmsError::Validation(
            "there is no such dispute; `kmsctl disaster review` lists the open ones".into(),
        )),
    }
}

fn check_unambiguous(adopted: &[&Dispute]) -> Result<(), KmsError> {
    for dispute in adopted {
        if adopted
            .iter()
            .any(|other| other.setting == dispute.setting && other.value != dispute.value)
        {
            return Err(KmsError::Validation(format!(
                "several regions returned different values for {}. Set the right value through the API, or \
                 discard them all",
                dispute.setting
            )));
        }
    }
    Ok(())
}

fn settle_resource(
    state: &State,
    held: &IamResource,
    selected: &[&Dispute],
    adopted: &[&Dispute],
) -> Outcome {
    home_account(state, held.account)?;

    let mut row = held.clone();
    for dispute in adopted {
        row.set(&dispute.setting, dispute.value.clone());
    }
    for dispute in selected {
        check_target_exists(state, &row, &dispute.setting)?;
        row.close_disputes(&dispute.setting);
    }
    put_iam_resource::store(state, &row)
}

/// Refuses to keep or adopt a deleted policy or group. It would deny every call, and IAM could not remove it,
/// because callers identify it by its name. A boundary can be removed without its name.
fn check_target_exists(state: &State, row: &IamResource, setting: &Setting) -> Result<(), KmsError> {
    if *setting != Setting::Boundary && state.refers_to_deleted(setting, row.settings().get(setting)) {
        return Err(KmsError::Validation(format!(
            "{setting} refers to a deleted policy or group, and would deny every call. Replace it through the \
             API if you need it, and make the other choice for it with `--setting {setting}`"
        )));
    }
    Ok(())
}

fn settle_key(state: &State, held: &Key, selected: &[&Dispute], adopted: &[&Dispute]) -> Outcome {
    if let Some(copy) = &held.multi_region
        && held.shares_settings()
        && !state.is_active_primary(held)
    {
        return Err(KmsError::UnsupportedOperation(format!(
            "only the active primary of key {} can settle its disputes, and the recorded primary is {}",
            held.name.key_id, copy.epoch.region
        )));
    }

    let mut key = held.clone();
    for dispute in adopted {
        check_alias_is_free(state, held, dispute)?;
        key.set(&dispute.setting, adopted_value(state, held, dispute));
    }
    for dispute in selected {
        key.close_disputes(&dispute.setting);
    }
    if let Some(object) = key.kmip_object() {
        state.check_kmip_labels(&key.name, object)?;
    }

    let mut changes = Changes::none();
    let reply = write_settings(state, &mut changes, held, key)?;
    Ok((reply, changes))
}

/// The value of a dispute, except that the recovery of a KMIP object keeps a compromise that it did not know
/// of.
fn adopted_value(state: &State, held: &Key, dispute: &Dispute) -> Option<Value> {
    if let Some(Value::KmipState(returned)) = &dispute.value
        && let Some(object) = held.recorded_kmip_object()
        && object.compromise_date.is_some()
        && returned.compromise_date.is_none()
        && state.has_level(PARCELS_LEVEL)
    {
        return Some(Value::KmipState(Box::new(object.recovered(state.log_time()))));
    }
    dispute.value.clone()
}

/// Refuses to adopt an alias that would have no effect, because an alias is never taken from another key.
fn check_alias_is_free(state: &State, key: &Key, dispute: &Dispute) -> Result<(), KmsError> {
    let Setting::Alias(alias) = &dispute.setting else {
        return Ok(());
    };

    let holders = state.alias_holders(&key.name, alias);
    let is_taken = dispute.value.is_some() && holders.iter().any(|holder| *holder != key.name);
    if is_taken || key.link().is_none() {
        return Err(KmsError::Validation(format!(
            "{alias} names another key, or this key is no longer linked. Change the alias through the API, or \
             discard the dispute"
        )));
    }
    Ok(())
}
