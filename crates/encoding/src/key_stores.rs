//! The encoding of custom key stores, and of the rows that belong to their keys.

use kms_domain::model::key_store::{
    Backend, ConnectionEvent, ConnectionFailure, DeletedHsmKey, EncryptionCount, HsmBackend, KeyStore,
    ProxyBackend, StoreBinding,
};
use kms_domain::vocabulary::ConnectionErrorCode;
use kms_proto::internal::state::v1 as pb;
use pb::key_store_backend::Backend as BackendVariant;
use pb::report_key_store_connection::Event;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    KeyStore => KeyStoreRow {
        id, account, name, creation_date, backend, secret, secret_date, secret_revision, state, failure, revision,
        login_started, rejected_by, restored,
    };
    HsmBackend => HsmBackend { cluster_id, trust_anchor };
    ProxyBackend => ProxyBackend { uri_endpoint, uri_path, access_key_id };
    ConnectionFailure => ConnectionFailure { code, detail };
    StoreBinding => StoreBinding { id, xks_key_id };
    DeletedHsmKey => DeletedHsmKeyRow { store, key, material_id, deleted_at };
    EncryptionCount => EncryptionCountRow { key, count };
}

impl Wire for Backend {
    type Message = pb::KeyStoreBackend;
    message_in_message!();

    fn to_message(&self) -> pb::KeyStoreBackend {
        let backend = Some(match self {
            Self::Hsm(hsm) => BackendVariant::Hsm(hsm.to_message()),
            Self::Proxy(proxy) => BackendVariant::Proxy(proxy.to_message()),
        });
        pb::KeyStoreBackend { backend }
    }

    fn from_message(message: pb::KeyStoreBackend, name: &'static str) -> Result<Self, DecodeError> {
        match message.backend.ok_or(DecodeError::Missing(name))? {
            BackendVariant::Hsm(hsm) => Wire::from_message(hsm, name).map(Self::Hsm),
            BackendVariant::Proxy(proxy) => Wire::from_message(proxy, name).map(Self::Proxy),
        }
    }
}

impl Wire for ConnectionEvent {
    type Message = Event;
    message_in_message!();

    fn to_message(&self) -> Event {
        match self {
            Self::LoginStarted => Event::LoginStarted(pb::Nothing {}),
            Self::LoginEnded => Event::LoginEnded(pb::Nothing {}),
            Self::Connected => Event::Connected(pb::Nothing {}),
            Self::Failed(failure) => Event::Failed(failure.to_message()),
        }
    }

    fn from_message(event: Event, name: &'static str) -> Result<Self, DecodeError> {
        Ok(match event {
            Event::LoginStarted(_) => Self::LoginStarted,
            Event::LoginEnded(_) => Self::LoginEnded,
            Event::Connected(_) => Self::Connected,
            Event::Failed(failure) => Self::Failed(Wire::from_message(failure, name)?),
        })
    }
}

/// An HSM that has rejected a password.
impl Wire for (String, ConnectionErrorCode) {
    type Message = pb::PasswordRejection;
    message_in_message!();

    fn to_message(&self) -> pb::PasswordRejection {
        pb::PasswordRejection {
            member: self.0.clone(),
            code: self.1.to_field(),
        }
    }

    fn from_message(message: pb::PasswordRejection, name: &'static str) -> Result<Self, DecodeError> {
        Ok((message.member, Field::from_field(message.code, name)?))
    }
}
