//! Custom key stores: their rows, the rows of their keys, and the commands that change them.
//!
//! A key store is regional and is never replicated. Apply does not contact HSMs or proxies. Nodes do that,
//! and record the outcome with [`ReportKeyStoreConnection`] and [`RecordRejectedPassword`].

use super::command::CreateKey;
use super::error::KmsError;
use super::key::{KeyName, WrappedMaterial};
use crate::vocabulary::{
    AccountId, ConnectionErrorCode, ConnectionState, KeyOrigin, KeyStoreException, KeyStoreId, KeyStoreType,
    MaterialId, Timestamp,
};
use std::collections::BTreeMap;

/// Maximum number of key stores per account and region, as in AWS KMS.
pub const KEY_STORES_PER_ACCOUNT_MAX: usize = 10;

/// Maximum number of key stores in a region.
pub const KEY_STORES_MAX: usize = 1_000;

/// Maximum length of [`ConnectionFailure::detail`], in characters. Apply truncates longer text.
pub const FAILURE_DETAIL_CHARS_MAX: usize = 1_024;

/// Maximum number of HSMs in [`KeyStore::rejected_by`].
pub const REJECTING_MEMBERS_MAX: usize = 64;

/// Maximum length of an HSM's name, in bytes.
pub const MEMBER_NAME_BYTES_MAX: usize = 256;

/// Maximum number of keys in a [`CountEncryptions`] command.
pub const ENCRYPTION_COUNTS_PER_COMMAND_MAX: usize = 1_000;

/// Maximum number of encryptions under one HSM key, whose AES-GCM IVs are random (NIST SP 800-38D).
pub const HSM_KEY_ENCRYPTIONS_MAX: u64 = 1 << 32;

/// A custom key store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyStore {
    /// The random id.
    pub id: KeyStoreId,
    /// The owning account.
    pub account: AccountId,
    /// The name, which is unique in the account.
    pub name: String,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The HSMs or the proxy that hold the keys. The variant never changes.
    pub backend: Backend,
    /// The HSMs' password or the proxy's secret access key, wrapped under the region's wrapping key.
    pub secret: WrappedMaterial,
    /// When the secret was last set, by the proposing node's clock.
    pub secret_date: Timestamp,
    /// Increases when a caller sets the secret or changes the backend, but not when the secret is rewrapped.
    pub secret_revision: u64,
    /// The connection state.
    pub state: ConnectionState,
    /// Why connecting failed. Set if and only if the state is `FAILED`.
    pub failure: Option<ConnectionFailure>,
    /// Increases when a caller connects or disconnects the key store, or changes its backend or secret.
    /// Outcomes of an earlier revision are rejected.
    pub revision: u64,
    /// Whether a node may have presented the password to an HSM without reporting the outcome. While it is
    /// set, no other login can start. Disconnecting does not clear it, because the login may still be running.
    pub login_started: bool,
    /// The HSMs that have rejected the current password, by name. No node presents it to them again.
    pub rejected_by: BTreeMap<String, ConnectionErrorCode>,
    /// Whether the key store came from a backup and has not been connected since.
    pub restored: bool,
}

/// The HSMs or the proxy that hold the keys of a key store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Backend {
    /// A cluster of HSMs.
    Hsm(HsmBackend),
    /// An XKS proxy.
    Proxy(ProxyBackend),
}

/// The settings of an HSM key store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmBackend {
    /// The `id` of an `[[hsm_clusters]]` entry. At most one key store of a region uses a cluster.
    pub cluster_id: String,
    /// The cluster's trust anchor certificate, in PEM as the caller gave it.
    pub trust_anchor: String,
}

/// The settings of an external key store. No two key stores of a region have the same endpoint and path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyBackend {
    /// `https://` and a host name.
    pub uri_endpoint: String,
    /// The path, which ends with `/kms/xks/v1`.
    pub uri_path: String,
    /// The id of the credential that signs requests to the proxy.
    pub access_key_id: String,
}

