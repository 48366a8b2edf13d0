//! Imported bytes exist only where their owner imported them:
//!
//! - They arrive only through ImportKeyMaterial.
//! - A peer's message removes them only together with their whole material row.
//! - A key is usable only if it has the bytes of every material that is not pending.
//! - A primary rotates only to material that was imported in every replica's region.
//!
//! A protected key differs: its owner receives bytes from a successor, a message can erase them, and it rotates without
//! imports at its partners.

use super::{AppliedEntry, Invariant, copy_in, is_deleted, key_changes};
use crate::simulation::harness::model_crypto::{commit, unwrap};
use kms_domain::model::key::{Key, KeyName, Material};
use kms_domain::model::multi_region::Role;
use kms_domain::model::rows::{Row, RowChange};
use kms_domain::vocabulary::{Incarnation, KeyOrigin, MaterialId, RegionName};
use kms_domain::{Command, KeyState};
use std::collections::BTreeSet;

#[derive(Default, Clone)]
pub(crate) struct ImportedBytes {
    /// Every incarnation of a copy that ever had the bytes of a material.
    had: BTreeSet<(RegionName, Incarnation, KeyName, MaterialId)>,
}

impl Invariant for ImportedBytes {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for change in entry.changes {
            let (before, after) = (imported_row(&change.before), imported_row(&change.after));
            if let Some(after) = after {
                self.check_arrival(entry, before, after)?;
            }
            if let Some(before) = before {
                check_removal(entry, change, before, after)?;
            }
        }
        for (before, after) in key_changes(entry) {
            let Some(key) = after.filter(|key| key.origin == KeyOrigin::External) else {
                continue;
            };
            check_usable_has_bytes(entry, key)?;
            let rotated = before
                .is_some_and(|b| b.current_material.is_some() && b.current_material != key.current_material);
            if rotated {
                self.check_rotation(entry, key)?;
            }
        }
        Ok(())
    }
}

fn imported_row(row: &Option<Row>) -> Option<&Material> {
    match row {
        Some(Row::Material(material)) if material.imported.is_some() => Some(material),
        _ => None,
    }
}

impl ImportedBytes {
    fn check_arrival(
        &mut self,
        entry: &AppliedEntry<'_>,
        before: Option<&Material>,
        after: &Material,
    ) -> Result<(), String> {
        let here = &entry.here.name;
        let Some(wrapped) = &after.wrapped else {
            return Ok(());
        };
        // Re-wrapping changes the wrapping key, but not the secret.
        let held = before.and_then(|row| unwrap(here, row.wrapped.as_ref()?));
        if held.is_none_or(|secret| Some(secret) != unwrap(here, wrapped))
            && !matches!(entry.proposal.command, Command::ImportKeyMaterial(_))
            && entry.here.state.key(&after.key).and_then(|key| key.owner()) != Some(here)
        {
            return Err(format!("imported material appeared in {here} without an import"));
        }
        let commitment = after.imported.as_ref().map(|imported| &imported.commitment);
        let committed = commitment.and_then(|commitment| unwrap(here, commitment));
        if unwrap(here, wrapped).map(|secret| commit(&secret)) != committed {
            return Err(format!(
                "{here} holds material that does not match its commitment"
            ));
        }
        if let Some(copy) = copy_in(entry.here, &after.key) {
            self.had
                .insert((here.clone(), copy.incarnation, after.key, after.material_id));
        }
        Ok(())
    }

    /// Checks a rotation on the primary. Restored regions are skipped, because they may have lost their
    /// imports.
    fn check_rotation(&self, entry: &AppliedEntry<'_>, key: &Key) -> Result<(), String> {
        let (Some(copy), Some(current)) = (&key.multi_region, key.current_material) else {
            return Ok(());
        };
        if copy.role == Role::Replica || key.owner().is_some() {
            return Ok(());
        }
        for (name, replica) in copy.replicas.iter() {
            let had = (name.clone(), replica.incarnation, key.name, current);
            let Some(there) = entry.regions.iter().find(|r| r.name == *name && !r.restored) else {
                continue;
            };
            if !self.had.contains(&had) && !is_deleted(there, &key.name, replica.incarnation) {
                return Err(format!(
                    "{} rotated {} to material that was never imported in {name}",
                    entry.here.name, key.name.key_id
                ));
            }
        }
        Ok(())
    }
}

fn check_removal(
    entry: &AppliedEntry<'_>,
    change: &RowChange,
    before: &Material,
    after: Option<&Material>,
) -> Result<(), String> {
    let by_message = matches!(
        entry.proposal.command,
        Command::AcceptShipment(_) | Command::NoteReceipt(_)
    );
    let bytes_only = before.wrapped.is_some() && after.is_some_and(|row| row.wrapped.is_none());
    if by_message && bytes_only && before.key.key_id.is_multi_region() {
        return Err(format!(
            "a peer's message deleted the imported bytes of {:?}",
            change.key
        ));
    }
    Ok(())
}

fn check_usable_has_bytes(entry: &AppliedEntry<'_>, key: &Key) -> Result<(), String> {
    if !matches!(
        key.state(),
        KeyState::Enabled | KeyState::Updating | KeyState::Disabled
    ) {
        return Ok(());
    }
    let waits = key.imported_pending();
    let lacking = entry
        .here
        .state
        .materials_of(key.name, 0)
        .find(|row| row.wrapped.is_none() && Some(row.material_id) != waits);
    match lacking {
        Some(row) => Err(format!(
            "{} is {:?} in {} without the bytes of {}",
            key.name.key_id,
            key.state(),
            entry.here.name,
            row.material_id
        )),
        None => Ok(()),
    }
}
