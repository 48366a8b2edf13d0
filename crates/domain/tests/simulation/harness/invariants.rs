//! The safety properties, one per file. Each is checked after every applied command and, unlike a real
//! region, can read the state of all regions.

mod acknowledged_is_held;
mod ciphertexts_decrypt;
mod confirmed_changes_survive;
mod deleted_stays_deleted;
mod ended_imports_stay_ended;
mod grants_follow_keys;
mod identities_follow_home;
mod imported_bytes;
mod indexes_match_rows;
mod kmip_objects_are_safe;
mod materials_only_grow;
mod one_primary_per_epoch;
pub(crate) mod promises_hold;
mod protected_keys_are_safe;
mod regional_state_is_regional;
mod rollbacks_are_saved;
mod rotated_material_is_held;
mod stamps_never_go_back;

use super::region::SimRegion;
use ciphertexts_decrypt::CiphertextsDecrypt;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::{MultiRegion, SharedRecord, ShipmentBody};
use kms_domain::model::rows::{Row, RowChange};
use kms_domain::vocabulary::{Incarnation, MaterialId, RegionName};
use kms_domain::{Applied, Command, Proposal};
use std::sync::Arc;

/// An applied log entry, as passed to each invariant.
pub(crate) struct AppliedEntry<'a> {
    /// All regions, after the command was applied.
    pub(crate) regions: &'a [SimRegion],
    /// The region that applied the command.
    pub(crate) here: &'a SimRegion,
    pub(crate) proposal: &'a Proposal,
    pub(crate) is_accepted: bool,
    pub(crate) changes: &'a [RowChange],
}

impl AppliedEntry<'_> {
    /// The record that the entry has delivered from another region, if any.
    fn shipped_record(&self) -> Option<&SharedRecord> {
        let Command::AcceptShipment(shipment) = &self.proposal.command else {
            return None;
        };
        match &shipment.body {
            ShipmentBody::Record { record, .. } => Some(record),
            _ => None,
        }
    }
}

/// A safety property. An error describes the violation.
pub(crate) trait Invariant: Fork {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String>;

    /// Records that region `here` has encrypted with a material.
    fn encrypted(&mut self, _regions: &[SimRegion], _here: usize, _key: &KeyName, _material: MaterialId) {}

    /// Checks what holds only once all messages have arrived.
    fn converged(&self, _regions: &[SimRegion]) -> Result<(), String> {
        Ok(())
    }

    /// The invariant's own state that affects later checks. The exhaustive search includes it in its
    /// fingerprints.
    fn memory(&self) -> String {
        String::new()
    }
}

/// Clones a boxed invariant, so that a run can branch.
pub(crate) trait Fork {
    fn fork(&self) -> Box<dyn Invariant>;
}

impl<T: Invariant + Clone + 'static> Fork for T {
    fn fork(&self) -> Box<dyn Invariant> {
        Box::new(self.clone())
    }
}

/// The set of all invariants.
pub(crate) struct Invariants {
    properties: Vec<Box<dyn Invariant>>,
    ciphertexts: CiphertextsDecrypt,
}

/// The number of invariants, at the start of [`Invariants::all`], that still hold after all regions were restored.
const LASTING: usize = 3;

impl Invariants {
    pub(crate) fn all() -> Self {
        Self {
            properties: vec![
                Box::new(imported_bytes::ImportedBytes::default()),
                Box::new(promises_hold::PromisesHold::default()),
                Box::new(grants_follow_keys::GrantsFollowKeys::default()),
                Box::new(one_primary_per_epoch::OnePrimaryPerEpoch::default()),
                Box::new(stamps_never_go_back::StampsNeverGoBack::default()),
                Box::new(rotated_material_is_held::RotatedMaterialIsHeld),
                Box::new(materials_only_grow::MaterialsOnlyGrow::default()),
                Box::new(identities_follow_home::IdentitiesFollowHome::default()),
                Box::new(acknowledged_is_held::AcknowledgedIsHeld::default()),
                Box::new(confirmed_changes_survive::ConfirmedChangesSurvive::default()),
                Box::new(deleted_stays_deleted::DeletedStaysDeleted::default()),
                Box::new(regional_state_is_regional::RegionalStateIsRegional),
                Box::new(rollbacks_are_saved::RollbacksAreSaved::default()),
                Box::new(kmip_objects_are_safe::KmipObjectsAreSafe),
                Box::new(protected_keys_are_safe::ProtectedKeysAreSafe::default()),
                Box::new(ended_imports_stay_ended::EndedImportsStayEnded::default()),
                Box::new(indexes_match_rows::IndexesMatchRows::default()),
            ],
            ciphertexts: CiphertextsDecrypt::default(),
        }
    }

