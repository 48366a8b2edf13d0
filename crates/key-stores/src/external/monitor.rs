//! Connects external key stores and checks the health of their proxies.
//!
//! The leader decides whether a key store connects. After that, every node checks the proxy for itself,
//! because a firewall rule or a CA file can be wrong on one node only. A failed check changes no state and
//! blocks no call, so a key store works again as soon as its proxy does.

use super::ExternalStores;
use super::failure::Failure;
use super::proxy::Proxy;
use kms_domain::model::key_store::{ConnectionEvent, ConnectionFailure, KeyStore, ReportKeyStoreConnection};
use kms_domain::vocabulary::{ConnectionErrorCode, ConnectionState, KeyStoreId, Timestamp};
use kms_domain::{Command, State};
use kms_xks::messages::{HealthResponse, HealthStatus, RequestMetadata};
use metrics::gauge;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time between checks of a healthy proxy.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The time between checks after a call or a check has failed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A check is repeated after a timeout or a network error, because one slow response is not an outage.
const ATTEMPTS_MAX: u32 = 3;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(250);

/// The result of this node's latest health check of a key store. All texts are printable ASCII.
#[derive(Debug, Clone)]
pub struct ProxyStatus {
    /// The `host:port` that the node connects to.
    pub(crate) address: String,
    /// Why the check failed, if it did.
    pub(crate) problem: Option<String>,
    pub(crate) certificate_expires_at: Option<Timestamp>,
    /// The proxy's vendor and model. Empty if the check failed.
    pub(crate) proxy: String,
    /// The id and model of each key manager, and its health.
    pub(crate) key_managers: Vec<(String, &'static str)>,
}

/// The health of one proxy, as this node sees it.
#[derive(Default)]
pub(super) struct Health {
    latest: Option<Checked>,
    /// Whether a call has failed since the latest successful check.
    pub(super) is_suspect: bool,
}

struct Checked {
    /// The [`KeyStore::revision`] whose settings were used.
    revision: u64,
    at: Instant,
    status: ProxyStatus,
}

impl Health {
    fn latest_of(&self, store: &KeyStore) -> Option<&Checked> {
        self.latest
            .as_ref()
            .filter(|checked| checked.revision == store.revision)
    }

    fn is_due(&self, store: &KeyStore) -> bool {
        let interval = if self.is_suspect {
            RECHECK_INTERVAL
        } else {
            CHECK_INTERVAL
        };
        self.latest_of(store)
            .is_none_or(|checked| checked.at.elapsed() >= interval)
    }
}

impl ExternalStores {
    /// Follows the key stores in this node's state, and reloads the TLS files. It never returns.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(self.follow_stores(), self.reload_tls());
    }

    /// Returns why this node cannot use a connected key store, if it knows of a reason.
    pub fn problem(&self, store: &KeyStore) -> Option<String> {
        match self.endpoint(&store.proxy()?.uri_endpoint) {
            Ok(_) => self.status(store)?.problem,
            Err(failure) => Some(failure.to_string()),
        }
    }

    /// Returns the latest health check of a connected key store's current settings.
    pub fn status(&self, store: &KeyStore) -> Option<ProxyStatus> {
        let proxy = Arc::clone(self.proxies().get(&store.id)?);
        let health = proxy.health_state();
        health.latest_of(store).map(|checked| checked.status.clone())
    }

