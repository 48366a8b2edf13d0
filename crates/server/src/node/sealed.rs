//! The first phase of a node: it waits until its seals have yielded a root key that opens its data folder.
//!
//! Most nodes pass through in milliseconds. One that does not is sealed. It then serves only operators,
//! health checks and metrics, and it opens nothing in its data folder except the seal file.

mod listeners;
mod service;

use super::start::open_disk;
use super::{ListenerTls, NodeError, Readiness, ReadinessStatus, systemd};
use kms_admin::Rebuilder;
use kms_crypto::wrap::RootKey;
use kms_keyring::Keyring;
use kms_keyring::seal::manager::SealManager;
use kms_keyring::seal::offline::keyring_of;
use kms_platform::config::Config;
use kms_seal::{Provider, Seal};
use kms_service::audit::SealedCalls;
use kms_storage::{DataFolder, StorageError, is_formatted};
use listeners::SealedListeners;
use metrics_exporter_prometheus::PrometheusHandle;
use serde_json::{Value, json};
use service::SealedService;
use std::sync::Arc;
use std::time::Duration;

/// How long the automatic seals may take before the node reports that it is sealed.
const FIRST_ATTEMPTS_TIMEOUT: Duration = Duration::from_secs(5);

/// A node whose data folder is open.
pub(super) struct Unsealed {
    pub(super) seals: Arc<SealManager>,
    pub(super) keyring: Arc<Keyring>,
    pub(super) disk: Arc<DataFolder>,
    /// The operator calls to write to the audit trail.
    pub(super) calls: Arc<SealedCalls>,
    /// The seals that opened, for the audit trail. Root key files are left out: reading one is no event.
    pub(super) opened: Vec<Value>,
}

/// The parts that a sealed node has.
struct Sealed<'a> {
    config: &'a Config,
    tls: &'a ListenerTls,
    recorder: &'a PrometheusHandle,
    rebuilder: &'a Arc<Rebuilder>,
    seals: Arc<SealManager>,
    calls: Arc<SealedCalls>,
}

/// Waits for the root key, however long that takes, and opens the data folder. Returns `None` if the node is rebuilt
/// instead.
pub(super) async fn unseal(
    config: &Config,
    tls: &ListenerTls,
    recorder: &PrometheusHandle,
    rebuilder: &Arc<Rebuilder>,
) -> Result<Option<Unsealed>, NodeError> {
    metrics::gauge!("kms_approvals_required").set(f64::from(config.admin.approvals));
    let node = Sealed {
        config,
        tls,
        recorder,
        rebuilder,
        seals: SealManager::start(config),
        calls: Arc::default(),
    };

    // After the timeout, the seals that hang are reported like those that fail.
    let _ = tokio::time::timeout(FIRST_ATTEMPTS_TIMEOUT, node.finish_first_attempts()).await;

    loop {
        let opened = match node.keys_to_try() {
            None => node.serve_until_keys_open().await?,
            opened => opened,
        };
        let Some((seals, keys)) = opened else {
            return Ok(None);
        };
        let keyring = Arc::new(keyring_of(keys)?);
        let disk = match open_disk(config, &keyring).await {
            Err(NodeError::Storage(error @ StorageError::RootKey(_))) => {
                let ids = seals.iter().map(|seal| seal.root_key).collect();
                node.seals.reject_keys(ids, error.to_string());
                continue;
            }
            opened => opened?,
        };

        node.seals.set_unsealed(Arc::clone(&keyring));
        for seal in &seals {
            tracing::info!(root_key = %seal.root_key, seal = %seal.name, "root key loaded");
        }
        let recorded = seals.iter().filter(|seal| seal.provider() != Provider::File);
        return Ok(Some(Unsealed {
            seals: node.seals,
            keyring,
            disk,
            calls: node.calls,
            opened: recorded.map(describe).collect(),
        }));
    }
}

fn describe(seal: &Seal) -> Value {
    json!({
        "name": seal.name.as_str(),
        "provider": seal.provider().as_str(),
        "rootKeyId": seal.root_key.to_string(),
    })
}

impl Sealed<'_> {
    fn keys_to_try(&self) -> Option<(Vec<Seal>, Vec<RootKey>)> {
        self.seals.keys_to_try(is_formatted(&self.config.data_dir))
    }

    async fn finish_first_attempts(&self) {
        let mut changes = self.seals.changes();
        while self.seals.is_in_first_attempts() && changes.changed().await.is_ok() {}
    }

    /// Serves as a sealed node until there are root keys to try or the node is rebuilt. Frees the listeners' addresses again.
    async fn serve_until_keys_open(&self) -> Result<Option<(Vec<Seal>, Vec<RootKey>)>, NodeError> {
        let seals = Arc::clone(&self.seals);
        let calls = Arc::clone(&self.calls);
        let rebuilder = Arc::clone(self.rebuilder);
        let service =
            |others| SealedService::new(self.config, self.tls.clone(), seals, calls, rebuilder, others);
        let listeners = SealedListeners::open(self.config, self.tls, self.recorder, service)?;
        tracing::warn!("the node is sealed; see docs/runbooks/sealed-node.md");

        // systemd must count a sealed node as started, or its start timeout would kill the node.
        let readiness = Readiness::default();
        let reporting = tokio::spawn(systemd::report_status(readiness.clone()));

        let mut changes = self.seals.changes();
        let opened = loop {
            if let Some(opened) = self.keys_to_try() {
                break Some(opened);
            }
            readiness.set(ReadinessStatus::NotServing(self.seals.sealed_reason()));
            tokio::select! {
                // This fails only if the manager was dropped.
                _ = changes.changed() => {}
                () = self.rebuilder.needs_restart() => break None,
            }
        };

        readiness.set(Readiness::default().status());
        listeners.close().await;
        reporting.abort();
        Ok(opened)
    }
}
