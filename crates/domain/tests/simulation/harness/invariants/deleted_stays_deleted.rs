//! A life of a copy that has ended does not come back, and a key that ended as a primary, hence everywhere, comes back
//! nowhere.

use super::{Invariant, Seen, key_changes};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::{Incarnation, RegionName};
use std::collections::BTreeSet;

#[derive(Default, Clone)]
pub(crate) struct DeletedStaysDeleted {
    lives: BTreeSet<(RegionName, KeyName, Incarnation)>,
    keys: BTreeSet<KeyName>,
}

impl Invariant for DeletedStaysDeleted {
    fn observe(&mut self, seen: &Seen<'_>) -> Result<(), String> {
        let here = &seen.here.name;
        if seen.here.restored {
            return Ok(());
        }
        for (before, after) in key_changes(seen) {
            if let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_ref()?))) {
                let life = (here.clone(), key.name, copy.incarnation);
                // A copy that was given up learns late of the end, and decides nothing meanwhile.
                let is_late = seen.here.is_given_up(&key.name) && copy.role == Role::Replica;
                if self.lives.contains(&life) || (self.keys.contains(&key.name) && !is_late) {
                    return Err(format!("deleted key {} reappeared in {here}", key.name.key_id));
                }
            } else if let Some((key, copy)) = before.and_then(|k| Some((k, k.multi_region.as_ref()?))) {
                self.lives.insert((here.clone(), key.name, copy.incarnation));
                if seen.here.state.tombstone(&key.name).is_none() {
                    return Err(format!("{} left no tombstone in {here}", key.name.key_id));
                }
                // A lost primary that its successor has abandoned ends alone, even if it never became a
                // replica.
                let is_abandoned = seen.here.given_up.contains(&(key.name, copy.incarnation))
                    && seen.here.state.ended_by(&copy.epoch).is_some();
                if copy.role == Role::Primary && !is_abandoned {
                    self.keys.insert(key.name);
                }
            }
        }
        Ok(())
    }
}
