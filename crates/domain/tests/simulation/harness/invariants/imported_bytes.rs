//! Imported bytes exist only where their owner imported them:
//!
//! - They arrive only through ImportKeyMaterial.
//! - A peer's message removes them only together with their whole material row.
//! - A key is usable only if it has the bytes of every material that is not pending.
//! - A primary rotates only to material that was imported in every replica's region.
//!
//! A protected key differs: its owner receives the bytes that were imported at a successor, and it rotates without imports
//! at its partners. A message erases bytes that were deleted, or a successor's bytes once the owner has received them.

use super::{AppliedEntry, Invariant, copy_in, is_deleted, key_changes};
use crate::simulation::harness::model_crypto::{commit, unwrap};
use kms_domain::model::key::{ImportTerm, Key, KeyName, Material};
use kms_domain::model::multi_region::Role;
use kms_domain::model::rows::{Row, RowChange};
use kms_domain::vocabulary::{Incarnation, KeyOrigin, MaterialId, RegionName};
use kms_domain::{Command, KeyState};
use std::collections::BTreeSet;

#[derive(Default, Clone)]
pub(crate) struct ImportedBytes {
    /// Every incarnation of a copy that ever had the bytes of a material.
    had: BTreeSet<(RegionName, Incarnation, KeyName, MaterialId)>,
    /// Every site that ever had them, even before the key was protected.
    sites: BTreeSet<(RegionName, KeyName, MaterialId)>,
}

impl Invariant for ImportedBytes {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for change in entry.changes {
            let (before, after) = (imported_row(&change.before), imported_row(&change.after));
            if let Some(after) = after {
                self.check_arrival(entry, before, after)?;
            }
            if let Some(before) = before {
                self.check_removal(entry, change, before, after)?;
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
            && !self.is_returned_to_owner(entry, after)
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

        self.sites.insert((here.clone(), after.key, after.material_id));
        if let Some(copy) = copy_in(entry.here, &after.key) {
            self.had
                .insert((here.clone(), copy.incarnation, after.key, after.material_id));
        }
        Ok(())
    }

    fn site_had(&self, site: &RegionName, material: &Material) -> bool {
        self.sites
            .contains(&(site.clone(), material.key, material.material_id))
    }

    /// Whether the entry is a shipment to the key's owner from a site that had the bytes.
    fn is_returned_to_owner(&self, entry: &AppliedEntry<'_>, material: &Material) -> bool {
        let owner = entry.here.state.key(&material.key).and_then(|key| key.owner());
        owner == Some(&entry.here.name) && sender(entry).is_some_and(|from| self.site_had(from, material))
    }

    /// Whether a message may erase the bytes of a protected key's material.
    fn may_erase(&self, entry: &AppliedEntry<'_>, material: &Material) -> bool {
        let Some(key) = entry.here.state.key(&material.key) else {
            return false;
        };
        let Some(owner) = key.owner() else {
            return false;
        };
        let until = key
            .import_terms()
            .iter()
            .filter(|term| term.material_id == material.material_id && !term.is_superseded)
            .map(|term| term.until)
            .min();

        // The owner does not store bytes that have expired by its own clock.
        let has_expired = until.is_some_and(|until| {
            entry
                .regions
                .iter()
                .any(|region| until <= region.state.log_time())
        });
        let is_failback = sender(entry) == Some(owner) && (self.site_had(owner, material) || has_expired);
        until == Some(ImportTerm::DELETED) || is_failback
    }

    fn check_removal(
        &self,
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
        if by_message && bytes_only && !self.may_erase(entry, before) {
            return Err(format!(
                "a peer's message deleted the imported bytes of {:?}",
                change.key
            ));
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

/// The region whose shipment the entry accepts.
fn sender<'a>(entry: &AppliedEntry<'a>) -> Option<&'a RegionName> {
    match &entry.proposal.command {
        Command::AcceptShipment(shipment) => Some(&shipment.from),
        _ => None,
    }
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
