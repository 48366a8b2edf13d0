//! The Pulse command, which advances log time and processes the deadlines that have passed.
//!
//! Log time moves to the lower median of the clock readings of a majority of nodes, and never goes back. A
//! single fast clock therefore cannot end a waiting period early: of two readings the earlier counts, and of
//! three the middle one. A slow clock only causes delay. A waiting period starts at the first Pulse after its
//! request, because log time can lag in an idle region.
//!
//! The proposer must ensure that the readings come from a majority. This module does not know the membership.

use crate::commands::Outcome;
use crate::commands::import::deletion::{Cause, delete_materials};
use crate::feature_level::{
    CANCELLATIONS_LEVEL, DELETION_NOTICES_LEVEL, MISSED_FAILBACK_LEVEL, TOMBSTONE_HISTORY_LEVEL,
};
use crate::limits::{
    ANSWER_RETENTION_MS, ANSWERS_PER_PULSE_MAX, EXPIRIES_PER_PULSE_MAX, IMPORT_TOKENS_PER_PULSE_MAX,
    KEYS_PER_PULSE_MAX, LOG_TIME_LAG_MS_MAX, READINGS_PER_PULSE_MAX,
};
use crate::model::command::Pulse;
use crate::model::key::{Deletion, DeletionDeadline, Key, KeyName};
use crate::model::multi_region::{Role, Tombstone};
use crate::model::rows::{Answer, Row, RowKey};
use crate::multi_region::keys::deletions::awaited_holder;
use crate::multi_region::keys::tombstones::put_tombstone;
use crate::multi_region::outbox::mark_dirty;
use crate::recovery::erasures::{as_protected_before_restore, cause_of_erasure};
use crate::recovery::lost_revocations::remove_revocations_in_force;
use crate::rules::keys::remove_key;
use crate::state::Deadline;
use crate::vocabulary::{ImportTokenId, Incarnation, MaterialId, NodeId, RegionName, Timestamp};
use crate::{Changes, Effect, KmsError, Reply, State};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Advances log time, and processes a limited number of due deadlines. A fenced region deletes no key or
/// material.
pub(crate) fn advance(state: &State, readings: &[(NodeId, Timestamp)]) -> Result<(Reply, Changes), KmsError> {
    let median = lower_median(readings)?;
    let mut region = state
        .region()
        .ok_or_else(|| KmsError::Bootstrap("the region is not bootstrapped".into()))?
        .as_ref()
        .clone();
    region.log_time = region.log_time.max(median);
    let log_time = region.log_time;

    let mut changes = Changes::none();
    changes.put(Row::Region(Arc::new(region)));

    // A fenced region deletes nothing: owners cannot cancel a deletion while it is fenced, and it may have
    // missed a cancellation.
    if state.check_fence().is_ok() {
        let started = start_waiting_periods(state, &mut changes, log_time);
        destroy_due_keys(
            state,
            &mut changes,
            log_time,
            KEYS_PER_PULSE_MAX.saturating_sub(started),
        );
        delete_expired_materials(state, &mut changes, log_time);
        remove_revocations_in_force(state, &mut changes);
    }

    drop_expired_import_parameters(state, &mut changes, log_time);
    request_rotations(state, &mut changes, log_time);
    drop_expired_answers(state, &mut changes, log_time);
    Ok((Reply::Pulsed { log_time }, changes))
}

/// The median of the readings, counting each node once. Of an even number, it returns the earlier of the
/// middle two.
fn lower_median(readings: &[(NodeId, Timestamp)]) -> Result<Timestamp, KmsError> {
    if readings.is_empty() || readings.len() > READINGS_PER_PULSE_MAX {
        return Err(KmsError::Validation(format!(
            "a Pulse must carry 1 to {READINGS_PER_PULSE_MAX} clock readings"
        )));
    }
    let mut by_node: BTreeMap<NodeId, Timestamp> = BTreeMap::new();
    for (node, reading) in readings {
        let counted = by_node.entry(*node).or_insert(*reading);
        *counted = (*counted).min(*reading);
    }
    let mut sorted: Vec<Timestamp> = by_node.into_values().collect();
    sorted.sort_unstable();
    Ok(sorted[(sorted.len() - 1) / 2])
}

