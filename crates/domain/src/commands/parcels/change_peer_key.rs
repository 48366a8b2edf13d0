//! Changes a lost region's copy of a multi-Region key. A stand-in changes its record of the copy, and queues the change
//! for its partners. The region itself applies it when it returns.

use crate::commands::Outcome;
use crate::limits::REPLACED_POLICIES_MAX;
use crate::model::error::StateProblem;
use crate::model::history::{Dispute, DisputeKind};
use crate::model::key::Key;
use crate::model::lost_revocations::Revocation;
use crate::model::multi_region::RecordId;
use crate::model::parcels::{AcceptParcel, ChangeKind};
use crate::model::peer_keys::{ChangePeerKey, KeyChange, PeerKey};
use crate::model::rows::Row;
use crate::model::setting::{Setting, Value};
use crate::multi_region::parcel_queue::queue;
use crate::rules::region::current_region;
use crate::rules::validation::{check_policy, check_text_bytes};
use crate::vocabulary::{KeyArn, RegionName};
use crate::{Changes, Effect, KmsError, Reply, State};
use std::sync::Arc;

/// Applies a caller's change.
pub(crate) fn handle(state: &State, command: &ChangePeerKey) -> Outcome {
    state.check_fence()?;
    command.change.policy.as_deref().map_or(Ok(()), check_policy)?;

    let mut changes = Changes::none();
    record_call(state, command, &mut changes)?;
    Ok((Reply::Done, changes))
}

/// Applies the changes in a partner's parcel. They belong to the parcel's own log entry, because two nodes may be applying
/// parcels concurrently, and an older change must not follow a newer one.
pub(super) fn apply_sent(
    state: &State,
    parcel: &AcceptParcel,
    changes: &mut Changes,
) -> Result<(), KmsError> {
    let mut unapplied = Vec::new();
    for ChangePeerKey { region, key, change } in &parcel.key_changes {
        change.policy.as_deref().map_or(Ok(()), check_policy)?;

        if *region != current_region(state)?.name {
            if let Some(row) = state.peer_keys.get(&(region.clone(), *key)) {
                changes.put(Row::PeerKey(Arc::new(row.after(change))));
            }
        } else if let Some(own) = state.key(key).filter(|own| own.has_regional_settings()) {
            unapplied.extend(change_own_copy(state, &parcel.from, own, change, changes));
        }
    }

    state.add_lost_revocations(changes, unapplied.into_iter().map(|lost| (lost, None)));
    Ok(())
}

/// Adds one call to the changes that the lost region has yet to make.
fn record_call(state: &State, command: &ChangePeerKey, changes: &mut Changes) -> Result<(), KmsError> {
    let ChangePeerKey { region, key, .. } = command;
    let (own, own_arn) = state.existing_key(key)?;
    let arn = KeyArn {
        region: region.clone(),
        ..own_arn.clone()
    };

    let stored = state.peer_keys.get(&(region.clone(), *key));
    let Some((stored, current)) = stored
        .zip(state.peer_key(region, key))
        .filter(|_| state.is_lost(region))
    else {
        return Err(KmsError::KeyNotFound(arn));
    };
    check_state(&current, &command.change, arn)?;
    if command.change.enabled == Some(true) && (!own.enabled || own.deletion.is_some()) {
        return Err(KmsError::UnsupportedOperation(format!(
            "The copy of this key in {0} serves the callers of {region}, and is not enabled. Enable it in {0} first.",
            own_arn.region
        )));
    }

    let mut change = stored.change.clone().unwrap_or_default();
    change.known = state.exchange(region).map_or(0, |row| row.received);
    change.enabled = command.change.enabled.or(change.enabled);
    if command.change.cancels_deletion {
        change.cancels_deletion = true;
        change.enabled = Some(false);
    }
    if let Some(policy) = &command.change.policy {
        change.policy = Some(policy.clone());

        // The region's own policies must stay in the list, however often they are replaced here.
        change.replaced_policies.truncate(REPLACED_POLICIES_MAX - 3);
        let known = [&stored.policy, &current.policy];
        for replaced in known.into_iter().chain(&stored.disputed_policy) {
            if !change.replaces(replaced) {
                change.replaced_policies.push(KeyChange::checksum(replaced));
            }
        }
    }

    changes.put(Row::PeerKey(Arc::new(PeerKey {
        change: Some(change),
        ..PeerKey::clone(stored)
    })));
    for partner in state.queued_partners() {
        queue(
            state,
            changes,
            partner,
            ChangeKind::ForLostRegion,
            RecordId::Key(*key),
        );
    }
    Ok(())
}

