//! Random custom key stores and their commands.

use std::collections::BTreeMap;

use kms_domain::model::key_store::{
    Backend, ConnectionEvent, ConnectionFailure, CountEncryptions, CreateKeyInStore, CreateKeyStore,
    DeletedHsmKey, EncryptionCount, HsmBackend, KeyStore, ProxyBackend, RecordRejectedPassword,
    ReportKeyStoreConnection, StoreBinding, UpdateKeyStore,
};
use kms_domain::vocabulary::{ConnectionErrorCode, ConnectionState, KeyStoreException, KeyStoreId};

use super::sample::{Sample, Source, sampled};

sampled! {
    KeyStore {
        id, account, name, creation_date, backend, secret, secret_date, secret_revision, state, failure, revision,
        login_started, rejected_by, restored,
    }
    HsmBackend { cluster_id, trust_anchor }
    ProxyBackend { uri_endpoint, uri_path, access_key_id }
    ConnectionFailure { code, detail }
    StoreBinding { id, xks_key_id }
    DeletedHsmKey { store, key, material_id, deleted_at }
    EncryptionCount { key, count }
    CreateKeyStore { id, account, name, backend, secret }
    UpdateKeyStore { id, revision, name, backend, secret }
    ReportKeyStoreConnection { id, revision, event }
    RecordRejectedPassword { id, secret_revision, member, code }
    CreateKeyInStore { key, store, store_revision }
    CountEncryptions { counts }
}

impl Sample for KeyStoreId {
    fn sample(source: &mut Source) -> Self {
        Self::from_random(source.draw())
    }
}

impl Sample for ConnectionState {
    fn sample(source: &mut Source) -> Self {
        source.one_of(Self::ALL)
    }
}

impl Sample for ConnectionErrorCode {
    fn sample(source: &mut Source) -> Self {
        source.one_of(Self::ALL)
    }
}

impl Sample for KeyStoreException {
    fn sample(source: &mut Source) -> Self {
        source.one_of(Self::ALL)
    }
}

impl Sample for BTreeMap<String, ConnectionErrorCode> {
    fn sample(source: &mut Source) -> Self {
        let entries: Vec<(String, ConnectionErrorCode)> = source.draw();
        entries.into_iter().collect()
    }
}

impl Sample for Backend {
    fn sample(source: &mut Source) -> Self {
        if source.draw() {
            Self::Hsm(source.draw())
        } else {
            Self::Proxy(source.draw())
        }
    }
}

impl Sample for ConnectionEvent {
    fn sample(source: &mut Source) -> Self {
        match source.below(4) {
            0 => Self::LoginStarted,
            1 => Self::LoginEnded,
            2 => Self::Connected,
            _ => Self::Failed(source.draw()),
        }
    }
}
