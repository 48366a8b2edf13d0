//! Backups and the archived log.

use super::*;
use kms_proto::admin::v1::ContinuousBackup;

#[test]
fn failing_backup_store_is_reported_instead_of_missing_backups() {
    let mut world = World::healthy();
    world.health(US, |health| {
        (health.backup_age_s, health.backup_missing) = (None, true);
        health.object_store_failures = vec![kms_proto::admin::v1::ObjectStoreFailure {
            purpose: "backup".to_owned(),
            ..Default::default()
        }];
    });
    world.expect(&[(Kind::ObjectStoreFailing, Warning, US)]);
}

#[test]
fn newest_backup_on_any_node_counts() {
    let mut world = World::healthy();
    world.health(US, |health| {
        (health.backup_age_s, health.backup_missing) = (None, true)
    });
    world.expect(&[(Kind::BackupMissing, Warning, US)]);
    for (age_s, expected) in [(7_200, &[][..]), (7_201, &[(Kind::BackupOld, Warning, US)])] {
        world
            .nodes(US)
            .last()
            .unwrap()
            .health
            .as_mut()
            .unwrap()
            .backup_age_s = Some(age_s);
        world.expect(expected);
    }
}

#[test]
fn lagging_archive_is_a_warning_until_key_material_waits() {
    for (lag_ms, waiting_materials, expected) in [
        (Some(60_000), 0, &[][..]),
        (Some(60_001), 0, &[(Kind::BackupBehind, Warning, US)]),
        (Some(500), 3, &[]),
        (Some(10_001), 3, &[(Kind::KeysAwaitBackup, Failing, US)]),
        (None, 3, &[(Kind::KeysAwaitBackup, Failing, US)]),
    ] {
        let mut world = World::healthy();
        let report = ContinuousBackup {
            required: true,
            covered_index: 9,
            lag_ms,
            waiting_materials,
        };
        world.health(US, |health| health.continuous_backup = Some(report));
        world.expect(expected);
    }
}
