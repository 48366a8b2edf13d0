//! When rotated material becomes current, every replica really holds it, including replicas that are still
//! Creating. The check reads the replicas' state, not the primary's records. If replicas are excluded, at
//! least one other region must hold the material.

use super::{AppliedEntry, Invariant, copy_in, has_split_brain, is_deleted, key_changes};
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::RegionName;

#[derive(Clone)]
pub(crate) struct RotatedMaterialIsHeld;

impl Invariant for RotatedMaterialIsHeld {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for (before, after) in key_changes(entry) {
            let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_deref()?))) else {
                continue;
            };
            let Some(current) = key.current_material else {
                continue;
            };
            if entry.here.state.material(&key.name, &current).is_none() {
                return Err(format!(
                    "{} encrypts {} under material it lacks",
                    entry.here.name, key.name.key_id
                ));
            }
            // The first import into a protected key is not a rotation, and waits for no other copy.
            let became_current = before.is_some_and(|held| {
                let is_first_import = held.current_material.is_none() && key.is_protected_import();
                held.current_material != key.current_material && !is_first_import
            });
            if !became_current || copy.role == Role::Replica || has_split_brain(entry.regions) {
                continue;
            }

            // The previous primary has completed this rotation, and did not wait for the regions that it knew as
            // lost. The target of its handover may have seen them return.
            let shipped = entry.shipped_record().and_then(|record| record.current_material);
            if before.is_some_and(|held| held.is_replica()) && shipped == Some(current) {
                continue;
            }

            let is_there = |name: &RegionName| {
                let there = entry.regions.iter().find(|there| there.name == *name);
                there.is_some_and(|there| {
                    there.restored
                        || there.state.material(&key.name, &current).is_some()
                        || !there.has_multi_region(&key.name)
                })
            };
            if copy.replicas.values().any(|replica| replica.excluded) && !copy.replicas.keys().any(is_there) {
                return Err(format!(
                    "{} encrypts {} under material that no other region holds",
                    entry.here.name, key.name.key_id
                ));
            }
            for (name, replica) in copy.replicas.iter() {
                let counts = |name: &RegionName| !entry.here.state.is_lost(name) && !replica.excluded;
                let Some(there) = entry
                    .regions
                    .iter()
                    .find(|r| r.name == *name && !r.restored && counts(name))
                else {
                    continue;
                };

                // In one entry, the owner of a protected key can take back the role, learn of a completed
                // rotation, and request a missing copy.
                let is_requested_afterwards = key.owner().is_some()
                    && before.is_some_and(|held| held.is_replica())
                    && replica.creation.is_some();
                if is_requested_afterwards {
                    continue;
                }

                let still_exists =
                    copy_in(there, &key.name).is_some_and(|c| c.incarnation == replica.incarnation);
                let holds = still_exists && there.state.material(&key.name, &current).is_some();
                if !holds && !is_deleted(there, &key.name, replica.incarnation) {
                    return Err(format!(
                        "{} encrypts {} under material that {name} does not hold",
                        entry.here.name, key.name.key_id
                    ));
                }
            }
        }
        Ok(())
    }
}
