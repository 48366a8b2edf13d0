//! When a lost primary returns and becomes a replica, it saves as rolled back exactly those changes that no
//! other region had received.

use super::{AppliedEntry, Invariant, has_split_brain, key_changes};
use crate::released_levels::CANCELLATIONS_LEVEL;
use crate::simulation::harness::region::SimRegion;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::{MultiRegion, RecordStamp, Role};
use kms_domain::model::rows::{Row, RowKey};
use kms_domain::vocabulary::Epoch;
use std::collections::BTreeMap;

/// Whether automatic rotation is on, its period in days, and the number of on-demand rotations.
type Settings = (bool, u32, u32);

/// The rolled-back rotation setting, and the number of rolled-back rotations.
type Saved = (Option<(bool, u32)>, u32);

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
        let was_lost = was.role == Role::Primary && state.ended_by(&was.epoch).is_some();
        if !was_lost || has_split_brain(entry.regions) {
            return Ok(());
        }

        let takeovers = copy
            .takeovers
            .iter()
            .filter(|known| known.stamp.epoch == was.epoch);
        let survived = takeovers.map(|known| known.stamp.shared_revision).max();
        let (earlier, saved) = saved_changes(entry, &before.name);

        // A copy from an old backup has nothing that the survivors lack.
        if survived.is_some_and(|revision| revision > was.shared_revision) {
            if saved != earlier && entry.here.region().feature_level >= CANCELLATIONS_LEVEL {
                return Err(format!(
                    "{} saved {saved:?} as rolled back for {}, whose copy was outdated",
                    entry.here.name, before.name.key_id
                ));
            }
            return Ok(());
        }
        if was.unconfirmed {
            return Ok(());
        }

        // After several losses, a restore or the deletion of a copy, replicated changes may be lost too. The takeover
        // then shows which ones had survived.
        let losses = state.losses().map(|loss| loss.resolutions.len()).sum::<usize>();
        let forgets = |region: &SimRegion| region.restored || region.state.tombstone(&before.name).is_some();
        let replicated = if losses == 1 && !entry.regions.iter().any(forgets) {
            survived.and(self.replicated.get(&(before.name, was.epoch.clone())).copied())
        } else {
            survived
        };

        let own = settings(before);
        let stamp = replicated.map(|shared_revision| RecordStamp {
            epoch: was.epoch.clone(),
            shared_revision,
        });
        let Some(known) = stamp.and_then(|stamp| self.written.get(&(before.name, stamp))) else {
            return Ok(());
        };
        let wanted = ((known.0, known.1) != (own.0, own.1)).then_some((own.0, own.1));
        if saved != (wanted.or(earlier.0), earlier.1 + own.2 - known.2) {
            return Err(format!(
                "{} saved {saved:?} as rolled back for {}: it had {own:?}, and had replicated {known:?}",
                entry.here.name, before.name.key_id
            ));
        }
        Ok(())
    }
}

/// The rolled-back changes of a key before and after the entry. Both are empty if the entry has not changed them.
fn saved_changes(entry: &AppliedEntry<'_>, key: &KeyName) -> (Saved, Saved) {
    let saved = |row: &Option<Row>| match row {
        Some(Row::Aside(saved)) => {
            let rotation = saved
                .rotation
                .map(|setting| (setting.automatic, setting.period_days));
            (rotation, saved.on_demand_rotations)
        }
        _ => (None, 0),
    };
    let change = entry
        .changes
        .iter()
        .find(|change| change.key == RowKey::Aside(*key));
    change.map_or_else(Default::default, |change| {
        (saved(&change.before), saved(&change.after))
    })
}

const fn settings(key: &Key) -> Settings {
    let rotation = &key.rotation;
    (rotation.automatic, rotation.period_days, rotation.on_demand_count)
}