/// Why an attempt to connect failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectionFailure {
    /// The code that DescribeCustomKeyStores returns.
    pub code: ConnectionErrorCode,
    /// The cause in words. It contains no secret, but may contain paths and addresses that only operators
    /// should see.
    pub detail: String,
}

impl KeyStore {
    /// The settings of an HSM key store.
    pub const fn hsm(&self) -> Option<&HsmBackend> {
        match &self.backend {
            Backend::Hsm(hsm) => Some(hsm),
            Backend::Proxy(_) => None,
        }
    }

    /// The settings of an external key store.
    pub const fn proxy(&self) -> Option<&ProxyBackend> {
        match &self.backend {
            Backend::Hsm(_) => None,
            Backend::Proxy(proxy) => Some(proxy),
        }
    }

    /// Checks that the connection state is `CONNECTED`.
    ///
    /// # Errors
    /// [`KeyStoreException::InvalidState`].
    pub fn check_connected(&self) -> Result<(), KmsError> {
        match self.state {
            ConnectionState::Connected => Ok(()),
            _ if self.proxy().is_some() => Err(proxy_not_connected(KeyStoreException::InvalidState)),
            _ => Err(self.invalid_state("it must be CONNECTED")),
        }
    }

    /// The error for an operation that the connection state does not allow. `rule` says what is required.
    pub(crate) fn invalid_state(&self, rule: &str) -> KmsError {
        let text = format!("Custom key store {} is {}: {rule}.", self.id, self.state);
        KmsError::KeyStore(KeyStoreException::InvalidState, text)
    }

    /// Sets the connection state, and forgets the previous failure. `CONNECTED` and `FAILED` are outcomes, so
    /// they also end the login.
    pub(crate) fn enter(&mut self, state: ConnectionState) {
        self.state = state;
        self.failure = None;
        if matches!(state, ConnectionState::Connected | ConnectionState::Failed) {
            self.login_started = false;
        }
    }

    /// Sets the connection state to `FAILED`.
    pub(crate) fn fail(&mut self, code: ConnectionErrorCode, detail: &str) {
        self.enter(ConnectionState::Failed);
        let detail = detail.chars().take(FAILURE_DETAIL_CHARS_MAX).collect();
        self.failure = Some(ConnectionFailure { code, detail });
    }

    /// Invalidates the reports and commands that were prepared for the present revision.
    pub(crate) fn raise_revision(&mut self) {
        self.revision = self.revision.saturating_add(1);
    }

    /// Returns the row that a restored region starts with. The HSMs or the proxy may have changed since the
    /// backup, so it is disconnected.
    pub(crate) fn after_restore(&self) -> Self {
        let mut store = self.clone();
        store.enter(ConnectionState::Disconnected);
        store.raise_revision();
        store.login_started = false;
        store.restored = true;
        store
    }

    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        vec![&self.secret]
    }

    pub(crate) fn wrapped_parts_mut(&mut self) -> Vec<&mut WrappedMaterial> {
        vec![&mut self.secret]
    }
}

/// The error for a request that needs a connected external key store. The XKS specification prescribes its
/// message.
pub(crate) fn proxy_not_connected(exception: KeyStoreException) -> KmsError {
    let text = "This KMS key is in a custom key store that is not connected to its external key store proxy. \
                Connect the external key store and try the request again.";
    KmsError::KeyStore(exception, text.into())
}

impl Backend {
    /// The type of a key store with this backend.
    pub const fn store_type(&self) -> KeyStoreType {
        match self {
            Self::Hsm(_) => KeyStoreType::AwsCloudHsm,
            Self::Proxy(_) => KeyStoreType::ExternalKeyStore,
        }
    }

    /// The origin of the keys in a key store with this backend.
    pub const fn origin(&self) -> KeyOrigin {
        match self {
            Self::Hsm(_) => KeyOrigin::AwsCloudHsm,
            Self::Proxy(_) => KeyOrigin::ExternalKeyStore,
        }
    }
}

