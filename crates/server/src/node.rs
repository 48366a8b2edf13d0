//! Assembles and runs one node: start-up order, listeners, background tasks and shutdown.

mod error;
mod health;
mod key_usages;
mod last_uses;
mod listeners;
mod open_files;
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

pub use error::NodeError;
pub use readiness::{Readiness, ReadinessStatus};
pub use run::run;
pub use signals::defer_hangup;
pub(crate) use start::{open_copy_of_disk, open_disk_to_restore};

use crate::audit::Audit;
use crate::clock::Clock;
use crate::config::Config;
use crate::key_stores::KeyStores;
use crate::keyring::Keyring;
use crate::seal::manager::SealManager;
use crate::service::cache::MaterialCache;
use crate::service::last_uses::PendingUses;
use crate::service::usage::KeyUsages;
use crate::tls::ReloadingTls;
use crate::web_identity::Fetcher;
use kms_storage::DataFolder;
use std::sync::Arc;
use std::time::Instant;

/// The TLS certificates of each listener.
#[derive(Clone)]
pub struct ListenerTls {
    /// For the gRPC API that applications call.
    pub client: Arc<ReloadingTls>,
    /// For the AWS-compatible API. `None` if that listener is disabled or uses plain HTTP.
    pub http: Option<Arc<ReloadingTls>>,
    /// For the XKS proxy API. `None` if that listener is disabled.
    pub xks: Option<Arc<ReloadingTls>>,
    /// For the admin API.
    pub admin: Arc<ReloadingTls>,
    /// For connections between the nodes of this region.
    pub raft: Arc<ReloadingTls>,
    /// For connections to and from other regions.
    pub replication: Arc<ReloadingTls>,
}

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
    /// Uses of access keys and roles that are not yet recorded in every region.
    pub(crate) pending_uses: Arc<PendingUses>,
    /// The region's scheduled backups, if they are configured.
    pub(crate) backups: Option<Arc<crate::backup::Backups>>,
    /// The object stores that background tasks cannot use.
    pub(crate) store_health: crate::object_stores::StoreHealth,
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
    /// When the node started.
    pub started_at: Instant,
}
