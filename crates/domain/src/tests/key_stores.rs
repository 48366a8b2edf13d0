//! Custom key stores: creating, updating and deleting them, and helpers for the tests of their connections
//! and keys.

mod connecting;
mod keys;

use super::restore::restore;
use super::test_region::{TestRegion, account, create_key, key_name, material};
use crate::model::command::{CreateAccount, LiftFence};
use crate::model::key::KeyName;
use crate::model::key_store::{
    Backend, ConnectionEvent, ConnectionFailure, CreateKeyInStore, CreateKeyStore, HsmBackend, KeyStore,
    ProxyBackend, ReportKeyStoreConnection, StoreBinding, UpdateKeyStore,
};
use crate::vocabulary::{ConnectionErrorCode, ConnectionState, KeyStoreId, KeyStoreType};
use crate::{Command, KmsError};
use ConnectionState::{Connected, Connecting, Disconnected, Failed};
use KeyStoreType::{AwsCloudHsm, ExternalKeyStore};

const INVALID_STATE: &str = "CustomKeyStoreInvalidStateException";

pub(super) fn store_id(number: u8) -> KeyStoreId {
    KeyStoreId::from_random([number; 17])
}

pub(super) fn backend(store_type: KeyStoreType, number: u8) -> Backend {
    match store_type {
        AwsCloudHsm => Backend::Hsm(HsmBackend {
            cluster_id: format!("cluster-{number}"),
            trust_anchor: "certificate".into(),
        }),
        ExternalKeyStore => Backend::Proxy(ProxyBackend {
            uri_endpoint: format!("https://proxy-{number}.example"),
            uri_path: "/kms/xks/v1".into(),
            access_key_id: "ABCDEFGHIJKLMNOPQRST".into(),
        }),
    }
}

pub(super) fn create_store(store_type: KeyStoreType, number: u8) -> CreateKeyStore {
    CreateKeyStore {
        id: store_id(number),
        account: account(),
        name: format!("store-{number}"),
        backend: backend(store_type, number),
        secret: material(number).wrapped,
    }
}

pub(super) fn failure() -> ConnectionEvent {
    ConnectionEvent::Failed(ConnectionFailure {
        code: ConnectionErrorCode::NetworkErrors,
        detail: "no response".into(),
    })
}

/// Returns the command that creates key `number` in `store`.
fn key_in(store: &KeyStore, number: u8) -> CreateKeyInStore {
    let mut key = create_key(number);
    key.origin = store.backend.origin();
    CreateKeyInStore {
        key,
        store: StoreBinding {
            id: store.id,
            xks_key_id: store.proxy().map(|_| format!("external-{number}")),
        },
        store_revision: store.revision,
    }
}

/// Custom key stores.
impl TestRegion {
    /// Creates a region whose key store 1 is in `state`.
    fn with_store(store_type: KeyStoreType, state: ConnectionState) -> (Self, KeyStoreId) {
        let mut region = Self::new();
        let id = region.add_store(store_type, 1);
        region.bring_store_to(id, state);
        (region, id)
    }

    pub(super) fn add_store(&mut self, store_type: KeyStoreType, number: u8) -> KeyStoreId {
        self.run(Command::CreateKeyStore(Box::new(create_store(
            store_type, number,
        ))))
        .expect("created");
        store_id(number)
    }

    pub(super) fn bring_store_to(&mut self, id: KeyStoreId, state: ConnectionState) {
        if self.store(id).state != Disconnected {
            self.run(Command::DisconnectKeyStore(id)).expect("disconnected");
        }
        if state != Disconnected {
            self.run(Command::ConnectKeyStore(id)).expect("connecting");
        }
        if matches!(state, Connected | Failed) {
            let event = match state {
                Connected => ConnectionEvent::Connected,
                _ => failure(),
            };
            self.run(self.report(id, event)).expect("reported");
        }
        assert_eq!(self.store(id).state, state);
    }

    pub(super) fn add_key_to(&mut self, id: KeyStoreId, number: u8) -> KeyName {
        self.run(self.key_creation(id, number, |_| {})).expect("created");
        key_name(number)
    }

    fn store(&self, id: KeyStoreId) -> KeyStore {
        KeyStore::clone(self.state.key_store(&id).expect("the key store exists"))
    }

    fn report(&self, id: KeyStoreId, event: ConnectionEvent) -> Command {
        let revision = self.store(id).revision;
        Command::ReportKeyStoreConnection(ReportKeyStoreConnection { id, revision, event })
    }

    fn update(&self, id: KeyStoreId, change: impl FnOnce(&mut UpdateKeyStore)) -> Command {
        let mut update = UpdateKeyStore {
            id,
            revision: self.store(id).revision,
            name: None,
            backend: None,
            secret: None,
        };
        change(&mut update);
        Command::UpdateKeyStore(Box::new(update))
    }

    fn new_secret(&self, id: KeyStoreId) -> Command {
        self.update(id, |update| update.secret = Some(material(9).wrapped))
    }

    fn key_creation(
        &self,
        id: KeyStoreId,
        number: u8,
        change: impl FnOnce(&mut CreateKeyInStore),
    ) -> Command {
        let mut command = key_in(&self.store(id), number);
        change(&mut command);
        Command::CreateKeyInStore(Box::new(command))
    }
}

fn creation(store_type: KeyStoreType, number: u8, change: impl FnOnce(&mut CreateKeyStore)) -> Command {
    let mut command = create_store(store_type, number);
    change(&mut command);
    Command::CreateKeyStore(Box::new(command))
}