/// Checks that the state of the lost region's copy allows the call.
fn check_state(current: &PeerKey, change: &KeyChange, arn: KeyArn) -> Result<(), KmsError> {
    match current.deletion {
        None if change.cancels_deletion => Err(KmsError::InvalidState(arn, StateProblem::NotPendingDeletion)),
        Some(_) if change.enabled.is_some() => {
            Err(KmsError::InvalidState(arn, StateProblem::PendingDeletion))
        }
        _ => Ok(()),
    }
}

/// Makes the changes that callers have requested at `from` while this region was lost. Returns an item for the operator if
/// their policy cannot be applied.
fn change_own_copy(
    state: &State,
    from: &RegionName,
    own: &Key,
    change: &KeyChange,
    changes: &mut Changes,
) -> Option<Revocation> {
    // A change that the callers did not know of may be a revocation.
    let record = RecordId::Key(own.name);
    let queued = state
        .queued_changes
        .get(&(from.clone(), ChangeKind::Regional, record));
    let queued = queued.map_or(0, |queued| queued.requested);

    // One that was delivered while their parcel was on its way has left the queue, and may concern any key.
    let delivered = state.exchange(from).map_or(0, |row| row.delivered_request);
    let change = if queued.max(delivered) > change.known {
        change.without_gifts()
    } else {
        change.clone()
    };

    let mut key = own.clone();
    if change.cancels_deletion && !own.was_destroyed() {
        key.deletion = None;
    }
    if let Some(enabled) = change.enabled.filter(|_| key.deletion.is_none()) {
        key.enabled = enabled && !own.is_disabled_by_link();
    }

    let mut unapplied = None;
    if let Some(policy) = change.policy.as_ref().filter(|policy| **policy != own.policy) {
        let with_policy = Key {
            policy: policy.clone(),
            ..key.clone()
        };

        // A policy that the callers did not know of stays in force, but only one can be disputed.
        let is_current_unknown = !change.replaces(&own.policy);
        let is_disputed_unknown = own
            .disputed_policy()
            .is_some_and(|disputed| !change.replaces(disputed));
        let has_room = check_text_bytes(&with_policy).is_ok() && !(is_current_unknown && is_disputed_unknown);

        if own.link_in_force().is_none() && has_room {
            key = with_policy;
            if !is_disputed_unknown {
                key.close_disputes(&Setting::Policy);
            }
            if is_current_unknown {
                dispute_policy(state, own, &mut key);
            }
        } else {
            let advice = format!(
                "Check the policy of key {}: callers replaced it both here and at {from} during a failover, and the \
                 audit trail of {from} has the other one",
                own.name
            );
            unapplied = Some(Revocation::Manual(advice));
        }
    }

    if key != *own {
        key.raise_authz_revision();
        changes.put(Row::Key(Arc::new(key)));
        changes.effect(Effect::Evict {
            key: own.name,
            material: None,
        });
    }

    // The partner's record has the whole change, so it needs the result even if nothing has changed here.
    queue(state, changes, from, ChangeKind::Regional, record);
    unapplied
}

/// Keeps the policy of `own` in force beside that of `key`, whose authors did not know of it.
fn dispute_policy(state: &State, own: &Key, key: &mut Key) {
    let Some(region) = state.region() else {
        return;
    };

    let mut history = key.version().history;
    let edit = history.begin_edit(region.incarnation, key.edit_revision());
    history.disputes.push(Dispute {
        setting: Setting::Policy,
        value: Some(Value::Policy(own.policy.clone())),
        region: region.name.clone(),
        edit,
        kind: DisputeKind::Enforced,
    });
    key.set_history(Some(history.shared()));
}
