//! RecoverKey in a region without partners. The simulation covers protected keys.

use super::test_region::{TestRegion, account, make_multi_region, rotate, visible_rows};
use crate::feature_level::{KEY_RECOVERY_LEVEL, WIDER_RECOVERY_LEVEL};
use crate::model::command::{
    CreateAccount, RaiseFeatureLevel, RecoverKey, RequireBackup, ScheduleKeyDeletion,
};
use crate::model::key::{Key, KeyName};
use crate::vocabulary::{Incarnation, KeyOrigin};
use crate::{Command, KeyState, KmsError, RowKey};

impl TestRegion {
    pub(super) fn allowing_recovery(mut self) -> Self {
        let level = KEY_RECOVERY_LEVEL;
        self.run(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }))
            .expect("raised");
        self
    }

    pub(super) fn allow_wider_recovery(&mut self) {
        let level = WIDER_RECOVERY_LEVEL;
        self.run(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }))
            .expect("raised");
    }

    /// Deletes a key permanently, and returns the command that recovers its last state.
    pub(super) fn delete_for_good(&mut self, key: KeyName) -> Box<RecoverKey> {
        let deletion = ScheduleKeyDeletion {
            key,
            pending_window_days: 7,
        };
        self.run(Command::ScheduleKeyDeletion(deletion))
            .expect("scheduled");
        self.pulse();
        let recovery = self.state.recovery_of(&key, Incarnation([7; 16]));

        self.after_days(8);
        assert!(self.state.key(&key).is_none());
        Box::new(recovery.expect("the key existed"))
    }

    pub(super) fn refuses_recovery(&mut self, recovery: &RecoverKey, reason: &str) {
        let (_, message) = self.refusal(Command::RecoverKey(Box::new(recovery.clone())));
        assert!(message.contains(reason), "{message}");
    }
}

#[test]
fn recovery_adds_only_the_disabled_key_and_its_materials() {
    let mut region = TestRegion::new().allowing_recovery();
    let key = region.create(1);
    region.create(3);
    region.alias("alias/app", key);
    region
        .run(Command::RotateKeyOnDemand(rotate(key, 2)))
        .expect("rotated");
    let original = region.key(key);
    let recovery = region.delete_for_good(key);
    let before = visible_rows(&region.state);

    region
        .run(Command::RecoverKey(recovery.clone()))
        .expect("recovered");
    let recovered = region.key(key);
    let expected = Key {
        enabled: false,
        revisions: recovered.revisions,
        ..original
    };
    assert_eq!(recovered, expected);
    assert!(recovered.revisions.authz > recovery.key.revisions.authz);
    assert_eq!(region.state.materials_of(key, 0).count(), 2);

    let mut after = visible_rows(&region.state);
    after.retain(|row, _| !matches!(row, RowKey::Key(name) | RowKey::Material(name, _) if *name == key));
    assert_eq!(after, before);

    region.run(Command::EnableKey(key)).expect("enabled");
    region.refuses_recovery(&recovery, "in use");
    region.after_days(31);
    assert_eq!(region.key(key).state(), KeyState::Enabled);
}

#[test]
fn recovered_material_waits_for_a_required_backup() {
    let mut region = TestRegion::new().allowing_recovery();
    let key = region.create(1);
    let recovery = region.delete_for_good(key);

    region
        .run(Command::RequireBackup(RequireBackup { required: true }))
        .expect("required");
    region.run(Command::RecoverKey(recovery)).expect("recovered");
    assert!(region.state.awaits_backup(key));
}

#[test]
fn multi_region_key_is_recovered_from_level_15() {
    let mut region = TestRegion::new().allowing_recovery();
    let key = region.create_with(1, make_multi_region);
    let recovery = region.delete_for_good(key);
    region.refuses_recovery(&recovery, "needs feature level 15");

    region.allow_wider_recovery();
    region.run(Command::RecoverKey(recovery)).expect("recovered");
    assert_eq!(region.key(key).state(), KeyState::Disabled);
    assert!(region.state.is_active_primary(&region.key(key)));
}

#[test]
fn imported_key_returns_without_its_bytes() {
    let mut region = TestRegion::new().allowing_recovery();
    let key = region.create_imported(2);
    region.import(key, 2).expect("imported");
    let with_bytes = region.material_row(key, 2);
    let recovery = region.delete_for_good(key);
    region.refuses_recovery(&recovery, "needs feature level 15");

    region.allow_wider_recovery();
    let mut forged = recovery.clone();
    forged.materials = vec![with_bytes];
    region.refuses_recovery(&forged, "inconsistent");

    region.run(Command::RecoverKey(recovery)).expect("recovered");
    assert_eq!(region.key(key).state(), KeyState::PendingImport);
    assert_eq!(region.material_row(key, 2).wrapped, None);
}

#[test]
fn key_whose_material_is_gone_is_refused_with_the_reason() {
    let mut region = TestRegion::new();
    region.allow_wider_recovery();
    let key = region.create_imported(2);
    let mut recovery = region.delete_for_good(key);

    for (origin, reason) in [
        (KeyOrigin::External, "never had key material"),
        (KeyOrigin::AwsCloudHsm, "in the HSMs"),
        (KeyOrigin::ExternalKeyStore, "custom key store has been deleted"),
        (KeyOrigin::AwsKms, "inconsistent"),
    ] {
        recovery.key.origin = origin;
        region.refuses_recovery(&recovery, reason);
    }
}

#[test]
fn key_of_a_deleted_account_is_refused() {
    let mut region = TestRegion::new().allowing_recovery();
    let creation = CreateAccount {
        id: account(),
        name: "payroll".to_owned(),
    };
    region.run(Command::CreateAccount(creation)).expect("created");
    let key = region.create(1);
    let recovery = region.delete_for_good(key);

    region.run(Command::DeleteAccount(account())).expect("deleted");
    region.refuses_recovery(&recovery, "account has been deleted");
}

#[test]
fn material_under_another_wrapping_key_is_stale() {
    let mut region = TestRegion::new().allowing_recovery();
    let key = region.create(1);
    let mut recovery = region.delete_for_good(key);

    recovery.materials[0]
        .wrapped
        .as_mut()
        .expect("bytes")
        .wrapping_key += 1;
    assert_eq!(
        region.run(Command::RecoverKey(recovery)),
        Err(KmsError::StaleGuard)
    );
}

#[test]
fn key_deleted_before_an_upgrade_is_recoverable_after_it() {
    let mut region = TestRegion::new();
    let key = region.create(1);
    let recovery = region.delete_for_good(key);
    region.refuses_recovery(&recovery, "needs feature level 14");

    let mut region = region.allowing_recovery();
    region.run(Command::RecoverKey(recovery)).expect("recovered");
}
