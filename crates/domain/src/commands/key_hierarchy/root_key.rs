//! The steps of a root key rotation. The proposer supplies the membership, which the state does not contain.

use super::refused;
use crate::model::key_hierarchy::{
    BeginRootKey, CommitRootKey, CompleteRootKey, ConfirmRootKey, FormerRootKey, KeyHierarchy,
    PROBLEM_CHARS_MAX, ROOT_KEYS_REMEMBERED_MAX, ROTATION_LIST_MAX, ReportRootKey, RootId, RootRotation,
    wrapping_root,
};
use crate::model::rows::{Region, Row};
use crate::rules::region::current_region;
use crate::vocabulary::{NodeId, Timestamp};
use crate::{Changes, KmsError, State};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn begin(
    state: &State,
    row: &mut KeyHierarchy,
    command: &BeginRootKey,
    now: Timestamp,
) -> Result<(), KmsError> {
    if row.root_rotation.is_some() || Some(command.old_key) != state.root_key_id() {
        return Err(refused(
            "another root key rotation has begun: `kmsctl region key-hierarchy` shows its progress",
        ));
    }
    // Nodes erase cancelled and former keys, so such a key must never become current.
    let is_used = command.new_key == command.old_key
        || row.cancelled_root_keys.contains(&command.new_key)
        || row.former_root_keys.iter().any(|key| key.id == command.new_key);
    if is_used {
        return Err(refused("the new root key has been used before"));
    }
    if command.shared_seals.len().max(command.unconfirmed_seals.len()) > ROTATION_LIST_MAX {
        return Err(refused(format!(
            "a rotation can name at most {ROTATION_LIST_MAX} seals"
        )));
    }
    row.root_rotation = Some(RootRotation {
        old_key: command.old_key,
        new_key: command.new_key,
        started_at: now,
        transfer_key_wrapped: Arc::clone(&command.transfer_key_wrapped),
        shared_seals: command.shared_seals.clone(),
        unconfirmed_seals: command.unconfirmed_seals.clone(),
        committed: false,
        // Decided now rather than at the commit: the log also keeps rejected commits, and one of those could
        // contain a wrapping key that retired during the rotation.
        destroys: row.destruction_needs_root_rotation(),
        reports: Vec::new(),
    });
    Ok(())
}

pub(super) fn confirm(row: &mut KeyHierarchy, command: &ConfirmRootKey) -> Result<(), KmsError> {
    let unconfirmed = &mut rotation_to(row, &command.new_key)?.unconfirmed_seals;
    unconfirmed.retain(|name| !command.seals.contains(name));
    Ok(())
}

pub(super) fn cancel(row: &mut KeyHierarchy, new_key: &RootId) -> Result<(), KmsError> {
    if rotation_to(row, new_key)?.committed {
        return Err(refused(
            "the rotation cannot be cancelled, because the region already uses the new root key",
        ));
    }
    row.root_rotation = None;
    remember(&mut row.cancelled_root_keys, *new_key);
    Ok(())
}

pub(super) fn report(row: &mut KeyHierarchy, command: &ReportRootKey) -> Result<(), KmsError> {
    let rotation = rotation_to(row, &command.new_key)?;
    let report = &command.report;
    if rotation.committed != command.committed {
        return Err(KmsError::StaleGuard);
    }
    rotation.reports.retain(|known| known.node_id != report.node_id);
    let problem_chars = report.problem.as_ref().map_or(0, |text| text.chars().count());
    if rotation.reports.len() >= ROTATION_LIST_MAX || problem_chars > PROBLEM_CHARS_MAX {
        return Err(refused("the report is too long, or too many nodes have reported"));
    }
    rotation.reports.push(report.clone());
    rotation.reports.sort_by_key(|known| known.node_id);
    Ok(())
}

/// Replaces every key that the root key wraps. The guard is stale unless the command covers exactly the keys
/// in the state, because one that it missed would be lost with the old root key.
pub(super) fn commit(
    state: &State,
    row: &mut KeyHierarchy,
    changes: &mut Changes,
    command: &CommitRootKey,
    now: Timestamp,
) -> Result<(), KmsError> {
    let rotation = rotation_to(row, &command.new_key)?;
    let is_ready =
        !rotation.committed && rotation.unconfirmed_seals.is_empty() && all_done(rotation, &command.members);
    let wrapping_keys = &command.wrapping_keys;
    let hpke_keys = &command.hpke_keys;
    let covers_state = wrapping_keys
        .iter()
        .map(|key| &key.id)
        .eq(state.wrapping_keys.keys())
        && hpke_keys.iter().map(|key| &key.id).eq(state.hpke_keys.keys());
    if !is_ready || !covers_state {
        return Err(KmsError::StaleGuard);
    }

    let is_new = |wrapped: &[u8]| wrapping_root(wrapped) == Some(command.new_key);
    let all_new = wrapping_keys
        .iter()
        .all(|key| key.root_key_id == command.new_key && is_new(&key.wrapped))
        && hpke_keys.iter().all(|key| is_new(&key.private_wrapped))
        && is_new(&command.signing_private_wrapped);
    if !all_new {
        return Err(refused("a key in the commit is not wrapped by the new root key"));
    }

    rotation.committed = true;
    rotation.reports.clear();
    let former = FormerRootKey {
        id: rotation.old_key,
        replaced_at: now,
    };
    remember(&mut row.former_root_keys, former);

    for key in wrapping_keys {
        changes.put(Row::WrappingKey(Arc::new(key.clone())));
    }
    for key in hpke_keys {
        changes.put(Row::HpkeKey(Arc::new(key.clone())));
    }
    changes.put(Row::Region(Arc::new(Region {
        signing_private_wrapped: Arc::clone(&command.signing_private_wrapped),
        ..current_region(state)?.clone()
    })));
    Ok(())
}

pub(super) fn complete(row: &mut KeyHierarchy, command: &CompleteRootKey) -> Result<(), KmsError> {
    let rotation = rotation_to(row, &command.new_key)?;
    if !rotation.committed || !all_done(rotation, &command.members) {
        return Err(KmsError::StaleGuard);
    }
    if rotation.destroys
        && let Some(destruction) = &row.destruction
    {
        row.destroyed_before = Some(destruction.started_at);
        row.destruction = None;
    }
    row.root_rotation = None;
    Ok(())
}

fn rotation_to<'a>(row: &'a mut KeyHierarchy, new_key: &RootId) -> Result<&'a mut RootRotation, KmsError> {
    let rotation = row.root_rotation.as_mut();
    rotation
        .filter(|rotation| rotation.new_key == *new_key)
        .ok_or_else(|| refused("that root key rotation has completed or was cancelled"))
}

fn all_done(rotation: &RootRotation, members: &BTreeSet<NodeId>) -> bool {
    !members.is_empty() && members.iter().all(|node_id| rotation.is_done(*node_id))
}

fn remember<T>(list: &mut Vec<T>, item: T) {
    if list.len() >= ROOT_KEYS_REMEMBERED_MAX {
        list.remove(0);
    }
    list.push(item);
}
