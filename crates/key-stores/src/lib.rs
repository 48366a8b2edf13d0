//! The node's connections to custom key stores and to previous services.
//!
//! The replicated rows say which key stores are connected. Each node follows them on its own: it starts and
//! stops its HSM workers and proxy clients, and proposes what it finds out. Nothing here authorizes a call.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod external;
mod health;
pub mod hsm;
mod previous;
mod request;

pub use request::{KeyProof, KmsCall};

use external::ExternalStores;
use hsm::HsmStores;
use kms_domain::{Command, Proposal, Reply};
use kms_keyring::Keyring;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::errors::OperationError;
use kms_platform::previous_kms::PreviousKms;
use kms_raft::Node;
use previous::PreviousServices;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for one proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of the node that both kinds of key store use.
#[derive(Clone)]
pub struct Parts {
    /// This node's member of the region's Raft group.
    pub raft: Node,
    /// The root key, and the region's keys that it protects.
    pub keyring: Arc<Keyring>,
    /// The wall clock.
    pub clock: Clock,
}

impl Parts {
    /// Proposes a command on the node's own behalf, and waits until it is applied.
    pub async fn propose(&self, command: Command) -> Result<Reply, OperationError> {
        let proposal = Proposal::internal(self.clock.now(), command);
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        Ok(self.raft.propose(&proposal, deadline).await?.reply?)
    }
}

/// The connections to both kinds of key store.
pub struct KeyStores {
    /// The key stores on HSMs.
    pub hsm: Arc<HsmStores>,
    /// The key stores behind XKS proxies.
    pub external: Arc<ExternalStores>,
    /// The services from which keys were adopted.
    pub previous: Arc<PreviousServices>,
    raft: Node,
}

impl KeyStores {
    /// Reads the configured files, and starts following the key stores' rows in the background.
    ///
    /// # Errors
    /// Names the setting whose file cannot be used.
    pub fn start(config: &Config, parts: Parts) -> Result<Arc<Self>, String> {
        let stores = Arc::new(Self {
            raft: parts.raft.clone(),
            previous: PreviousServices::start(PreviousKms::all(config)?, parts.clone()),
            hsm: Arc::new(HsmStores::new(config, parts.clone())?),
            external: Arc::new(ExternalStores::new(config, parts)?),
        });
        tokio::spawn(Arc::clone(&stores.hsm).run());
        tokio::spawn(Arc::clone(&stores.external).run());
        tokio::spawn(Arc::clone(&stores).export_metrics());
        Ok(stores)
    }
}