#[test]
fn every_command_in_every_connection_state() {
    let states = [Disconnected, Connecting, Connected, Failed];
    for &store_type in KeyStoreType::ALL {
        for (column, state) in states.into_iter().enumerate() {
            let (region, id) = TestRegion::with_store(store_type, state);
            let is_external = store_type == ExternalKeyStore;
            let rename = region.update(id, |update| update.name = Some("renamed".into()));
            let relocate = region.update(id, |update| update.backend = Some(backend(store_type, 2)));
            let table = [
                (Command::ConnectKeyStore(id), [true, true, true, false]),
                (Command::DisconnectKeyStore(id), [false, true, true, true]),
                (Command::DeleteKeyStore(id), [true, false, false, false]),
                (rename, [true, false, true, false]),
                (region.new_secret(id), [true, false, is_external, false]),
                (relocate, [true, false, false, false]),
                (region.key_creation(id, 1, |_| {}), [false, false, true, false]),
            ];
            for (command, allowed) in table {
                let (mut region, _) = TestRegion::with_store(store_type, state);
                let exception = region.run(command.clone()).err().map(|error| error.exception());
                let expected = (!allowed[column]).then_some(INVALID_STATE);
                assert_eq!(exception, expected, "{store_type}, {state}: {command:?}");
            }
        }
    }
}

#[test]
fn name_is_unique_in_the_account_and_backend_in_the_region() {
    let other_account = "444455556666".parse().expect("account");
    for (store_type, in_use) in [
        (AwsCloudHsm, "CloudHsmClusterInUseException"),
        (ExternalKeyStore, "XksProxyUriInUseException"),
    ] {
        let (mut region, _) = TestRegion::with_store(store_type, Disconnected);
        let same_name = creation(store_type, 2, |store| store.name = "store-1".into());
        assert_eq!(region.refusal(same_name).0, "CustomKeyStoreNameInUseException");
        let same_backend = creation(store_type, 2, |store| {
            (store.account, store.backend) = (other_account, backend(store_type, 1));
        });
        assert_eq!(region.refusal(same_backend).0, in_use);
        let same_name_elsewhere = creation(store_type, 2, |store| {
            (store.account, store.name) = (other_account, "store-1".into());
        });
        region.run(same_name_elsewhere).expect("created");
        let moved = region.update(store_id(2), |update| {
            update.backend = Some(backend(store_type, 1))
        });
        assert_eq!(region.refusal(moved).0, in_use);
        assert!(
            region
                .state
                .resolve_key_store(account(), store_id(2).as_str())
                .is_err()
        );
    }
}

#[test]
fn account_has_at_most_ten_key_stores() {
    let mut region = TestRegion::new();
    for number in 0..10 {
        region.add_store(ExternalKeyStore, number);
    }
    let eleventh = creation(AwsCloudHsm, 10, |_| {});
    assert_eq!(region.refusal(eleventh).0, "LimitExceededException");
}

#[test]
fn type_cannot_change() {
    let (mut region, id) = TestRegion::with_store(AwsCloudHsm, Disconnected);
    let update = region.update(id, |update| update.backend = Some(backend(ExternalKeyStore, 1)));
    assert_eq!(region.refusal(update).0, "ValidationException");
}

#[test]
fn secret_under_another_wrapping_key_and_outdated_update_are_stale() {
    let (mut region, id) = TestRegion::with_store(ExternalKeyStore, Disconnected);
    let outdated = region.new_secret(id);
    region.run(outdated.clone()).expect("updated");
    let mut secret = material(2).wrapped;
    secret.wrapping_key += 1;
    let create = creation(AwsCloudHsm, 2, |store| store.secret = secret.clone());
    let update = region.update(id, |update| update.secret = Some(secret));
    for command in [outdated, create, update] {
        assert_eq!(region.run(command), Err(KmsError::StaleGuard));
    }
}

#[test]
fn account_with_a_key_store_cannot_be_deleted() {
    let mut region = TestRegion::new();
    let (id, name) = (account(), "Payroll".into());
    region
        .run(Command::CreateAccount(CreateAccount { id, name }))
        .expect("created");
    let store = region.add_store(AwsCloudHsm, 1);
    let (_, text) = region.refusal(Command::DeleteAccount(id));
    assert!(text.contains(store.as_str()), "{text}");
    region.run(Command::DeleteKeyStore(store)).expect("deleted");
    region.run(Command::DeleteAccount(id)).expect("deleted");
}

#[test]
fn restored_key_store_is_disconnected_and_connects_after_the_fence_is_lifted() {
    for &store_type in KeyStoreType::ALL {
        for &state in ConnectionState::ALL {
            let (mut region, id) = TestRegion::with_store(store_type, state);
            restore(&mut region);
            let store = region.store(id);
            assert_eq!(
                (store.state, store.failure, store.restored),
                (Disconnected, None, true)
            );
            for command in [
                creation(store_type, 2, |_| {}),
                region.new_secret(id),
                Command::ConnectKeyStore(id),
                Command::DeleteKeyStore(id),
            ] {
                assert!(matches!(region.run(command), Err(KmsError::Fenced(_))));
            }
            region
                .run(Command::LiftFence(LiftFence { alone: true }))
                .expect("lifted");
            region.bring_store_to(id, Failed);
            assert!(region.store(id).restored);
            region.bring_store_to(id, Connected);
            assert!(!region.store(id).restored);
        }
    }
}