/// Sets the deadlines of newly scheduled deletions, and returns how many it set.
fn start_waiting_periods(state: &State, changes: &mut Changes, log_time: Timestamp) -> usize {
    let keys = state.deletions_to_start().filter_map(|name| state.key(name));
    let mut started = 0;
    for key in keys.take(KEYS_PER_PULSE_MAX) {
        started += 1;
        let mut key = key.as_ref().clone();
        key.deletion = key.deletion.map(|deletion| Deletion {
            deadline: DeletionDeadline::At(log_time.plus_days(deletion.pending_window_days)),
            ..deletion
        });
        changes.put(Row::Key(Arc::new(key)));
    }
    started
}

fn destroy_due_keys(state: &State, changes: &mut Changes, log_time: Timestamp, keys_max: usize) {
    let due = due_deletions(state, log_time).filter_map(|name| state.key(name));
    for key in due.take(keys_max) {
        destroy(state, changes, key, log_time);
    }
}

fn due_deletions(state: &State, log_time: Timestamp) -> impl Iterator<Item = &KeyName> {
    state.due(log_time).filter_map(|deadline| match deadline {
        Deadline::Deletion(name) if may_delete(state, name) => Some(name),
        _ => None,
    })
}

/// Whether this site may complete a key's deletion. The index of deadlines sees only the key's row, which shows neither
/// the feature level nor the council's resolutions.
fn may_delete(state: &State, name: &KeyName) -> bool {
    state.key(name).is_some_and(|key| {
        let decides = !state.is_partner_copy(key) || key.was_destroyed() || state.has_dismissed_owner(key);
        // The row of an orphan looks settled until its claim starts.
        let is_orphan = key.owner().is_some() && !key.was_destroyed() && !state.has_role(key);
        // A site has recovered this KMIP object, and an operator has yet to decide. A replica waits too,
        // because it may have the only record of the recovery. Nobody can decide for an object that was
        // erased before.
        let is_disputed = key.kmip.is_some() && !key.disputes().is_empty() && !key.was_destroyed();
        decides
            && !((is_orphan || is_disputed) && state.has_level(CANCELLATIONS_LEVEL))
            && awaited_holder(state, key).is_none()
    })
}

/// Removes all of the key's rows. A multi-Region key leaves a tombstone, so that a delayed record cannot
/// re-create it.
fn destroy(state: &State, changes: &mut Changes, key: &Key, log_time: Timestamp) {
    let name = key.name;
    remove_key(state, changes, key, log_time);

    let converted = as_protected_before_restore(state, key);
    let key = converted.as_ref().unwrap_or(key);
    if let Some(mut tombstone) = tombstone(state, key, log_time) {
        // The last copy of the key is gone. Notify the other members, so that they can report the deletion if
        // this region is later restored from a backup.
        if key.owner().is_some()
            && let Some(copy) = key.multi_region.as_deref()
        {
            // The partners of a protected key keep their copies until this notice arrives.
            tombstone.abandoned = if state.has_role(key) {
                copy.record_recipients()
                    .map(|region| (region.clone(), Incarnation::ALL))
                    .collect()
            } else {
                BTreeMap::new()
            };
        } else if state.has_role(key) && state.has_level(DELETION_NOTICES_LEVEL) {
            let others = state.sites().filter(|peer| state.is_member(&peer.name));
            for peer in others {
                tombstone
                    .abandoned
                    .entry(peer.name.clone())
                    .or_insert(Incarnation::ALL);
            }
        }
        if let Some(peer) = &tombstone.report_to {
            changes.effect(Effect::Ship { peer: peer.clone() });
        }
        for peer in tombstone
            .abandoned
            .keys()
            .filter(|peer| state.peer(peer).is_some())
        {
            mark_dirty(state, changes, peer, name.into());
        }
        put_tombstone(state, changes, tombstone);
    }
}

/// Builds the tombstone of a multi-Region key. A replica must report its deletion to the recorded primary. A
/// primary has no replicas left, but may still owe notices to abandoned ones.
fn tombstone(state: &State, key: &Key, log_time: Timestamp) -> Option<Tombstone> {
    let multi_region = key.multi_region.as_deref()?;
    let report_to: Option<RegionName> = match multi_region.role {
        Role::Replica => Some(multi_region.epoch.region.clone()),
        Role::Primary => None,
    };
    let may_relay = key.is_replica() && state.has_level(TOMBSTONE_HISTORY_LEVEL);
    // A partner that has missed a failover needs the proofs to accept a successor's notice. If it has
    // missed a failback, the other partners relay them once the owner is lost.
    let is_protected = key.owner().is_some() && state.has_level(MISSED_FAILBACK_LEVEL);
    let needs_proofs = may_relay || is_protected || !multi_region.abandoned.is_empty();

    Some(Tombstone {
        key: key.name,
        incarnation: multi_region.incarnation,
        stamp: multi_region.stamp(),
        report_to,
        deleted_at: log_time,
        proofs: if needs_proofs {
            multi_region.proofs.clone()
        } else {
            Vec::new()
        },
        abandoned: match multi_region.role {
            Role::Primary => multi_region.abandoned.clone(),
            Role::Replica => BTreeMap::new(),
        },
        earlier: Vec::new(),
        deleted_by: cause_of_erasure(state, key),
    })
}

