//! Key material that waits for the backup store. `replicating` tests its release by another region.

use super::test_region::{TestRegion, rotate};
use crate::Command;
use crate::model::command::{RecordBackupProgress, RequireBackup};
use crate::model::key::KeyName;

impl TestRegion {
    pub(super) fn require_backup(&mut self, required: bool) {
        self.run(Command::RequireBackup(RequireBackup { required }))
            .unwrap();
    }

    fn cover(&mut self, covered_index: u64) {
        let progress = RecordBackupProgress {
            covered_index,
            covered_at: self.now,
        };
        self.run(Command::RecordBackupProgress(progress)).unwrap();
    }

    /// The number of the material with which the key encrypts.
    pub(super) fn material_in_use(&self, key: KeyName) -> Option<u8> {
        let current = self.key(key).current_material?;
        self.state.durable_material(key, current).map(|id| id.0[0])
    }
}

fn requiring() -> TestRegion {
    let mut region = TestRegion::new();
    region.require_backup(true);
    region
}

#[test]
fn new_key_waits_exactly_until_its_entry_is_covered() {
    let mut region = requiring();
    let key = region.create(1);
    let index = region.log_index;
    region.cover(index - 1);
    assert_eq!(region.material_in_use(key), None);
    assert!(region.state.awaits_backup(key));
    region.cover(index);
    assert_eq!(region.material_in_use(key), Some(1));
    assert_eq!(region.state.waiting_material_count(), 0);
    region.cover(1);
    assert_eq!(region.state.covered_index(), index, "a late report lowered it");
}

#[test]
fn rotated_key_uses_its_newest_covered_material() {
    let mut region = TestRegion::new();
    let key = region.create(1);
    region.require_backup(true);
    let indexes = [2, 3].map(|number| {
        region
            .run(Command::RotateKeyOnDemand(rotate(key, number)))
            .unwrap();
        (number, region.log_index)
    });
    assert_eq!(region.material_in_use(key), Some(1));
    for (number, index) in indexes {
        region.cover(index);
        assert_eq!(region.material_in_use(key), Some(number));
    }
}

#[test]
fn nothing_waits_once_backups_are_no_longer_required() {
    let mut region = requiring();
    let key = region.create(1);
    region.require_backup(false);
    assert_eq!(region.material_in_use(key), Some(1));
    assert_eq!(region.state.waiting_material_count(), 0);
}

#[test]
fn reimport_waits_only_if_the_bytes_were_absent() {
    let mut region = requiring();
    let key = region.create_imported(9);
    region.import(key, 1).unwrap();
    assert_eq!(region.material_in_use(key), None);
    region.cover(region.log_index);
    region.import(key, 1).unwrap();
    assert_eq!(region.material_in_use(key), Some(1));
    region.delete_import(key, 1);
    region.import(key, 1).unwrap();
    assert_eq!(region.material_in_use(key), None);
    region.delete_import(key, 1);
    assert_eq!(region.state.waiting_material_count(), 0);
}

#[test]
fn rotation_to_imported_material_waits_although_the_import_is_covered() {
    let mut region = requiring();
    let key = region.create_imported(9);
    for number in [1, 2] {
        region.import(key, number).unwrap();
    }
    region.cover(region.log_index);
    region.run(Command::RotateToImportedMaterial(key)).unwrap();
    assert_eq!(region.material_in_use(key), Some(1));
    region.cover(region.log_index);
    assert_eq!(region.material_in_use(key), Some(2));
    region.delete_import(key, 2);
    region.import(key, 2).unwrap();
    assert_eq!(
        region.material_in_use(key),
        None,
        "the key returned to retired material"
    );
}