/// The key store that holds a key. It never changes.
///
/// Such a key has exactly one material row. For an external key, that is ordinary material, which encrypts
/// the inner layer. For an HSM key, it is the copy under the HSMs' transfer key, wrapped once more under the
/// region's wrapping key. The copy is empty if the vendor's software copies keys between the HSMs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreBinding {
    /// The key store.
    pub id: KeyStoreId,
    /// The id of the external key. Set if and only if the origin is `EXTERNAL_KEY_STORE`.
    pub xks_key_id: Option<String>,
}

/// The tombstone of an HSM key whose waiting period has ended. Nodes destroy an object in an HSM only if it
/// has such a row. The row lasts as long as the key store, so it also covers an HSM that returns much later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedHsmKey {
    /// The key store that held the key.
    pub store: KeyStoreId,
    /// The deleted key.
    pub key: KeyName,
    /// The id of its material.
    pub material_id: MaterialId,
    /// The log time of the deletion.
    pub deleted_at: Timestamp,
}

/// A number of encryptions under an HSM key: the total in a row, and an increment in a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncryptionCount {
    /// The HSM key.
    pub key: KeyName,
    /// The number of encryptions.
    pub count: u64,
}

/// CreateCustomKeyStore. The proposer has checked the backend against its configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateKeyStore {
    /// The random id.
    pub id: KeyStoreId,
    /// The owning account.
    pub account: AccountId,
    /// The name.
    pub name: String,
    /// The HSMs or the proxy that hold the keys.
    pub backend: Backend,
    /// The password or secret access key, wrapped under the current wrapping key.
    pub secret: WrappedMaterial,
}

/// UpdateCustomKeyStore. A field that is `None` keeps its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateKeyStore {
    /// The key store.
    pub id: KeyStoreId,
    /// The [`KeyStore::revision`] from which the proposer derived and checked the new settings.
    pub revision: u64,
    /// The new name.
    pub name: Option<String>,
    /// The new settings.
    pub backend: Option<Backend>,
    /// The new secret, wrapped under the current wrapping key.
    pub secret: Option<WrappedMaterial>,
}

/// Records a step of the attempt to connect a key store. It is rejected with [`KmsError::StaleGuard`] unless
/// the key store is `CONNECTING` at this revision. A failure is also accepted while it is `CONNECTED`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportKeyStoreConnection {
    /// The key store.
    pub id: KeyStoreId,
    /// The [`KeyStore::revision`] of the attempt.
    pub revision: u64,
    /// The step to record.
    pub event: ConnectionEvent,
}

/// A step of the attempt to connect a key store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectionEvent {
    /// A node is about to present the password to an HSM, and may do so only if this is accepted. It is
    /// rejected while [`KeyStore::login_started`] is set.
    LoginStarted,
    /// The login ended without a rejection of the password, so another one may start. Unlike the other steps,
    /// it is accepted for an earlier revision.
    LoginEnded,
    /// The key store is connected.
    Connected,
    /// The attempt failed.
    Failed(ConnectionFailure),
}

/// Records that an HSM rejected a key store's password, in any connection state. An attempt to connect that
/// is in progress fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordRejectedPassword {
    /// The key store.
    pub id: KeyStoreId,
    /// The [`KeyStore::secret_revision`] of the rejected password.
    pub secret_revision: u64,
    /// The name of the HSM.
    pub member: String,
    /// How the HSM rejected it, such as `INVALID_CREDENTIALS` or `USER_LOCKED_OUT`.
    pub code: ConnectionErrorCode,
}

/// CreateKey in a custom key store. The proposer has created the key in the HSMs, or checked the external
/// key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateKeyInStore {
    /// The key to create.
    pub key: CreateKey,
    /// Its key store.
    pub store: StoreBinding,
    /// The [`KeyStore::revision`] at which the proposer contacted the HSMs or the proxy.
    pub store_revision: u64,
}

/// Adds to the encryption counts of HSM keys. Other keys are skipped. A batch that is applied twice counts
/// twice, which errs on the safe side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CountEncryptions {
    /// At most [`ENCRYPTION_COUNTS_PER_COMMAND_MAX`].
    pub counts: Vec<EncryptionCount>,
}
