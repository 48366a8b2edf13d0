//! If a primary records that a replica holds a material, the replica does hold it, unless the replica was
//! deleted since.
//!
//! One exception: a primary that has lost its role may not know yet that pending imported material was
//! permanently deleted. If the key is protected, the lost primary may have rotated to that material
//! meanwhile, so all its rotated materials are exempt. It keeps their rows, and delivers them on its return.

use super::{AppliedEntry, Invariant, copy_in, has_split_brain, is_deleted, key_changes};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::Role;
use kms_domain::model::rows::Row;
use kms_domain::vocabulary::Incarnation;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Default, Clone)]
pub(crate) struct AcknowledgedIsHeld {
    /// Every copy that was destroyed. A region's tombstone names only the last incarnation deleted there.
    destroyed: BTreeSet<(KeyName, Incarnation)>,
}

impl Invariant for AcknowledgedIsHeld {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for (before, _) in key_changes(entry).filter(|(_, after)| after.is_none()) {
            let copy = before.and_then(|key| Some((key.name, key.multi_region.as_deref()?.incarnation)));
            self.destroyed.extend(copy);
        }
        for change in entry.changes {
            let Some(Row::Material(material)) = &change.after else {
                continue;
            };
            let Some(copy) = copy_in(entry.here, &material.key).filter(|c| c.role == Role::Primary) else {
                continue;
            };
            // During a split brain, each side may replace the other's pending imported material.
            if material.imported.is_some() && has_split_brain(entry.regions) {
                continue;
            }

            let has_ended = entry.regions.iter().any(|region| region.state.is_orphan(copy));
            let may_be_deleted = |key: &Arc<Key>| {
                let is_pending = key.imported_pending() == Some(material.material_id);
                let was_rotated_to = key.is_protected_import() && material.rotation_date.is_some();
                (is_pending && !copy.decides_shared_state()) || ((is_pending || was_rotated_to) && has_ended)
            };
            if entry.here.state.key(&material.key).is_some_and(may_be_deleted) {
                continue;
            }
            for name in material.held_by.iter() {
                let (Some(replica), Some(there)) = (
                    copy.replicas.get(name),
                    entry.regions.iter().find(|r| r.name == *name && !r.restored),
                ) else {
                    continue;
                };
                let held = there.state.material(&material.key, &material.material_id);
                let was_destroyed = self.destroyed.contains(&(material.key, replica.incarnation));
                if held.is_none() && !was_destroyed && !is_deleted(there, &material.key, replica.incarnation)
                {
                    return Err(format!(
                        "{} wrongly records that {name} holds a material of {}",
                        entry.here.name, material.key.key_id
                    ));
                }
            }
        }
        Ok(())
    }
}
