//! Examples of custom key stores, their keys and their commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use kms_domain::model::command::CreateKey;
use kms_domain::model::key::Key;
use kms_domain::model::key_store::{
    Backend, ConnectionEvent, ConnectionFailure, CountEncryptions, CreateKeyInStore, CreateKeyStore,
    DeletedHsmKey, EncryptionCount, HsmBackend, KeyStore, ProxyBackend, RecordRejectedPassword,
    ReportKeyStoreConnection, StoreBinding, UpdateKeyStore,
};
use kms_domain::model::rows::Answer;
use kms_domain::vocabulary::{
    ConnectionErrorCode, ConnectionState, KeyOrigin, KeySpec, KeyStoreId, KeyUsage,
};
use kms_domain::{Command, Reply, Row};

use super::{NOW, account, key, key_row, material_id, new_material, principal, tags, wrapped};

fn id() -> KeyStoreId {
    "cks-1234567890abcdef0".parse().unwrap()
}

fn hsm() -> Backend {
    Backend::Hsm(HsmBackend {
        cluster_id: "cluster-abcdefghijk".to_owned(),
        trust_anchor: "PEM".to_owned(),
    })
}

fn failure() -> ConnectionFailure {
    ConnectionFailure {
        code: ConnectionErrorCode::NetworkErrors,
        detail: "no response".to_owned(),
    }
}

fn binding() -> StoreBinding {
    StoreBinding {
        id: id(),
        xks_key_id: Some("outer".to_owned()),
    }
}

fn count() -> EncryptionCount {
    EncryptionCount {
        key: key(),
        count: 1 << 31,
    }
}

pub(super) fn key_store_commands() -> Vec<(&'static str, Command)> {
    let create = CreateKeyStore {
        id: id(),
        account: account(),
        name: "vault".to_owned(),
        backend: hsm(),
        secret: wrapped(),
    };
    let update = UpdateKeyStore {
        id: id(),
        revision: 3,
        name: Some("vault".to_owned()),
        backend: Some(Backend::Proxy(ProxyBackend {
            uri_endpoint: "https://xks.example.com".to_owned(),
            uri_path: "/kms/xks/v1".to_owned(),
            access_key_id: "ABCDEFGHIJKLMNOPQRST".to_owned(),
        })),
        secret: Some(wrapped()),
    };
    let report = |event| {
        Command::ReportKeyStoreConnection(ReportKeyStoreConnection {
            id: id(),
            revision: 3,
            event,
        })
    };
    let rejection = RecordRejectedPassword {
        id: id(),
        secret_revision: 2,
        member: "a".to_owned(),
        code: ConnectionErrorCode::InvalidCredentials,
    };
    let counts = vec![count()];
    vec![
        ("create-key-store", Command::CreateKeyStore(Box::new(create))),
        ("update-key-store", Command::UpdateKeyStore(Box::new(update))),
        ("delete-key-store", Command::DeleteKeyStore(id())),
        ("connect-key-store", Command::ConnectKeyStore(id())),
        ("disconnect-key-store", Command::DisconnectKeyStore(id())),
        ("key-store-login-started", report(ConnectionEvent::LoginStarted)),
        ("key-store-login-ended", report(ConnectionEvent::LoginEnded)),
        ("key-store-connected", report(ConnectionEvent::Connected)),
        ("key-store-failed", report(ConnectionEvent::Failed(failure()))),
        ("rejected-password", Command::RecordRejectedPassword(rejection)),
        (
            "create-key-in-store",
            Command::CreateKeyInStore(Box::new(creation())),
        ),
        (
            "count-encryptions",
            Command::CountEncryptions(CountEncryptions { counts }),
        ),
    ]
}

fn creation() -> CreateKeyInStore {
    CreateKeyInStore {
        key: CreateKey {
            name: key(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsage::EncryptDecrypt,
            origin: KeyOrigin::ExternalKeyStore,
            description: String::new(),
            policy: String::new(),
            tags: tags(),
            multi_region: None,
            material: Some(new_material()),
        },
        store: binding(),
        store_revision: 3,
    }
}

pub(super) fn key_store_rows() -> Vec<(&'static str, Row)> {
    let store = KeyStore {
        id: id(),
        account: account(),
        name: "vault".to_owned(),
        creation_date: NOW,
        backend: hsm(),
        secret: wrapped(),
        secret_date: NOW,
        secret_revision: 2,
        state: ConnectionState::Failed,
        failure: Some(failure()),
        revision: 3,
        login_started: true,
        rejected_by: BTreeMap::from([("a".to_owned(), ConnectionErrorCode::UserLockedOut)]),
        restored: true,
    };
    let external = Key {
        origin: KeyOrigin::ExternalKeyStore,
        import: None,
        multi_region: None,
        store: Some(Box::new(binding())),
        ..key_row()
    };
    let deleted = DeletedHsmKey {
        store: id(),
        key: key(),
        material_id: material_id(),
        deleted_at: NOW,
    };
    let answer = Answer {
        principal: principal(),
        operation: "CreateCustomKeyStore".into(),
        request_id: "1".into(),
        parameters_hash: [1; 32],
        reply: Reply::KeyStoreCreated { id: id() },
        remembered_at: NOW,
        sequence: 9,
    };
    vec![
        ("key-store", Row::KeyStore(Arc::new(store))),
        ("key-in-store", Row::Key(Arc::new(external))),
        ("deleted-hsm-key", Row::DeletedHsmKey(Arc::new(deleted))),
        ("encryption-count", Row::EncryptionCount(Arc::new(count()))),
        ("key-store-created", Row::Answer(Arc::new(answer))),
    ]
}
