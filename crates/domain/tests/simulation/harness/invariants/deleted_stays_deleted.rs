//! A life of a copy that has ended does not come back, and a key that ended as a primary, hence everywhere, comes back
//! nowhere.

use super::{AppliedEntry, Invariant, key_changes};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::{Incarnation, RegionName};
use std::collections::BTreeSet;

#[derive(Default, Clone)]
pub(crate) struct DeletedStaysDeleted {
    deleted_copies: BTreeSet<(RegionName, KeyName, Incarnation)>,
    keys: BTreeSet<KeyName>,
}

impl Invariant for DeletedStaysDeleted {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let here = &entry.here.name;
        if entry.here.restored {
            return Ok(());
        }
        for (before, after) in key_changes(entry) {
            if let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_ref()?))) {
                let copy_id = (here.clone(), key.name, copy.incarnation);
                // A copy that was given up learns late of the end, and decides nothing meanwhile.
                let is_late = entry.here.is_abandoned(&key.name) && copy.role == Role::Replica;
                if self.deleted_copies.contains(&copy_id) || (self.keys.contains(&key.name) && !is_late) {
                    return Err(format!("deleted key {} reappeared in {here}", key.name.key_id));
                }
            } else if let Some((key, copy)) = before.and_then(|k| Some((k, k.multi_region.as_ref()?))) {
                self.deleted_copies
                    .insert((here.clone(), key.name, copy.incarnation));
                if entry.here.state.tombstone(&key.name).is_none() {
                    return Err(format!("{} left no tombstone in {here}", key.name.key_id));
                }
                // A lost primary that its successor has abandoned ends alone, even if it never became a
                // replica.
                let is_abandoned = entry
                    .here
                    .abandoned_copies
                    .contains(&(key.name, copy.incarnation))
                    && entry.here.state.ended_by(&copy.epoch).is_some();
                if copy.role == Role::Primary && !is_abandoned {
                    self.keys.insert(key.name);
                }
            }
        }
        Ok(())
    }
}
