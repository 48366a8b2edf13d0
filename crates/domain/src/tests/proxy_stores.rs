//! Proxy stores: their keys, their credentials, and the protection of offered keys against deletion.

use super::test_region::{TestRegion, account, key_name, material};
use crate::model::command::{CreateAccount, ScheduleKeyDeletion};
use crate::model::key::{Deletion, KeyName};
use crate::model::proxy_store::{
    AddProxyCredential, CreateProxyStore, DeleteProxyStore, OfferKey, OfferedKey, PROXY_STORES_MAX,
    ProxyCredential, RemoveProxyCredential, WithdrawKey,
};
use crate::model::rows::HpkeKeyRow;
use crate::recovery::NewIncarnation;
use crate::vocabulary::{Incarnation, KeySpec, KeyUsage, Timestamp};
use crate::{Command, KmsError, Row};

const STORE: &str = "payments";

fn create(name: &str, prefix: u8) -> Command {
    Command::CreateProxyStore(CreateProxyStore {
        name: name.to_owned(),
        account: account(),
        path_prefix: [prefix; 16],
        aws_region: "eu-west-1".parse().expect("region"),
    })
}

fn delete() -> Command {
    Command::DeleteProxyStore(DeleteProxyStore {
        store: STORE.to_owned(),
    })
}

fn offer(key: KeyName, encrypt: bool, decrypt: bool) -> Command {
    let offer = OfferedKey {
        key_id: key.key_id,
        encrypt,
        decrypt,
    };
    Command::OfferKey(OfferKey {
        store: STORE.to_owned(),
        offer,
    })
}

fn withdraw(key: KeyName) -> Command {
    Command::WithdrawKey(WithdrawKey {
        store: STORE.to_owned(),
        key_id: key.key_id,
    })
}

fn add_credential(id: &str, wrapping_key: u64) -> Command {
    let mut secret = material(7).wrapped;
    secret.wrapping_key = wrapping_key;
    let credential = ProxyCredential {
        access_key_id: id.to_owned(),
        secret,
        creation_date: Timestamp(1),
    };
    Command::AddProxyCredential(AddProxyCredential {
        store: STORE.to_owned(),
        credential,
    })
}

fn remove_credential(id: &str) -> Command {
    Command::RemoveProxyCredential(RemoveProxyCredential {
        store: STORE.to_owned(),
        access_key_id: id.to_owned(),
    })
}

fn schedule_deletion(key: KeyName) -> Command {
    Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
        key,
        pending_window_days: 7,
    })
}

/// A region whose store offers one key.
fn offering() -> (TestRegion, KeyName) {
    let mut region = TestRegion::new();
    let key = region.create(1);
    region.run(create(STORE, 0)).expect("created");
    region.run(offer(key, true, true)).expect("offered");
    (region, key)
}

#[test]
fn offered_key_cannot_be_scheduled_for_deletion_until_withdrawn() {
    let (mut region, key) = offering();
    let primary = region.create_primary(2, &["eu-west-1"]);
    region.run(offer(primary, false, true)).expect("offered");
    for key in [key, primary] {
        let (exception, message) = region.refusal(schedule_deletion(key));
        assert_eq!(exception, "KMSInvalidStateException");
        assert!(message.contains("kmsctl xks withdraw"), "{message}");
        region
            .run(Command::DisableKey(key))
            .expect("an offered key can be disabled");
        assert_eq!(region.refusal(delete()).0, "ConflictException");
        region.run(withdraw(key)).expect("withdrawn");
        region.run(schedule_deletion(key)).expect("scheduled");
        assert_eq!(
            region.refusal(offer(key, true, true)).0,
            "KMSInvalidStateException"
        );
    }
    region.run(delete()).expect("deleted");
    assert_eq!(region.refusal(delete()).0, "NotFoundException");
}

#[test]
fn only_symmetric_keys_of_the_account_can_be_offered() {
    let (mut region, key) = offering();
    let mac = region.create_with(2, |key| {
        (key.spec, key.usage) = (KeySpec::Hmac256, KeyUsage::GenerateVerifyMac)
    });
    let foreign = region.create_with(3, |key| {
        key.name.account = "444455556666".parse().expect("account")
    });
    assert_eq!(
        region.refusal(offer(mac, true, true)).0,
        "InvalidKeyUsageException"
    );
    assert_eq!(region.refusal(offer(foreign, true, true)).0, "NotFoundException");
    assert_eq!(region.refusal(offer(key, false, false)).0, "ValidationException");
    assert_eq!(region.refusal(withdraw(mac)).0, "NotFoundException");

    let imported = region.create_imported(0);
    region.run(offer(imported, true, true)).expect("offered");
    region.run(offer(key, false, true)).expect("narrowed");
    let store = region.state.existing_proxy_store(STORE).expect("exists");
    let offers: Vec<_> = store
        .keys
        .iter()
        .map(|offer| (offer.key_id, offer.encrypt))
        .collect();
    assert_eq!(offers, [(imported.key_id, true), (key.key_id, false)]);
}

