//! Backups and the archived log.

use super::*;
use kms_proto::admin::v1::{BackupChecks, ContinuousBackup};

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

#[test]
fn restore_is_unproved_without_a_recent_rehearsal() {
    let unproved = &[(Kind::RestoreUnproved, Warning, US)][..];
    for (proof_age_s, expected) in [(Some(7_800), &[][..]), (Some(7_801), unproved), (None, unproved)] {
        let mut world = World::healthy();
        let checks = BackupChecks {
            proof_age_s,
            rehearsal_interval_s: 3_600,
            ..Default::default()
        };
        world.health(US, |health| health.backup_checks = Some(checks.clone()));
        world.expect(expected);
    }
}

#[test]
fn findings_fail_the_status_if_they_break_the_guarantee_of_required_backups() {
    for (cause, kind, if_optional, if_required) in [
        ("unknown_store", Kind::BackupStoreUnknown, Warning, Failing),
        ("other_owner", Kind::BackupStoreConflict, Warning, Failing),
        ("replaced", Kind::BackupStoreConflict, Failing, Failing),
        ("other_history", Kind::BackupStoreConflict, Warning, Warning),
        ("rolled_back", Kind::BackupStoreConflict, Failing, Failing),
        ("not_shared", Kind::BackupStoreLocal, Warning, Failing),
        ("unseen_by_nodes", Kind::BackupStoreLocal, Warning, Warning),
        ("on_data_disk", Kind::BackupStoreLocal, Warning, Warning),
        ("no_large_uploads", Kind::ObjectStoreFailing, Warning, Warning),
        ("damaged", Kind::BackupDamaged, Warning, Failing),
        ("rehearsal_failed", Kind::RestoreUnproved, Warning, Warning),
    ] {
        for (required, severity) in [(false, if_optional), (true, if_required)] {
            let mut world = World::healthy();
            world.health(US, |health| {
                health.continuous_backup = Some(ContinuousBackup {
                    required,
                    ..Default::default()
                });
                let findings = [(cause.to_owned(), "a check failed".to_owned())].into();
                health.backup_checks = Some(BackupChecks {
                    proof_age_s: Some(1),
                    findings,
                    ..Default::default()
                });
            });
            world.expect(&[(kind, severity, US)]);
        }
    }
}
