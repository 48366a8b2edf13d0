//! Assembles and runs one node: start-up order, listeners, background tasks and shutdown.

mod check;
mod error;
mod health;
mod key_usages;
mod last_uses;
mod listeners;
mod open_files;
mod partner_uses;
mod plain_http;
mod probes;
pub(crate) mod prometheus;
mod readiness;
mod region_time;
mod run;
mod sealed;
mod shutdown;
mod signals;
mod start;
mod systemd;

pub use check::check;
pub use error::NodeError;
pub use run::{Ending, run};
pub use signals::defer_hangup;

use kms_iam::web_identity::Fetcher;
use kms_key_stores::KeyStores;
use kms_keyring::Keyring;
use kms_keyring::cache::MaterialCache;
use kms_keyring::seal::manager::SealManager;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::readiness::{Readiness, ReadinessStatus};
use kms_platform::tls::{ListenerTls, NodeDialler};
use kms_service::audit::Audit;
use kms_service::last_uses::PendingUses;
use kms_service::refused_keys::RefusedKeys;
use kms_service::usage::KeyUsages;
use kms_storage::DataFolder;
use kms_tasks::hierarchy::Hierarchy;
use std::sync::Arc;
use std::time::Instant;

/// All parts of a running node. Only start-up and shutdown use this type: they pass each component the parts
/// that it needs.
pub(crate) struct Running {
    /// The node's configuration.
    pub config: Config,
    /// This node's member of the region's Raft group.
    pub raft: kms_raft::Node,
    /// The driver that replicates to other regions.
    pub replication: kms_replication::Handle,
    /// The open data folder.
    pub disk: Arc<DataFolder>,
    /// The root key, and access to the region's keys that it protects.
    pub keyring: Arc<Keyring>,
    /// The seals of the root key.
    pub(crate) seals: Arc<SealManager>,
    /// The connections to HSMs and external key store proxies.
    pub(crate) key_stores: Arc<KeyStores>,
    /// The cache of unwrapped key material.
    pub cache: Arc<MaterialCache>,
    /// Key uses that are not yet recorded in the log.
    pub usage: Arc<KeyUsages>,
    /// The keys that callers need, but that are pending deletion or lack their material.
    pub refused_keys: Arc<RefusedKeys>,
    /// Uses of access keys and roles that are not yet recorded in every region.
    pub(crate) pending_uses: Arc<PendingUses>,
    /// The region's scheduled backups, if they are configured.
    pub(crate) backups: Option<Arc<kms_tasks::backup::Backups>>,
    /// The object stores that background tasks cannot use.
    pub(crate) store_health: kms_platform::object_stores::StoreHealth,
    /// The wall clock.
    pub clock: Clock,
    /// This node's audit trail.
    pub(crate) audit: Arc<Audit>,
    /// Whether the node is serving, or the reason why it is not.
    pub readiness: Readiness,
    /// The listeners' certificates.
    pub tls: ListenerTls,
    /// Fetches the signing keys of web identity providers.
    pub(crate) issuers: Arc<Fetcher>,
    /// Gives the node new data.
    pub(crate) rebuilder: Arc<kms_admin::Rebuilder>,
    /// When the node started.
    pub started_at: Instant,
}

impl Running {
    fn hierarchy(&self) -> Arc<Hierarchy> {
        let config = &self.config;
        Arc::new(Hierarchy {
            raft: self.raft.clone(),
            keyring: Arc::clone(&self.keyring),
            seals: Arc::clone(&self.seals),
            clock: self.clock.clone(),
            dialler: NodeDialler::new(Arc::clone(&self.tls.raft), &config.cluster, config.region.clone()),
        })
    }
}
