//! Reads and updates the rows of a key while a command collects its changes.

use crate::key_states::check_state;
use crate::limits::HANDOVER_WAIT_MS;
use crate::model::key::{DeletionDeadline, Key, KeyName};
use crate::model::key_store::DeletedHsmKey;
use crate::model::multi_region::RecordId;
use crate::model::rows::{Row, RowKey};
use crate::vocabulary::Timestamp;
use crate::{Changes, Effect, KeyState, KmsError, Operation, State};
use std::sync::Arc;

/// Applies `change` to a clone of the key, and adds the result to `changes`.
pub(crate) fn replace_key(changes: &mut Changes, key: &Key, change: impl FnOnce(&mut Key)) {
    let mut key = key.clone();
    change(&mut key);
    changes.put(Row::Key(Arc::new(key)));
}

/// Looks up a key and checks its state for an operation that revokes access, such as DisableKey. A handover
/// blocks such an operation only for [`HANDOVER_WAIT_MS`], because revoking access must not depend on
/// another region.
pub(crate) fn key_for_revocation<'a>(
    state: &'a State,
    name: &KeyName,
    operation: Operation,
) -> Result<&'a Arc<Key>, KmsError> {
    let (key, arn) = state.existing_key(name)?;
    key.check_not_kmip(&arn)?;
    let handover = key.multi_region.as_deref().and_then(|m| m.handover.as_ref());
    let waited_ms = handover.map_or(0, |h| state.log_time().since_ms(h.since));
    if key.state() == KeyState::Updating && waited_ms >= HANDOVER_WAIT_MS {
        return Ok(key);
    }
    check_state(state, key, operation, &arn)?;
    Ok(key)
}

/// Returns the key as it will be once `changes` are written.
pub(crate) fn key_after(state: &State, changes: &Changes, name: &KeyName) -> Option<Arc<Key>> {
    match changes.pending(&RowKey::Key(*name)) {
        Some(Some(Row::Key(key))) => Some(Arc::clone(key)),
        Some(_) => None,
        None => state.key(name).cloned(),
    }
}

/// Raises the `authz` revision if anything that state checks read has changed. A log entry raises it by at
/// most one, which keeps the revisions of a re-created key above those of its predecessor.
pub(crate) fn count_authz_change(before: &Key, after: &mut Key) {
    let checked = |key: &Key| {
        let copy = key.multi_region.as_deref();
        let handover = copy.and_then(|m| m.handover.clone());
        let import = (key.import.clone(), key.awaits_import());
        (key.deletion, copy.map(|m| (m.role, m.creating)), handover, import)
    };
    if checked(before) != checked(after) || before.kmip_object() != after.kmip_object() {
        after.revisions.authz = before.revisions.authz.saturating_add(1);
    }
}

/// Starts the waiting period at the next Pulse, if the key's deletion was waiting for its replicas.
pub(crate) fn start_waiting_period(key: &mut Key, time: Timestamp) {
    if let Some(deletion) = &mut key.deletion
        && deletion.deadline == DeletionDeadline::AwaitingReplicas
    {
        deletion.deadline = DeletionDeadline::StartsAtNextPulse;
        deletion.shown_date = Some(time.plus_days(deletion.pending_window_days));
    }
}

/// Removes all of the key's rows.
pub(crate) fn remove_key(state: &State, changes: &mut Changes, key: &Key, log_time: Timestamp) {
    let name = key.name;
    changes.remove(RowKey::Key(name));
    for material in state.materials_of(name, 0) {
        changes.remove(RowKey::Material(name, material.material_id));
    }
    for alias in state.aliases_of_key(&name) {
        changes.remove(RowKey::Alias(name.account, alias.clone()));
    }
    for parameters in state.import_parameters_of(name) {
        changes.remove(RowKey::ImportParameters(name, parameters.id));
    }
    for grant in state.grants_on(name) {
        changes.remove(RowKey::Grant(name, grant.id));
    }
    remove_ended_grants(state, changes, key);
    changes.remove(RowKey::KeyUsage(name));

    if let Some((store, material_id)) = state.key_store_of(key).zip(key.current_material)
        && store.hsm().is_some()
    {
        changes.remove(RowKey::EncryptionCount(name));
        changes.put(Row::DeletedHsmKey(Arc::new(DeletedHsmKey {
            store: store.id,
            key: name,
            material_id,
            deleted_at: log_time,
        })));
    }

    changes.remove(RowKey::Aside(name));
    for peer in state.peers() {
        if state.outbox_row(&peer.name, &name.into()).is_some() {
            changes.remove(RowKey::Outbox(peer.name.clone(), name.into()));
        }
    }

    changes.effect(Effect::Evict {
        key: name,
        material: None,
    });
}

/// Removes the ranges of a key's ended grants, except those that a peer lacks. A failover may bring the key back
/// from that peer, and its grants must then stay ended.
fn remove_ended_grants(state: &State, changes: &mut Changes, key: &Key) {
    let name = key.name;
    // A copy that is being released receives no grants, but can still take the key over.
    let has_released_copy = key.multi_region.iter().any(|copy| !copy.abandoned.is_empty());

    for range in state.ended_grants(name) {
        let record = RecordId::EndedGrants(name, range.first);
        let mut is_acknowledged = !has_released_copy;
        for peer in state.peers() {
            is_acknowledged &= !state.is_range_queued(&peer.name, &range);
            changes.remove(RowKey::Outbox(peer.name.clone(), record));
        }

        if is_acknowledged {
            changes.remove(RowKey::EndedGrants(name, range.first));
        }
    }
}
