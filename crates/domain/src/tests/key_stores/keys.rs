//! The keys of custom key stores: creation, the Unavailable state, deletion and encryption counts.

use super::{INVALID_STATE, TestRegion};
use crate::model::command::ScheduleKeyDeletion;
use crate::model::key::KeyName;
use crate::model::key_store::{CountEncryptions, CreateKeyInStore, EncryptionCount};
use crate::tests::test_region::{key_name, make_multi_region};
use crate::vocabulary::ConnectionState::{Connected, Connecting, Disconnected, Failed};
use crate::vocabulary::KeyStoreType::{AwsCloudHsm, ExternalKeyStore};
use crate::vocabulary::{KeyOrigin, KeySpec, KeyStoreType};
use crate::{Command, KeyState, Operation, UsableKey};

fn schedule_deletion(region: &mut TestRegion, key: KeyName) {
    let schedule = ScheduleKeyDeletion {
        key,
        pending_window_days: 7,
    };
    region
        .run(Command::ScheduleKeyDeletion(schedule))
        .expect("scheduled");
    region.pulse();
}

fn state_of(region: &TestRegion, key: KeyName) -> KeyState {
    region.state.key_state(&region.key(key))
}

fn exception_of(region: &TestRegion, key: KeyName, operation: Operation) -> Option<&'static str> {
    let checked = UsableKey::check(&region.state, &key, operation);
    checked.err().map(|error| error.exception())
}

#[test]
fn key_of_an_external_key_store_is_recovered_unless_its_external_key_is_taken() {
    let (mut region, store) = TestRegion::with_store(ExternalKeyStore, Connected);
    region.allow_wider_recovery();
    let key = region.add_key_to(store, 1);
    let recovery = region.delete_for_good(key);

    let same_external_key =
        |command: &mut CreateKeyInStore| command.store.xks_key_id = Some("external-1".to_owned());
    region
        .run(region.key_creation(store, 2, same_external_key))
        .expect("created");
    region.refuses_recovery(&recovery, "now uses its external key");

    region.delete_for_good(key_name(2));
    region.run(Command::RecoverKey(recovery)).expect("recovered");
    assert_eq!(state_of(&region, key), KeyState::Disabled);
}

#[test]
fn key_must_be_a_single_region_symmetric_key_of_the_key_stores_origin() {
    type Change = fn(&mut CreateKeyInStore);
    let cases: [(Change, &str); 5] = [
        (
            |command| command.key.spec = KeySpec::Rsa2048,
            "UnsupportedOperationException",
        ),
        (
            |command| make_multi_region(&mut command.key),
            "UnsupportedOperationException",
        ),
        (
            |command| command.key.origin = KeyOrigin::AwsKms,
            "ValidationException",
        ),
        (
            |command| command.store.xks_key_id = Some(String::new()),
            "ValidationException",
        ),
        (|command| command.store_revision -= 1, INVALID_STATE),
    ];
    for &store_type in KeyStoreType::ALL {
        let (mut region, id) = TestRegion::with_store(store_type, Connected);
        for (change, exception) in cases {
            assert_eq!(region.refusal(region.key_creation(id, 1, change)).0, exception);
        }
    }
}

#[test]
fn external_key_serves_one_key_of_a_key_store_until_that_is_deleted() {
    let (mut region, id) = TestRegion::with_store(ExternalKeyStore, Connected);
    let other = region.add_store(ExternalKeyStore, 2);
    region.bring_store_to(other, Connected);
    let first = region.add_key_to(id, 1);
    let reuse = |command: &mut CreateKeyInStore| command.store.xks_key_id = Some("external-1".into());
    region
        .run(region.key_creation(other, 2, reuse))
        .expect("another key store");
    schedule_deletion(&mut region, first);
    let again = region.key_creation(id, 3, reuse);
    assert_eq!(region.refusal(again.clone()).0, "XksKeyAlreadyInUseException");
    region.after_days(8);
    region.run(again).expect("the first key is deleted");
}

#[test]
fn key_is_unavailable_unless_its_key_store_is_connected_or_it_is_pending_deletion() {
    for &store_type in KeyStoreType::ALL {
        let (mut region, id) = TestRegion::with_store(store_type, Connected);
        let [enabled, disabled, doomed] = [1, 2, 3].map(|number| region.add_key_to(id, number));
        schedule_deletion(&mut region, doomed);
        for state in [Disconnected, Connecting, Failed] {
            region.bring_store_to(id, state);
            region
                .run(Command::DisableKey(disabled))
                .expect("allowed while unavailable");
            assert_eq!(state_of(&region, enabled), KeyState::Unavailable);
            assert_eq!(state_of(&region, disabled), KeyState::Unavailable);
            assert_eq!(state_of(&region, doomed), KeyState::PendingDeletion);
            let exception = exception_of(&region, enabled, Operation::Decrypt);
            assert_eq!(exception, Some("KMSInvalidStateException"));
        }
        region.bring_store_to(id, Connected);
        assert_eq!(exception_of(&region, enabled, Operation::Decrypt), None);
        assert_eq!(state_of(&region, disabled), KeyState::Disabled);
    }
}

#[test]
fn rotation_import_and_replication_are_unsupported() {
    for &store_type in KeyStoreType::ALL {
        let (mut region, id) = TestRegion::with_store(store_type, Connected);
        let key = region.add_key_to(id, 1);
        for operation in [
            Operation::EnableKeyRotation,
            Operation::RotateKeyOnDemand,
            Operation::GetParametersForImport,
            Operation::ReplicateKey,
            Operation::GenerateDataKeyPair,
        ] {
            let exception = exception_of(&region, key, operation);
            assert_eq!(exception, Some("UnsupportedOperationException"), "{operation:?}");
        }
    }
}

#[test]
fn deleted_hsm_key_leaves_a_tombstone_until_its_key_store_is_deleted() {
    for &store_type in KeyStoreType::ALL {
        let (mut region, id) = TestRegion::with_store(store_type, Connected);
        let key = region.add_key_to(id, 1);
        region.bring_store_to(id, Disconnected);
        schedule_deletion(&mut region, key);
        region.after_days(6);
        let (exception, _) = region.refusal(Command::DeleteKeyStore(id));
        assert_eq!(exception, "CustomKeyStoreHasCMKsException");
        assert!(region.state.deleted_hsm_key(id, &key).is_none());
        region.after_days(2);
        region.after_days(1_000);
        let has_tombstone = region.state.deleted_hsm_key(id, &key).is_some();
        assert_eq!(has_tombstone, store_type == AwsCloudHsm);
        region.run(Command::DeleteKeyStore(id)).expect("deleted");
        assert_eq!(region.state.deleted_hsm_keys_of(id).count(), 0);
    }
}

#[test]
fn encryptions_are_counted_for_hsm_keys_while_they_exist() {
    let (mut region, id) = TestRegion::with_store(AwsCloudHsm, Connected);
    let (key, ordinary) = (region.add_key_to(id, 1), region.create(2));
    let counts = [(key, 3), (ordinary, 5), (key, 4)].map(|(key, count)| EncryptionCount { key, count });
    let counts = Vec::from(counts);
    let command = Command::CountEncryptions(CountEncryptions { counts });
    region.run(command.clone()).expect("counted");
    region.run(command.clone()).expect("counted");
    assert_eq!(Vec::from_iter(region.state.encryption_counts()), [(key, 14)]);
    schedule_deletion(&mut region, key);
    region.after_days(8);
    region.run(command).expect("skipped");
    assert_eq!(region.state.encryption_counts().count(), 0);
}
