//! One key store's client, which records the metrics and logs the failures of its calls.

use super::failure::Failure;
use super::monitor::Health;
use kms_crypto::symmetric::external::inner_digest;
use kms_domain::vocabulary::KeyStoreId;
use kms_xks::client::{Caller, Ciphertext, Client, Endpoint};
use kms_xks::messages::{AES_256, DECRYPT, ENCRYPT, HealthResponse, HealthStatus, KeyStatus, Operation};
use metrics::{counter, histogram};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Each kind of failure is logged at most this often for each key store.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Proxy {
    /// The key store's id, or `none` for settings that are not stored yet.
    store: Arc<str>,
    client: Client,
    health: Mutex<Health>,
    /// When each outcome was last logged.
    logged_at: Mutex<BTreeMap<&'static str, Instant>>,
}

impl Proxy {
    pub(super) fn new(store: Option<KeyStoreId>, endpoint: Arc<Endpoint>) -> Self {
        Self {
            store: store.as_ref().map_or("none", KeyStoreId::as_str).into(),
            client: Client::new(endpoint),
            health: Mutex::default(),
            logged_at: Mutex::default(),
        }
    }

    pub(super) fn endpoint(&self) -> &Arc<Endpoint> {
        self.client.endpoint()
    }

    pub(super) fn close_expired_connections(&self) {
        self.client.close_expired();
    }

    pub(super) fn health_state(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls GetHealthStatus, and fails if no key manager can serve requests.
    pub(super) async fn health(&self, caller: &Caller<'_>) -> Result<HealthResponse, Failure> {
        let call = async {
            let health = self.client.health(caller).await?;
            let managers = &health.ekm_fleet_details;
            let are_all_unavailable = managers
                .iter()
                .all(|manager| manager.health_status == HealthStatus::Unavailable);
            if are_all_unavailable {
                return Err(Failure::KeyManagersUnavailable);
            }
            Ok(health)
        };
        self.observe(Operation::GetHealthStatus, caller, call).await
    }

    /// Calls GetKeyMetadata, and fails unless the key is an enabled AES-256 key for both operations.
    pub(super) async fn check_key(&self, caller: &Caller<'_>, key_id: &str) -> Result<(), Failure> {
        let call = async {
            let key = self.client.key_metadata(caller, key_id).await?;
            let allows = |usage: &str| key.key_usage.iter().any(|allowed| allowed == usage);
            if key.key_spec != AES_256 {
                Err(Failure::UnsuitableKey("does not have the key spec AES_256"))
            } else if !allows(ENCRYPT) || !allows(DECRYPT) {
                Err(Failure::UnsuitableKey("does not allow both ENCRYPT and DECRYPT"))
            } else if key.key_status != KeyStatus::Enabled {
                Err(Failure::UnsuitableKey("is not enabled"))
            } else {
                Ok(())
            }
        };
        self.observe(Operation::GetKeyMetadata, caller, call).await
    }

    pub(super) async fn encrypt(
        &self,
        caller: &Caller<'_>,
        key_id: &str,
        aad: &[u8],
        inner: &[u8],
    ) -> Result<Ciphertext, Failure> {
        let call = async { Ok(self.client.encrypt(caller, key_id, aad, inner).await?) };
        self.observe(Operation::Encrypt, caller, call).await
    }

    /// Calls Decrypt, and fails unless the result has the digest `expected`.
    pub(super) async fn decrypt(
        &self,
        caller: &Caller<'_>,
        key_id: &str,
        aad: &[u8],
        outer: Ciphertext,
        expected: &[u8; 32],
    ) -> Result<Vec<u8>, Failure> {
        let call = async {
            let inner = self.client.decrypt(caller, key_id, aad, outer).await?;
            if inner_digest(&inner) == *expected {
                Ok(inner.to_vec())
            } else {
                Err(Failure::InvalidInnerCiphertext)
            }
        };
        self.observe(Operation::Decrypt, caller, call).await
    }

    /// Logs a failure, unless one of its kind was logged recently.
    pub(super) fn log_failure(&self, failure: &Failure, caller: Option<&Caller<'_>>) {
        let mut logged_at = self.logged_at.lock().unwrap_or_else(PoisonError::into_inner);
        if logged_at
            .get(failure.outcome())
            .is_some_and(|at| at.elapsed() < LOG_INTERVAL)
        {
            return;
        }
        logged_at.insert(failure.outcome(), Instant::now());
        drop(logged_at);
        tracing::warn!(
            store = &*self.store,
            address = self.endpoint().address(),
            operation = caller.map(|caller| caller.metadata.kms_operation.as_str()),
            request_id = caller.map(|caller| caller.metadata.kms_request_id.as_str()),
            cause = %failure,
            "a call to an external key store proxy failed"
        );
    }

    async fn observe<T>(
        &self,
        operation: Operation,
        caller: &Caller<'_>,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let started_at = Instant::now();
        let result = call.await;
        let store = &self.store;
        let name = operation.name();
        let outcome = result.as_ref().map_or_else(Failure::outcome, |_| "ok");
        counter!("kms_xks_calls_total", "store" => Arc::clone(store), "operation" => name, "outcome" => outcome).increment(1);
        histogram!("kms_xks_call_seconds", "store" => Arc::clone(store), "operation" => name)
            .record(started_at.elapsed());
        if let Err(failure) = &result {
            self.log_failure(failure, Some(caller));
            if failure.concerns_store() {
                self.health_state().is_suspect = true;
            }
        }
        result
    }
}
