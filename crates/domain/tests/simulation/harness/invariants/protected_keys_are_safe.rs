//! A partner erases its copy of a protected key only after the owner has deleted that version of the key, or has released the copy while
//! it held every used material. No copy removes the row of a used material otherwise, so its id is never lost.
//! A message schedules the owner's deletion only if it has completed one before, or once for each
//! that a successor has scheduled. A successor deletes a key or releases a copy only after the owner's dismissal. Either of them
//! waits for the full period before it deletes a key. Partners hide their copies, and witnesses have none.

use super::{AppliedEntry, Invariant, key_changes};
use kms_domain::model::key::{Key, KeyName, Material};
use kms_domain::model::multi_region::RecordStamp;
use kms_domain::state::LossStatus;
use kms_domain::vocabulary::{Incarnation, KeyReference, MaterialId, Timestamp};
use kms_domain::{Command, Row};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default, Clone)]
pub(crate) struct ProtectedKeysAreSafe {
    /// The newest record with which a site has deleted each key.
    deleted: BTreeMap<KeyName, RecordStamp>,
    /// The used materials that a primary had while it released a copy.
    released: BTreeSet<(KeyName, MaterialId)>,
    /// How often successors have scheduled each key's deletion.
    scheduled_by_successor: BTreeMap<KeyName, usize>,
    /// How often a message has scheduled it in each incarnation of the owner.
    scheduled_by_message: BTreeMap<(Incarnation, KeyName), usize>,
    /// The earliest log time at which each incarnation of a site may delete the key.
    earliest_deletion: BTreeMap<(Incarnation, KeyName), Timestamp>,
}

impl ProtectedKeysAreSafe {
    /// Records the start of a waiting period: the copy's deletion is new, or its owner has just been dismissed.
    fn record_waiting_period(&mut self, entry: &AppliedEntry<'_>, before: Option<&Key>, key: &Key) {
        let Some(deletion) = key.deletion else {
            return;
        };
        let state = &entry.here.state;
        let awaits_failback = |key: &Key| key.multi_region.iter().any(|copy| copy.lost_home.is_some());
        let is_successor = state.is_partner_copy(key) && !key.is_replica();
        let is_dismissal = is_successor && before.is_some_and(awaits_failback) && !awaits_failback(key);
        if !is_dismissal && before.is_some_and(|key| key.deletion.is_some()) {
            return;
        }

        if is_successor {
            *self.scheduled_by_successor.entry(key.name).or_default() += 1;
        }
        let earliest = state.log_time().plus_days(deletion.pending_window_days);
        self.earliest_deletion
            .insert((entry.here.region().incarnation, key.name), earliest);
    }

    /// Records the used materials that a primary has while it releases a copy.
    fn record_release(&mut self, entry: &AppliedEntry<'_>, key: &Key) {
        let state = &entry.here.state;
        if !state.is_active_primary(key) || key.multi_region.iter().all(|copy| copy.abandoned.is_empty()) {
            return;
        }

        for material in state.materials_of(key.name, 0) {
            if is_used(key, material) {
                self.released.insert((key.name, material.material_id));
            }
        }
    }

    fn record_deletion(&mut self, name: KeyName, stamp: RecordStamp) {
        let newest = self.deleted.remove(&name).max(Some(stamp));
        self.deleted.extend(newest.map(|stamp| (name, stamp)));
    }

    /// Records the deletions of an owner that was restored from before it protected the key.
    fn record_ordinary_deletions(&mut self, entry: &AppliedEntry<'_>) {
        for change in entry.changes {
            if let (Some(Row::Key(key)), None) = (&change.before, &change.after)
                && key.multi_region.is_none()
                && let Some(ended) = entry.here.state.tombstone(&key.name)
            {
                self.record_deletion(key.name, ended.stamp.clone());
            }
        }
    }

    fn has_waited(&self, entry: &AppliedEntry<'_>, name: KeyName) -> bool {
        let earliest = self
            .earliest_deletion
            .get(&(entry.here.region().incarnation, name));
        matches!(entry.proposal.command, Command::Pulse(_))
            && entry.here.state.check_fence().is_ok()
            && earliest.is_none_or(|earliest| *earliest <= entry.here.state.log_time())
    }