    /// The invariants that can be checked from the middle of a run, without knowing its earlier entries.
    pub(crate) fn without_history() -> Self {
        Self {
            properties: vec![
                Box::new(one_primary_per_epoch::OnePrimaryPerEpoch::default()),
                Box::new(stamps_never_go_back::StampsNeverGoBack::default()),
                Box::new(rotated_material_is_held::RotatedMaterialIsHeld),
                Box::new(materials_only_grow::MaterialsOnlyGrow::default()),
                Box::new(deleted_stays_deleted::DeletedStaysDeleted::default()),
                Box::new(regional_state_is_regional::RegionalStateIsRegional),
                Box::new(indexes_match_rows::IndexesMatchRows::default()),
            ],
            ciphertexts: CiphertextsDecrypt::default(),
        }
    }

    /// No invariant, for a search that checks only the promises.
    pub(crate) fn none() -> Self {
        Self {
            properties: Vec::new(),
            ciphertexts: CiphertextsDecrypt::default(),
        }
    }

    pub(crate) fn fork(&self) -> Self {
        Self {
            properties: self.properties.iter().map(|property| property.fork()).collect(),
            ciphertexts: self.ciphertexts.clone(),
        }
    }

    /// Resets the invariants when all regions are restored, because no region remembers earlier decisions.
    /// Keeps the records of callers' calls, of ciphertexts and of where material was imported.
    pub(crate) fn forget_history(&mut self) {
        self.properties.truncate(LASTING);
        self.properties
            .extend(Self::all().properties.into_iter().skip(LASTING));
    }

    /// Stops tracking ciphertexts whose material was lost with the disks of all regions.
    pub(crate) fn forget_lost(&mut self, regions: &[SimRegion]) {
        self.ciphertexts.forget_lost(regions);
    }

    pub(crate) fn memory(&self) -> String {
        self.properties.iter().map(|property| property.memory()).collect()
    }

    pub(crate) fn observe(
        &mut self,
        regions: &[SimRegion],
        here: usize,
        proposal: &Proposal,
        applied: &Applied,
    ) -> Result<(), String> {
        let entry = AppliedEntry {
            regions,
            here: &regions[here],
            proposal,
            is_accepted: applied.result.is_ok(),
            changes: &applied.changes,
        };
        self.properties
            .iter_mut()
            .try_for_each(|property| property.observe(&entry))
    }

    pub(crate) fn record_encryption(
        &mut self,
        regions: &[SimRegion],
        here: usize,
        key: &KeyName,
        material: MaterialId,
    ) -> Result<(), String> {
        for property in &mut self.properties {
            property.encrypted(regions, here, key, material);
        }
        self.ciphertexts.record(regions, here, key, material)
    }

    pub(crate) fn converged(&self, regions: &[SimRegion]) -> Result<(), String> {
        for property in &self.properties {
            property.converged(regions)?;
        }
        self.ciphertexts.converged(regions)
    }
}

/// Returns each changed multi-Region key, before and after the entry.
pub(crate) fn key_changes<'a>(
    entry: &AppliedEntry<'a>,
) -> impl Iterator<Item = (Option<&'a Arc<Key>>, Option<&'a Arc<Key>>)> + use<'a> {
    entry.changes.iter().filter_map(|change| {
        let key_of = |row: &'a Option<Row>| match row {
            Some(Row::Key(key)) if key.multi_region.is_some() => Some(key),
            _ => None,
        };
        let (before, after) = (key_of(&change.before), key_of(&change.after));
        (before.is_some() || after.is_some()).then_some((before, after))
    })
}

/// Returns the region's copy of a multi-Region key, if it has one.
pub(crate) fn copy_in<'a>(region: &'a SimRegion, key: &KeyName) -> Option<&'a MultiRegion> {
    region.state.key(key)?.multi_region.as_deref()
}

/// Whether a region was declared lost without a majority. Both sides may then act as primary.
pub(crate) fn has_split_brain(regions: &[SimRegion]) -> bool {
    let mut newest = regions.iter().filter_map(|region| region.state.newest_loss());
    newest.any(|newest| newest.motion.is_break_glass())
}

/// Whether any copy of the key lists the replica in region `name` as excluded from rotations.
pub(crate) fn is_excluded(regions: &[SimRegion], key: &KeyName, name: &RegionName) -> bool {
    let copies = regions.iter().filter_map(|region| copy_in(region, key));
    let mut replicas = copies.filter_map(|copy| copy.replicas.get(name));
    replicas.any(|replica| replica.excluded)
}

/// Whether this incarnation of the copy was deleted in `region`. `Incarnation::UNKNOWN`, which stands for a
/// lost region's copy, matches any incarnation.
pub(crate) fn is_deleted(region: &SimRegion, key: &KeyName, incarnation: Incarnation) -> bool {
    let has_tombstone = region
        .state
        .tombstone(key)
        .is_some_and(|tombstone| tombstone.covers(incarnation) || incarnation == Incarnation::UNKNOWN);
    has_tombstone
        && copy_in(region, key)
            .is_none_or(|copy| incarnation != Incarnation::UNKNOWN && copy.incarnation != incarnation)
}
