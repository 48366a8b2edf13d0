//! Records each local change to a replicated setting in its row's history. This compares the rows after
//! every command, so no handler can forget it.

use crate::feature_level::KEPT_REVOCATIONS_LEVEL;
use crate::model::history::{Dispute, FENCED_REVISION, History, Version};
use crate::model::iam::IamResource;
use crate::model::key::Key;
use crate::model::rows::Region;
use crate::model::setting::{Setting, Settings, differences};
use crate::{Changes, Command, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Updates the history of every key and IAM resource in `changes`.
pub(crate) fn record_edits(state: &State, command: &Command, changes: &mut Changes) {
    let Some(region) = state.region() else {
        return;
    };
    if !state.has_level(KEPT_REVOCATIONS_LEVEL) {
        return;
    }

    // Changes from another region arrive with their history. A policy in a parcel says which ones it
    // replaces, and must end no other dispute.
    let is_local = !matches!(
        command,
        Command::AcceptShipment(_)
            | Command::NoteReceipt(_)
            | Command::AcceptIdentity(_)
            | Command::AcceptParcel(_)
    );
    for key in changes.keys_mut() {
        begin_key_history(state, command, key);
        if is_local {
            record_key_edit(state, region, key);
        }
    }

    if is_local {
        for row in changes.iam_resources_mut() {
            record_iam_edit(state, region, Arc::make_mut(row));
        }
    }
}

/// Gives a primary that shares its settings a history, if it has none yet.
fn begin_key_history(state: &State, command: &Command, key: &mut Arc<Key>) {
    if key.history().is_some() || key.is_replica() || !key.shares_settings() {
        return;
    }

    let before = state.key(&key.name).filter(|held| held.multi_region.is_some());
    let base = match before {
        None => 0,
        // A handover can bring newer settings than this copy had.
        Some(_) if matches!(command, Command::AcceptShipment(_)) => key.edit_revision(),
        Some(held) => held.edit_revision(),
    };
    Arc::make_mut(key).set_history(Some(History::starting_at(base).shared()));
}

fn record_key_edit(state: &State, region: &Region, key: &mut Arc<Key>) {
    let before = state.key(&key.name).filter(|held| held.multi_region.is_some());
    let Some((before, history)) = before.zip(key.history()) else {
        return;
    };
    let edited = edited_settings(&before.version(), &key.settings(), key.disputes());
    if edited.is_empty() {
        return;
    }

    let mut history = History::clone(history);
    let revision = if region.fenced {
        FENCED_REVISION
    } else {
        key.edit_revision()
    };
    let edit = history.begin_edit(region.incarnation, revision);
    for setting in &edited {
        let holders = match setting {
            Setting::Alias(alias) => state.alias_holders(&key.name, alias),
            _ => Vec::new(),
        };
        history.record(setting, edit, holders.iter().any(|holder| *holder != key.name));
    }

    // An edit ends the earlier disputes about its setting, but not one that the command itself has opened.
    let is_opened =
        |dispute: &&Dispute| edited.contains(&dispute.setting) && !before.disputes().contains(dispute);
    history
        .disputes
        .extend(key.disputes().iter().filter(is_opened).cloned());

    Arc::make_mut(key).set_history(Some(history.shared()));
}

fn record_iam_edit(state: &State, region: &Region, row: &mut IamResource) {
    if row.deleted {
        row.history = None;
        return;
    }
    let Some(held) = state.iam_resource(&row.id) else {
        row.history = Some(History::starting_at(row.changed).shared());
        return;
    };

    // The history in a command counts only for the disputes that it closes.
    let before = held.version();
    let open = if row.history.is_some() {
        row.disputes()
    } else {
        held.disputes()
    };
    let edited = edited_settings(&before, &row.settings(), open);

    // A takeover changes the revision, but is not an edit.
    let mut history = before.history;
    if row.changed != held.changed || !edited.is_empty() {
        row.changed = row.revision;
        let revision = if region.fenced {
            FENCED_REVISION
        } else {
            row.revision
        };
        let edit = history.begin_edit(region.incarnation, revision);
        for setting in &edited {
            history.record(setting, edit, false);
        }
    }
    row.history = Some(history.shared());
}

/// The settings that a command has changed, or whose disputes it has closed.
fn edited_settings(before: &Version, after: &Settings, open: &[Dispute]) -> BTreeSet<Setting> {
    let closed = before
        .history
        .disputes
        .iter()
        .filter(|dispute| !open.contains(dispute));
    let changed = differences(&before.settings, after);
    closed
        .map(|dispute| &dispute.setting)
        .chain(changed)
        .cloned()
        .collect()
}
