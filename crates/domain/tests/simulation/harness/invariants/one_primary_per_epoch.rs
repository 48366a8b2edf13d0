//! At most one region holds the primary role of a key in any epoch.
//!
//! The check is stronger: each epoch counter has only one holder ever, and at most one region acts as primary
//! at any moment. A lost region that does not know of its loss may keep acting as primary, but is not
//! counted, because no other region accepts its changes.

use super::{AppliedEntry, Invariant, has_split_brain, key_changes};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{MultiRegion, Role};
use kms_domain::vocabulary::RegionName;
use std::collections::BTreeMap;

#[derive(Default, Clone)]
pub(crate) struct OnePrimaryPerEpoch {
    holders: BTreeMap<(KeyName, u64), RegionName>,
}

impl Invariant for OnePrimaryPerEpoch {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for (_, after) in key_changes(entry) {
            let Some(key) = after else { continue };
            let Some(copy) = key.multi_region.as_deref().filter(|m| m.role == Role::Primary) else {
                continue;
            };
            if copy.epoch.region != entry.here.name {
                return Err(format!(
                    "{} is primary in an epoch of {:?}",
                    entry.here.name, copy.epoch
                ));
            }
            // Both sides of a split brain may take the role. One gives it up when operators settle the split
            // brain.
            if has_split_brain(entry.regions) {
                continue;
            }
            let holder = self
                .holders
                .entry((key.name, copy.epoch.counter))
                .or_insert_with(|| entry.here.name.clone());
            if *holder != entry.here.name {
                return Err(format!(
                    "{} and {holder} are primaries of {} in epoch {}",
                    entry.here.name, key.name.key_id, copy.epoch.counter
                ));
            }
            check_one_active_primary(entry, &key.name)?;
        }
        Ok(())
    }
}

fn check_one_active_primary(entry: &AppliedEntry<'_>, key: &KeyName) -> Result<(), String> {
    let deciding: Vec<&RegionName> = entry
        .regions
        .iter()
        .filter(|region| {
            let free = region.state.region().is_some_and(|r| !r.fenced);
            let copy = region.state.key(key).and_then(|k| k.multi_region.as_deref());
            let ended = |m: &MultiRegion| entry.regions.iter().any(|r| r.state.ended_by(&m.epoch).is_some());
            free && copy.is_some_and(|m| m.decides_shared_state() && !ended(m))
        })
        .map(|region| &region.name)
        .collect();
    if deciding.len() > 1 {
        return Err(format!("{deciding:?} all act as the primary of {}", key.key_id));
    }
    Ok(())
}