    /// Counts a deletion that a message has scheduled at the owner, and returns whether a successor had asked for it.
    fn count_scheduling_message(&mut self, entry: &AppliedEntry<'_>, name: KeyName) -> bool {
        let count = self
            .scheduled_by_message
            .entry((entry.here.region().incarnation, name))
            .or_default();
        *count += 1;
        *count <= self.scheduled_by_successor.get(&name).copied().unwrap_or(0)
    }
}

fn stamp_of(key: &Key) -> RecordStamp {
    key.multi_region.as_ref().unwrap().stamp()
}

/// Whether this copy of `key` knows that the material has been current at some site.
fn is_used(key: &Key, material: &Material) -> bool {
    key.imported_pending() != Some(material.material_id) || material.rotation_date.is_some()
}

/// The used materials whose rows the entry removes. `key` is the copy before the entry.
fn removed_materials(entry: &AppliedEntry<'_>, key: &Key) -> Vec<MaterialId> {
    let mut removed = Vec::new();
    for change in entry.changes {
        if let (Some(Row::Material(material)), None) = (&change.before, &change.after)
            && material.key == key.name
            && is_used(key, material)
        {
            removed.push(material.material_id);
        }
    }
    removed
}

impl Invariant for ProtectedKeysAreSafe {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let (state, here) = (&entry.here.state, &entry.here.name);
        let has_secret = |row: &Row| {
            matches!(row, Row::Key(_) | Row::Account(_) | Row::IamResource(_)) || !row.wrapped().is_empty()
        };
        if entry.here.region().is_witness
            && entry
                .changes
                .iter()
                .flat_map(|change| &change.after)
                .any(has_secret)
        {
            return Err(format!("the witness {here} stored a key or an identity"));
        }

        self.record_ordinary_deletions(entry);
        for (before, after) in key_changes(entry) {
            let Some(key) = after.or(before).filter(|key| key.owner().is_some()) else {
                continue;
            };
            let (name, command) = (key.name, &entry.proposal.command);
            if let Some(after) = after {
                self.record_waiting_period(entry, before.map(AsRef::as_ref), after);
            }

            let removed = before.map_or_else(Vec::new, |before| removed_materials(entry, before));
            if after.is_some() && !removed.is_empty() {
                return Err(format!(
                    "{here} removed a used material of the protected key {name}"
                ));
            }

            let is_dismissed = state.loss_status(key.owner().unwrap()) == LossStatus::Dismissed;
            if after.is_some() && (is_dismissed || !state.is_partner_copy(key)) {
                self.record_release(entry, key);
            }

            let is_allowed = match (state.is_partner_copy(key), after) {
                (true, Some(_)) => {
                    state
                        .resolve(name.account, &KeyReference::KeyId(name.key_id))
                        .is_err()
                        && state.aliases_of_key(&name).next().is_none()
                }
                (true, None) if is_dismissed && !key.is_replica() && matches!(command, Command::Pulse(_)) => {
                    self.record_deletion(name, stamp_of(key));
                    self.has_waited(entry, name)
                }
                (true, None) => {
                    self.deleted
                        .get(&name)
                        .is_some_and(|deleted| stamp_of(key) <= *deleted)
                        || removed.iter().all(|id| self.released.contains(&(name, *id)))
                }
                (false, Some(_)) => {
                    let is_scheduled =
                        key.deletion.is_some() && before.is_some_and(|key| key.deletion.is_none());
                    !is_scheduled
                        || matches!(command, Command::ScheduleKeyDeletion(_))
                        || (self.deleted.contains_key(&name) && key.was_destroyed())
                        || self.count_scheduling_message(entry, name)
                }
                (false, None) => {
                    let is_repeated = self.deleted.contains_key(&name);
                    self.record_deletion(name, stamp_of(key));
                    self.has_waited(entry, name) && (is_repeated || !key.is_replica())
                }
            };
            if !is_allowed {
                return Err(format!(
                    "{here} revealed, erased or scheduled the deletion of the protected key {name}"
                ));
            }
        }
        Ok(())
    }
}
