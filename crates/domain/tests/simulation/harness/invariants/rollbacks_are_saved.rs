//! When a lost primary returns and becomes a replica, it saves as rolled back exactly those changes that no
//! other region had received.

use super::{AppliedEntry, Invariant, has_split_brain, key_changes};
use crate::simulation::harness::region::SimRegion;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::{MultiRegion, RecordStamp, Role};
use kms_domain::model::recovery::RolledBackChanges;
use kms_domain::model::rows::Row;
use kms_domain::vocabulary::Epoch;
use std::collections::BTreeMap;

/// Whether automatic rotation is on, its period in days, and the number of on-demand rotations.
type Settings = (bool, u32, u32);

#[derive(Default, Clone)]
pub(crate) struct RollbacksAreSaved {
    written: BTreeMap<(KeyName, RecordStamp), Settings>,
    /// For each epoch, the newest revision that a replica has received.
    replicated: BTreeMap<(KeyName, Epoch), u64>,
}

impl Invariant for RollbacksAreSaved {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for (before, after) in key_changes(entry) {
            let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_deref()?))) else {
                continue;
            };
            let was = before.and_then(|key| Some((key, key.multi_region.as_deref()?)));
            if let Some((before, was)) = was.filter(|(_, was)| was.role != copy.role) {
                self.check(entry, before, was, copy)?;
            }
            match copy.role {
                Role::Primary => drop(self.written.insert((key.name, copy.stamp()), settings(key))),
                Role::Replica => {
                    let replicated = self.replicated.entry((key.name, copy.epoch.clone())).or_default();
                    *replicated = (*replicated).max(copy.shared_revision);
                }
            }
        }
        Ok(())
    }
}

impl RollbacksAreSaved {
    fn check(
        &self,
        entry: &AppliedEntry<'_>,
        before: &Key,
        was: &MultiRegion,
        copy: &MultiRegion,
    ) -> Result<(), String> {
        let state = &entry.here.state;
        // After several losses, or the deletion of a copy, replicated changes may be lost too.
        let losses = state.losses().map(|loss| loss.resolutions.len()).sum::<usize>();
        if has_split_brain(entry.regions) {
            return Ok(());
        }
        let was_lost = was.role == Role::Primary && state.ended_by(&was.epoch).is_some();
        let forgets = |region: &SimRegion| region.restored || region.state.tombstone(&before.name).is_some();
        if !was_lost || losses != 1 || copy.takeovers.is_empty() || entry.regions.iter().any(forgets) {
            return Ok(());
        }
        let saved: Option<&RolledBackChanges> = entry.changes.iter().find_map(|change| match &change.after {
            Some(Row::Aside(rolled_back)) => Some(rolled_back.as_ref()),
            _ => None,
        });
        let own = settings(before);
        let saved = saved.map_or((None, 0), |saved| (saved.rotation, saved.on_demand_rotations));
        let replicated = self.replicated.get(&(before.name, was.epoch.clone())).copied();
        let stamp = replicated.map(|shared_revision| RecordStamp {
            epoch: was.epoch.clone(),
            shared_revision,
        });
        let Some(known) = stamp.and_then(|stamp| self.written.get(&(before.name, stamp))) else {
            return Ok(());
        };
        let rotation = saved.0.map(|setting| (setting.automatic, setting.period_days));
        let wanted = ((known.0, known.1) != (own.0, own.1)).then_some((own.0, own.1));
        if (rotation, saved.1) != (wanted, own.2 - known.2) {
            return Err(format!(
                "{} saved {saved:?} as rolled back for {}: it had {own:?}, and had replicated {known:?}",
                entry.here.name, before.name.key_id
            ));
        }
        Ok(())
    }
}

const fn settings(key: &Key) -> Settings {
    let rotation = &key.rotation;
    (rotation.automatic, rotation.period_days, rotation.on_demand_count)
}
