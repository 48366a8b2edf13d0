//! A key's materials form a grow-only set: a material is removed only with its key, unless it was imported
//! and never current. A material id always identifies the same secret in every region. The imported secret of a
//! single-Region key also keeps its id, even if every site that knew it was wiped, so its ciphertexts stay recoverable.

use super::{AppliedEntry, Invariant, has_split_brain, key_changes};
use crate::simulation::harness::model_crypto::unwrap;
use kms_domain::Command;
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::{Row, RowKey};
use kms_domain::vocabulary::MaterialId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default, Clone)]
pub(crate) struct MaterialsOnlyGrow {
    secrets: BTreeMap<(KeyName, MaterialId), Vec<u8>>,
    derived_ids: BTreeMap<(KeyName, Vec<u8>), MaterialId>,
    ever_current: BTreeSet<(KeyName, MaterialId)>,
}

impl Invariant for MaterialsOnlyGrow {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for (_, after) in key_changes(entry) {
            let current = after.and_then(|key| Some((key.name, key.current_material?)));
            self.ever_current.extend(current);
        }
        for change in entry.changes {
            let RowKey::Material(key, id) = &change.key else {
                continue;
            };
            let Some(Row::Material(material)) = &change.after else {
                // One side of a split brain may not know that the other rotated to this material, and a
                // restored region may have forgotten it.
                let was_current = self.ever_current.contains(&(*key, *id))
                    && !has_split_brain(entry.regions)
                    && !entry.here.restored
                    && !has_missed_rotation(entry, key, change.before.as_ref());
                let may_go = matches!(&change.before, Some(Row::Material(before)) if before.imported.is_some())
                    && !was_current;
                if entry.here.state.key(key).is_some() && !may_go {
                    return Err(format!(
                        "{} dropped a material of {}",
                        entry.here.name, key.key_id
                    ));
                }
                continue;
            };
            let wrapped = match &material.imported {
                Some(imported) => Some(&imported.commitment),
                None => material.wrapped.as_ref(),
            };
            let secret = wrapped
                .and_then(|wrapped| unwrap(&entry.here.name, wrapped))
                .ok_or_else(|| format!("{} holds material wrapped by another region", entry.here.name))?;
            let known = self.secrets.entry((*key, *id)).or_insert_with(|| secret.clone());
            if *known != secret {
                return Err(format!(
                    "{} holds another secret under a material id of {}",
                    entry.here.name, key.key_id
                ));
            }
            let is_derived = entry
                .here
                .state
                .key(key)
                .is_some_and(|key| key.derives_material_ids());
            if is_derived && *self.derived_ids.entry((*key, secret)).or_insert(*id) != *id {
                return Err(format!(
                    "{} gave a material of {} a second id",
                    entry.here.name, key.key_id
                ));
            }

            let is_rewrap = matches!(entry.proposal.command, Command::RewrapSecrets(_));
            if let Some(Row::Material(before)) = &change.before
                && !(before.sequence == material.sequence
                    && (before.wrapped == material.wrapped || material.imported.is_some() || is_rewrap))
            {
                return Err(format!(
                    "{} changed a material of {}",
                    entry.here.name, key.key_id
                ));
            }
        }
        Ok(())
    }
}

/// Whether a failover has kept this copy of a protected key from learning that its pending material was current. The
/// site that rotated to it keeps its row. A region that is cut off does not know of that failover yet.
fn has_missed_rotation(entry: &AppliedEntry<'_>, key: &KeyName, removed: Option<&Row>) -> bool {
    let Some(Row::Material(material)) = removed else {
        return false;
    };
    let was_pending = key_changes(entry).filter_map(|(before, _)| before).any(|held| {
        held.name == *key
            && held.is_protected_import()
            && held.imported_pending() == Some(material.material_id)
    });
    let has_failed_over = entry.regions.iter().any(|region| region.state.generation() > 0);

    was_pending && material.rotation_date.is_none() && has_failed_over
}