/// Deletes expired material in the same way as DeleteImportedKeyMaterial. A replica, or a primary in a
/// handover, deletes only the bytes of pending material and keeps its row.
fn delete_expired_materials(state: &State, changes: &mut Changes, log_time: Timestamp) {
    let mut by_key: BTreeMap<KeyName, Vec<MaterialId>> = BTreeMap::new();
    for (key, material) in expired_materials(state, log_time).take(EXPIRIES_PER_PULSE_MAX) {
        by_key.entry(key).or_default().push(material);
    }
    for (key, materials) in by_key {
        delete_materials(state, changes, &key, &materials, Cause::Expiry);
    }
}

fn expired_materials(state: &State, log_time: Timestamp) -> impl Iterator<Item = (KeyName, MaterialId)> {
    state.due(log_time).filter_map(|deadline| match deadline {
        Deadline::MaterialExpiry(key, material) => Some((*key, *material)),
        _ => None,
    })
}

fn drop_expired_import_parameters(state: &State, changes: &mut Changes, log_time: Timestamp) {
    for (key, id) in expired_import_parameters(state, log_time).take(IMPORT_TOKENS_PER_PULSE_MAX) {
        changes.remove(RowKey::ImportParameters(key, id));
    }
}

fn expired_import_parameters(
    state: &State,
    log_time: Timestamp,
) -> impl Iterator<Item = (KeyName, ImportTokenId)> {
    state.due(log_time).filter_map(|deadline| match deadline {
        Deadline::ImportParametersExpiry(key, id) => Some((*key, *id)),
        _ => None,
    })
}

/// Asks the leader to generate material for due rotations. A rotation stays due until its material arrives,
/// so the next Pulse repeats a lost effect.
fn request_rotations(state: &State, changes: &mut Changes, log_time: Timestamp) {
    let due = state.due(log_time).filter_map(|deadline| match deadline {
        Deadline::Rotation(name) => Some(*name),
        _ => None,
    });
    for key in due.take(KEYS_PER_PULSE_MAX) {
        changes.effect(Effect::GenerateRotationMaterial { key });
    }
}

fn drop_expired_answers(state: &State, changes: &mut Changes, log_time: Timestamp) {
    for answer in expired_answers(state, log_time).take(ANSWERS_PER_PULSE_MAX) {
        changes.remove(Row::Answer(Arc::clone(answer)).key());
    }
}

/// The cached replies that have expired at `log_time`, oldest first.
fn expired_answers(state: &State, log_time: Timestamp) -> impl Iterator<Item = &Arc<Answer>> {
    let limit = log_time.0.checked_sub(ANSWER_RETENTION_MS).map(Timestamp);
    limit.into_iter().flat_map(|limit| state.answers_until(limit))
}

impl State {
    /// Whether a node whose clock reads `now` should propose a Pulse: a waiting period must start, a deadline
    /// has passed, the last Pulse left work over, or log time lags. A node whose clock is far ahead would
    /// propose Pulses that have no effect, so the caller checks at most once a second.
    pub fn wants_pulse(&self, now: Timestamp) -> bool {
        if self.region().is_none() {
            return false;
        }
        let log_time = self.log_time();
        let has_deletions = self.deletions_to_start().next().is_some()
            || due_deletions(self, log_time).next().is_some()
            || expired_materials(self, log_time).next().is_some();
        (has_deletions && self.check_fence().is_ok())
            || now.since_ms(log_time) >= LOG_TIME_LAG_MS_MAX
            || self.deadline_between(log_time, now)
            || expired_import_parameters(self, log_time).next().is_some()
            || expired_answers(self, log_time).next().is_some()
    }
}

/// Advances log time and processes the due deadlines.
pub(crate) fn handle(state: &State, command: &Pulse) -> Outcome {
    advance(state, &command.readings)
}