    async fn follow_stores(self: &Arc<Self>) {
        let mut tick = interval(POLL_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut checks: BTreeMap<KeyStoreId, JoinHandle<()>> = BTreeMap::new();
        loop {
            tick.tick().await;
            checks.retain(|_, check| !check.is_finished());

            let view = self.parts.raft.view();
            let mut active = BTreeSet::new();
            for store in view.state.key_stores().filter(|store| store.proxy().is_some()) {
                let is_due = match store.state {
                    ConnectionState::Connecting => self.parts.raft.is_leader(),
                    ConnectionState::Connected => self
                        .proxy(store)
                        .is_ok_and(|proxy| proxy.health_state().is_due(store)),
                    ConnectionState::Failed | ConnectionState::Disconnected => continue,
                };
                active.insert(store.id);
                if is_due && !checks.contains_key(&store.id) {
                    let check = Arc::clone(self).check_store(Arc::clone(&view.state), Arc::clone(store));
                    checks.insert(store.id, tokio::spawn(check));
                }
            }

            self.proxies().retain(|id, proxy| {
                proxy.close_expired_connections();
                let is_kept = active.contains(id) || checks.contains_key(id);
                if !is_kept {
                    set_gauges(*id, None, None);
                }
                is_kept
            });
        }
    }

    /// Checks a key store's proxy. If the key store is connecting, reports the result.
    async fn check_store(self: Arc<Self>, state: Arc<State>, store: Arc<KeyStore>) {
        let result = Box::pin(self.check_health(&state, &store)).await;
        if store.state != ConnectionState::Connecting {
            return;
        }
        let event = result.map_or_else(ConnectionEvent::Failed, |()| ConnectionEvent::Connected);
        let report = ReportKeyStoreConnection {
            id: store.id,
            revision: store.revision,
            event,
        };
        if let Err(error) = self
            .parts
            .propose(Command::ReportKeyStoreConnection(report))
            .await
        {
            tracing::warn!(store = %store.id, %error, "cannot record the result of connecting an external key store");
            // The check is repeated if the key store is still connecting.
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn check_health(&self, state: &State, store: &KeyStore) -> Result<(), ConnectionFailure> {
        let proxy = self
            .proxy(store)
            .map_err(|failure| connection_failure(&failure))?;

        let mut attempts = 0;
        let result = loop {
            let result = self.call_health(&proxy, state, store).await;
            attempts += 1;
            let is_transient = result.as_ref().is_err_and(|failure| {
                matches!(
                    failure.code,
                    ConnectionErrorCode::XksProxyTimedOut | ConnectionErrorCode::XksProxyNotReachable
                )
            });
            if !is_transient || attempts == ATTEMPTS_MAX {
                break result;
            }
            sleep(ATTEMPT_PAUSE).await;
        };

        let health = result.as_ref().ok();
        let status = ProxyStatus {
            address: proxy.endpoint().address().to_owned(),
            problem: result.as_ref().err().map(|failure| failure.detail.clone()),
            certificate_expires_at: proxy.endpoint().certificate_expires_at().map(timestamp),
            proxy: health
                .map(|health| format!("{}, {}", health.xks_proxy_vendor, health.xks_proxy_model))
                .unwrap_or_default(),
            key_managers: health.map(key_managers).unwrap_or_default(),
        };

        set_gauges(store.id, status.certificate_expires_at, Some(store.secret_date));
        let checked = Checked {
            revision: store.revision,
            at: Instant::now(),
            status,
        };
        *proxy.health_state() = Health {
            latest: Some(checked),
            is_suspect: result.is_err(),
        };
        result.map(drop)
    }

    async fn call_health(
        &self,
        proxy: &Proxy,
        state: &State,
        store: &KeyStore,
    ) -> Result<HealthResponse, ConnectionFailure> {
        let credential = self.credential(state, store).map_err(|error| ConnectionFailure {
            code: ConnectionErrorCode::InternalError,
            detail: error.to_string(),
        })?;
        let operation = match store.state {
            ConnectionState::Connecting => "ConnectCustomKeyStore",
            _ => "KmsHealthCheck",
        };
        let metadata = RequestMetadata {
            kms_operation: operation.to_owned(),
            kms_request_id: uuid::Uuid::new_v4().to_string(),
            ..RequestMetadata::default()
        };
        let path = store.proxy().map_or("", |backend| &backend.uri_path);
        let result = proxy.health(&self.caller(path, &credential, &metadata)).await;
        result.map_err(|failure| connection_failure(&failure))
    }

    /// Reads an endpoint's TLS files again when they change, so that a renewed certificate needs no restart.
    async fn reload_tls(&self) {
        let mut versions = vec![Vec::new(); self.endpoints.len()];
        loop {
            sleep(self.reload_interval).await;
            for ((entry, endpoint), known) in self.endpoints.iter().zip(&mut versions) {
                let entry = entry.clone();
                let endpoint = Arc::clone(endpoint);
                let previous = known.clone();
                let reload = spawn_blocking(move || {
                    let current = entry.file_versions();
                    if current != previous {
                        match entry.load_tls() {
                            Ok(tls) => endpoint.set_tls(tls),
                            Err(error) => {
                                tracing::warn!(%error, "cannot reload TLS files; the previous ones stay in use")
                            }
                        }
                    }
                    current
                });
                *known = reload.await.unwrap_or_default();
            }
        }
    }
}

fn connection_failure(failure: &Failure) -> ConnectionFailure {
    ConnectionFailure {
        code: failure.connection_error(),
        detail: failure.to_string(),
    }
}

fn key_managers(health: &HealthResponse) -> Vec<(String, &'static str)> {
    let name = |status| match status {
        HealthStatus::Active => "ACTIVE",
        HealthStatus::Degraded => "DEGRADED",
        HealthStatus::Unavailable => "UNAVAILABLE",
    };
    let managers = health.ekm_fleet_details.iter();
    managers
        .map(|manager| {
            (
                format!("{} ({})", manager.id, manager.model),
                name(manager.health_status),
            )
        })
        .collect()
}

/// Sets a key store's gauges. A series cannot be removed, so an unknown value is NaN, which fires no alert.
fn set_gauges(
    store: KeyStoreId,
    certificate_expires_at: Option<Timestamp>,
    credential_set_at: Option<Timestamp>,
) {
    let seconds =
        |time: Option<Timestamp>| time.map_or(f64::NAN, |time| Duration::from_millis(time.0).as_secs_f64());
    gauge!("kms_xks_certificate_expires_timestamp_seconds", "store" => store.to_string())
        .set(seconds(certificate_expires_at));
    gauge!("kms_xks_credential_set_timestamp_seconds", "store" => store.to_string())
        .set(seconds(credential_set_at));
}

fn timestamp(time: SystemTime) -> Timestamp {
    let elapsed = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
}
