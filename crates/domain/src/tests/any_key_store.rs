//! Strategies for random commands about custom key stores, including invalid ones.

use super::any_command::{names, texts};
use super::key_stores::{backend, create_store, failure, store_id};
use super::test_region::{create_key, material};
use crate::Command;
use crate::model::key_store::{
    ConnectionEvent, CountEncryptions, CreateKeyInStore, EncryptionCount, RecordRejectedPassword,
    ReportKeyStoreConnection, StoreBinding, UpdateKeyStore,
};
use crate::vocabulary::{ConnectionErrorCode, KeyOrigin, KeyStoreId, KeyStoreType};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::{Strategy, any, prop_oneof};
use proptest::sample::select;

fn ids() -> impl Strategy<Value = KeyStoreId> {
    (0u8..3).prop_map(store_id)
}

fn creations() -> impl Strategy<Value = Command> {
    (select(KeyStoreType::ALL), 0u8..3, texts()).prop_map(|(store_type, number, name)| {
        let mut command = create_store(store_type, number);
        command.name = name;
        Command::CreateKeyStore(Box::new(command))
    })
}

fn updates() -> impl Strategy<Value = Command> {
    let backends = option::of((select(KeyStoreType::ALL), 0u8..3));
    let parts = (ids(), 0u64..4, option::of(texts()), backends, option::of(0u8..3));
    parts.prop_map(|(id, revision, name, settings, secret)| {
        Command::UpdateKeyStore(Box::new(UpdateKeyStore {
            id,
            revision,
            name,
            backend: settings.map(|(store_type, number)| backend(store_type, number)),
            secret: secret.map(|number| material(number).wrapped),
        }))
    })
}

fn reports() -> impl Strategy<Value = Command> {
    let events = select(vec![
        ConnectionEvent::LoginStarted,
        ConnectionEvent::LoginEnded,
        ConnectionEvent::Connected,
        failure(),
    ]);
    (ids(), 0u64..4, events).prop_map(|(id, revision, event)| {
        Command::ReportKeyStoreConnection(ReportKeyStoreConnection { id, revision, event })
    })
}

fn rejections() -> impl Strategy<Value = Command> {
    let parts = (ids(), 0u64..3, texts(), select(ConnectionErrorCode::ALL));
    parts.prop_map(|(id, secret_revision, member, code)| {
        Command::RecordRejectedPassword(RecordRejectedPassword {
            id,
            secret_revision,
            member,
            code,
        })
    })
}

fn key_creations() -> impl Strategy<Value = Command> {
    (ids(), 0u64..4, 0u8..5, option::of(texts())).prop_map(|(id, store_revision, number, xks_key_id)| {
        let mut key = create_key(number);
        key.origin = match xks_key_id {
            Some(_) => KeyOrigin::ExternalKeyStore,
            None => KeyOrigin::AwsCloudHsm,
        };
        Command::CreateKeyInStore(Box::new(CreateKeyInStore {
            key,
            store: StoreBinding { id, xks_key_id },
            store_revision,
        }))
    })
}

fn counts() -> impl Strategy<Value = Command> {
    let one = (names(), any::<u64>()).prop_map(|(key, count)| EncryptionCount { key, count });
    vec(one, 0..4).prop_map(|counts| Command::CountEncryptions(CountEncryptions { counts }))
}

pub(super) fn key_store_commands() -> impl Strategy<Value = Command> {
    prop_oneof![
        1 => creations(),
        2 => updates(),
        1 => ids().prop_map(Command::DeleteKeyStore),
        3 => ids().prop_map(Command::ConnectKeyStore),
        2 => ids().prop_map(Command::DisconnectKeyStore),
        4 => reports(),
        1 => rejections(),
        3 => key_creations(),
        1 => counts(),
    ]
}
