//! Queries about the key material that waits for the backup store.

use super::State;
use crate::model::backup::WaitingMaterial;
use crate::model::key::KeyName;
use crate::vocabulary::MaterialId;
use std::sync::Arc;

impl State {
    /// Whether new key material is used only once the backup store or another region has it.
    pub fn is_backup_required(&self) -> bool {
        self.region().is_some_and(|region| region.backup_required)
    }

    /// The last log entry that a restore from the backup store would recover, or zero.
    pub fn covered_index(&self) -> u64 {
        self.region().map_or(0, |region| region.covered_index)
    }

    /// The number of materials that wait for the backup store.
    pub fn waiting_material_count(&self) -> usize {
        if self.is_backup_required() {
            self.waiting_materials.len()
        } else {
            0
        }
    }

    /// The rows of waiting materials that a backup up to `log_index` releases.
    pub fn materials_covered_by(&self, log_index: u64) -> impl Iterator<Item = &Arc<WaitingMaterial>> {
        let rows = self.waiting_materials.values();
        rows.filter(move |row| row.log_index <= log_index)
    }

    /// Whether any material of the key waits for the backup store.
    pub fn awaits_backup(&self, key: KeyName) -> bool {
        let all = (key, MaterialId([0; 32]))..=(key, MaterialId([0xff; 32]));
        self.waiting_materials
            .range(all)
            .any(|(_, row)| self.is_waiting(row))
    }

    /// Returns the material with which a key encrypts or signs. That is `current`, unless it waits for the
    /// backup store. A rotated key then keeps using the last current material that does not wait.
    pub fn durable_material(&self, key: KeyName, current: MaterialId) -> Option<MaterialId> {
        let is_durable = |id| {
            self.waiting_materials
                .get(&(key, id))
                .is_none_or(|row| !self.is_waiting(row))
        };
        if is_durable(current) {
            return Some(current);
        }
        if self.waiting_materials.get(&(key, current))?.is_reimport {
            return None;
        }
        let former = self.materials_of(key, 0).filter(|material| {
            let was_current = material.sequence == 0 || material.rotation_date.is_some();
            was_current && material.wrapped.is_some() && is_durable(material.material_id)
        });
        let newest = former.max_by_key(|material| (material.rotation_date, material.sequence));
        newest.map(|material| material.material_id)
    }

    fn is_waiting(&self, row: &WaitingMaterial) -> bool {
        self.is_backup_required() && row.log_index > self.covered_index()
    }
}
