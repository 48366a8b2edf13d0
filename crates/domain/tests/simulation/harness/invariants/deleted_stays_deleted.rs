//! A deleted incarnation of a copy never reappears. A multi-Region key whose primary was deleted is deleted
//! everywhere, and never reappears in any region. A key that an operator recovers is a new incarnation: it is
//! disabled, has no deletion date, and leaves its tombstone in place and below it.

use super::{AppliedEntry, Invariant, key_changes};
use kms_domain::Command;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::Incarnation;
use std::collections::BTreeSet;

#[derive(Default, Clone)]
pub(crate) struct DeletedStaysDeleted {
    /// Each starts with the incarnation of the region that deleted it, because a restore brings copies back.
    deleted_copies: BTreeSet<(Incarnation, KeyName, Incarnation)>,
    keys: BTreeSet<KeyName>,
}

impl Invariant for DeletedStaysDeleted {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let here = &entry.here.name;
        if matches!(entry.proposal.command, Command::RecoverKey(_)) {
            check_recovery(entry)?;
            for key in key_changes(entry).filter_map(|(_, after)| after) {
                self.keys.remove(&key.name);
            }
        }
        let site = entry.here.region().incarnation;
        for (before, after) in key_changes(entry) {
            if let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_deref()?))) {
                let copy_id = (site, key.name, copy.incarnation);
                // An abandoned copy learns of the deletion late, and changes no shared state meanwhile.
                let has_role = copy.role == Role::Primary && entry.here.state.ended_by(&copy.epoch).is_none();
                let is_late = entry.here.is_abandoned(&key.name) && !has_role;
                // So does a copy from a backup, unless every other region has forgotten the deletion too.
                let is_late = is_late || (entry.here.restored && before.is_some());
                if self.deleted_copies.contains(&copy_id) || (self.keys.contains(&key.name) && !is_late) {
                    return Err(format!("deleted key {} reappeared in {here}", key.name.key_id));
                }
            } else if let Some((key, copy)) = before.and_then(|k| Some((k, k.multi_region.as_deref()?))) {
                self.deleted_copies.insert((site, key.name, copy.incarnation));
                if entry.here.state.tombstone(&key.name).is_none() {
                    return Err(format!("{} left no tombstone in {here}", key.name.key_id));
                }
                // Deleting a lost primary that its successor has abandoned deletes only that copy, even if it
                // never became a replica.
                let is_abandoned = entry
                    .here
                    .abandoned_copies
                    .contains(&(key.name, copy.incarnation))
                    && entry.here.state.ended_by(&copy.epoch).is_some();
                // A protected key returns if its owner is lost before a partner has learned of the deletion. The
                // oracle checks that it is then disabled.
                let is_from_backup = entry.here.restored && copy.epoch.incarnation != site;
                if copy.role == Role::Primary && !is_abandoned && !is_from_backup && key.owner().is_none() {
                    self.keys.insert(key.name);
                }
            }
        }
        Ok(())
    }
}

fn check_recovery(entry: &AppliedEntry<'_>) -> Result<(), String> {
    for key in key_changes(entry).filter_map(|(_, after)| after) {
        let tombstone = entry.here.state.tombstone(&key.name);
        let is_new = tombstone
            .zip(key.multi_region.as_deref())
            .is_none_or(|(ended, copy)| ended.stamp < copy.stamp() && !ended.covers(copy.incarnation));
        let is_usable = key.enabled && !key.is_disabled_kmip_object();
        if !is_new || is_usable || key.deletion.is_some() {
            return Err(format!("{} did not return as a new, disabled key", key.name));
        }
    }
    Ok(())
}
