//! One node, put together: what is started in which order, what the parts share, and how it all ends.

mod error;
mod health;
mod key_usages;
mod last_uses;
mod listeners;
mod measures;
mod open_files;
mod readiness;
mod region_time;
mod run;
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
use crate::keyring::Keyring;
use crate::service::cache::MaterialCache;
use crate::service::last_uses::PendingUses;
use crate::service::usage::KeyUsages;
use crate::tls::ReloadingTls;
use crate::web_identity::Fetcher;
use kms_storage::DataFolder;
use std::sync::Arc;
use std::time::Instant;

/// The listeners' certificates.
#[derive(Clone)]
pub struct ListenerTls {
    /// Callers.
    pub client: Arc<ReloadingTls>,
    /// AWS clients, unless there is no listener for them or it is plain.
    pub http: Option<Arc<ReloadingTls>>,
    /// Operators.
    pub admin: Arc<ReloadingTls>,
    /// Nodes of this region.
    pub raft: Arc<ReloadingTls>,
    /// Nodes of other regions.
    pub replication: Arc<ReloadingTls>,
}

/// What the parts of a running node share.
pub struct Running {
    /// The settings.
    pub config: Config,
    /// The Raft group's member that this process is.
    pub raft: kms_raft::Node,
    /// Shipping to other regions.
    pub replication: kms_replication::Handle,
    /// The open data folder.
    pub disk: Arc<DataFolder>,
    /// The region's keys.
    pub keyring: Arc<Keyring>,
    /// Opened key material.
    pub cache: Arc<MaterialCache>,
    /// When keys were last used, as far as the region does not know yet.
    pub usage: Arc<KeyUsages>,
    /// Uses of access keys and roles that are not recorded everywhere yet.
    pub(crate) pending_uses: Arc<PendingUses>,
    /// The wall clock.
    pub clock: Clock,
    /// What became of all calls.
    pub(crate) audit: Arc<Audit>,
    /// Whether the node serves, and why not.
    pub readiness: Readiness,
    /// Certificates.
    pub tls: ListenerTls,
    /// Asks providers of web identities.
    pub(crate) issuers: Arc<Fetcher>,
    /// When the process began to serve.
    pub started_at: Instant,
}