#[test]
fn store_needs_an_account_and_a_unique_name_and_prefix() {
    let mut region = TestRegion::new();
    assert_eq!(region.refusal(create(STORE, 0)).0, "NotFoundException");
    let owner = CreateAccount {
        id: account(),
        name: "payments".to_owned(),
    };
    region.run(Command::CreateAccount(owner)).expect("created");
    region.run(create(STORE, 0)).expect("created");
    assert_eq!(region.refusal(create(STORE, 1)).0, "AlreadyExistsException");
    assert_eq!(region.refusal(create("other", 0)).0, "AlreadyExistsException");
    for name in ["", "a/b", "a b", "é", &"a".repeat(65)] {
        assert_eq!(region.refusal(create(name, 1)).0, "ValidationException");
    }
    for number in 1..u8::try_from(PROXY_STORES_MAX).expect("fits") {
        region.run(create(&number.to_string(), number)).expect("created");
    }
    assert_eq!(region.refusal(create("other", 255)).0, "LimitExceededException");

    // An account without keys can be deleted. Its stores remain until an operator deletes them.
    region.run(Command::DeleteAccount(account())).expect("deleted");
    region.run(delete()).expect("deleted");
    assert_eq!(region.refusal(create(STORE, 0)).0, "NotFoundException");
}

#[test]
fn store_has_at_most_two_credentials_under_the_current_wrapping_key() {
    let (mut region, _) = offering();
    assert_eq!(region.run(add_credential("A", 2)), Err(KmsError::StaleGuard));
    region.run(add_credential("A", 1)).expect("added");
    assert_eq!(region.refusal(add_credential("A", 1)).0, "AlreadyExistsException");
    region.run(add_credential("B", 1)).expect("added");
    assert_eq!(region.refusal(add_credential("C", 1)).0, "LimitExceededException");
    let store = region.state.existing_proxy_store(STORE).expect("exists");
    assert_eq!(Row::ProxyStore(store.clone()).wrapped().len(), 2);

    region.run(remove_credential("A")).expect("removed");
    assert_eq!(region.refusal(remove_credential("A")).0, "NotFoundException");
    region.run(add_credential("C", 1)).expect("added");
}

#[test]
fn restored_region_lists_and_revokes_access_but_grants_none() {
    let (mut region, key) = offering();
    let other = region.create(2);
    region.run(add_credential("A", 1)).expect("added");
    let fresh = NewIncarnation {
        incarnation: Incarnation([2; 16]),
        signing_public: [7; 32],
        signing_private_wrapped: [8; 60].into(),
        hpke_key: HpkeKeyRow {
            id: 2,
            ..HpkeKeyRow::clone(region.state.hpke_key(1).expect("exists"))
        },
        feature_level: 1,
        time: region.now,
    };
    region.state = region.state.restored_as(&fresh).expect("bootstrapped");

    let listed: Vec<String> = region
        .state
        .restored_access()
        .into_iter()
        .flat_map(|kind| kind.ids)
        .collect();
    for id in [format!("{STORE}/A"), format!("{STORE}/{}", key.key_id)] {
        assert!(listed.contains(&id), "{listed:?}");
    }
    region.run(offer(key, false, true)).expect("narrowed");
    for granting in [
        create("other", 1),
        offer(key, true, true),
        offer(other, true, true),
        add_credential("B", 1),
    ] {
        assert!(matches!(region.run(granting), Err(KmsError::Fenced(_))));
    }
    for revoking in [remove_credential("A"), withdraw(key), delete()] {
        region.run(revoking).expect("revoked");
    }
}

/// Recovery schedules the deletion of an abandoned replica or a stale restored copy without a caller.
#[test]
fn offer_of_a_key_that_recovery_deleted_can_be_withdrawn() {
    let (mut region, key) = offering();
    let deletion = Deletion::after_days(7, region.now);
    region.edit(key, |key| key.deletion = Some(deletion));
    region.pulse();
    region.after_days(8);
    assert!(region.state.key(&key_name(1)).is_none());
    region.run(withdraw(key)).expect("withdrawn");
}
