//! A ciphertext from any region decrypts in every region that has a copy of the key.
//!
//! For rotated material this holds immediately in every complete copy. For other material it holds once the
//! regions have converged. A region that was declared lost must catch up first.

use super::{copy_in, has_split_brain, is_excluded};
use crate::simulation::harness::region::SimRegion;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{KeyOrigin, MaterialId};
use std::collections::BTreeSet;

#[derive(Default, Clone)]
pub(crate) struct CiphertextsDecrypt {
    used_materials: BTreeSet<(KeyName, MaterialId)>,
}

impl CiphertextsDecrypt {
    /// Records that region `here` encrypted with `material`, and checks that the other copies can decrypt.
    pub(crate) fn record(
        &mut self,
        regions: &[SimRegion],
        here: usize,
        key: &KeyName,
        material: MaterialId,
    ) -> Result<(), String> {
        self.used_materials.insert((*key, material));
        let rotated = regions[here]
            .state
            .material(key, &material)
            .is_some_and(|m| m.rotation_date.is_some());
        if !rotated {
            return Ok(());
        }
        let was_lost = |region: &SimRegion| regions.iter().any(|r| r.state.loss(&region.name).is_some());
        if was_lost(&regions[here]) {
            return Ok(());
        }
        // A partner keeps a released copy of a protected key until the notice arrives.
        let is_released = |region: &SimRegion| {
            !key.key_id.is_multi_region()
                && regions
                    .iter()
                    .filter_map(|other| copy_in(other, key))
                    .any(|copy| {
                        copy.abandoned.contains_key(&region.name)
                            || copy.lost_copies.contains(&region.name)
                            || (copy.epoch.region != region.name
                                && copy.replicas.get(&region.name).map(|listed| listed.incarnation)
                                    != copy_in(region, key).map(|own| own.incarnation)
                                && copy_in(region, key).is_some_and(|own| own.stamp() < copy.stamp()))
                    })
        };
        let counts = |r: &&SimRegion| !r.restored && !is_released(r) && !was_lost(r) && !r.is_abandoned(key);
        for region in regions.iter().filter(counts) {
            let complete = copy_in(region, key).is_some_and(|copy| !copy.creating);
            if complete
                && !is_excluded(regions, key, &region.name)
                && region.state.material(key, &material).is_none()
            {
                return Err(format!(
                    "{} cannot decrypt what {} encrypted under {}",
                    region.name, regions[here].name, key.key_id
                ));
            }
        }
        Ok(())
    }

    /// Stops tracking materials that no region holds, and imported ones that some copy lacks, since an owner
    /// may reimport into only some regions. Also drops imported material that is pending again after the restore, since
    /// its owner may delete it permanently.
    pub(crate) fn forget_lost(&mut self, regions: &[SimRegion]) {
        self.used_materials.retain(|(key, material)| {
            let is_held = |region: &SimRegion| region.state.material(key, material).is_some();
            let lacks = |region: &SimRegion| {
                let is_imported = region
                    .state
                    .key(key)
                    .is_some_and(|held| held.origin == KeyOrigin::External);
                region.has_multi_region(key) && is_imported && !is_held(region)
            };
            let waits = |region: &SimRegion| {
                let held = region.state.key(key);
                held.and_then(|held| held.imported_pending()) == Some(*material)
            };
            regions.iter().any(is_held) && !regions.iter().any(|region| lacks(region) || waits(region))
        });
    }

    /// Checks that, after convergence, every copy holds every material that was ever used.
    pub(crate) fn converged(&self, regions: &[SimRegion]) -> Result<(), String> {
        for (key, material) in &self.used_materials {
            // One side may have rotated to imported material that its owner deleted on the other side. The
            // owner can import it there again.
            let is_held = |region: &SimRegion| region.state.material(key, material).is_some();
            let is_imported = |region: &SimRegion| {
                let material = region.state.material(key, material);
                material.is_some_and(|material| material.imported.is_some())
            };
            let is_older = regions.iter().any(|region| region.restored);
            if (has_split_brain(regions) || is_older)
                && key.key_id.is_multi_region()
                && regions.iter().any(is_imported)
            {
                continue;
            }
            // Material that only one region held is lost with that region's disks, or when the owner of a protected key
            // deletes it.
            let has_deleted = |region: &SimRegion| {
                region.state.tombstone(key).is_some()
                    && region
                        .state
                        .key(key)
                        .is_some_and(|held| held.owner() == Some(&region.name))
            };
            if regions
                .iter()
                .any(|region| region.restored || has_deleted(region))
                && !regions.iter().any(is_held)
            {
                continue;
            }
            for region in regions {
                if region.has_multi_region(key) && !is_held(region) && !region.is_abandoned(key) {
                    return Err(format!(
                        "{} never received a material of {}",
                        region.name, key.key_id
                    ));
                }
            }
        }
        Ok(())
    }
}
