//! The node's connections to custom key stores.
//!
//! The replicated rows say which key stores are connected. Each node follows them on its own: it starts and
//! stops its HSM workers and proxy clients, and proposes what it finds out. Nothing here authorizes a call.

pub(crate) mod external;
mod health;
pub(crate) mod hsm;

use crate::clock::Clock;
use crate::config::Config;
use crate::errors::OperationError;
use crate::keyring::Keyring;
use external::ExternalStores;
use hsm::HsmStores;
use kms_domain::{Command, Proposal, Reply};
use kms_raft::Node;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for one proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of the node that both kinds of key store use.
#[derive(Clone)]
pub(crate) struct Parts {
    pub(crate) raft: Node,
    pub(crate) keyring: Arc<Keyring>,
    pub(crate) clock: Clock,
}

impl Parts {
    /// Proposes a command on the node's own behalf, and waits until it is applied.
    pub(crate) async fn propose(&self, command: Command) -> Result<Reply, OperationError> {
        let proposal = Proposal::internal(self.clock.now(), command);
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        Ok(self.raft.propose(&proposal, deadline).await?.reply?)
    }
}

/// The connections to both kinds of key store.
pub(crate) struct KeyStores {
    pub(crate) hsm: Arc<HsmStores>,
    pub(crate) external: Arc<ExternalStores>,
    raft: Node,
}

impl KeyStores {
    /// Reads the configured files, and starts following the key stores' rows in the background.
    ///
    /// # Errors
    /// Names the setting whose file cannot be used.
    pub(crate) fn start(config: &Config, parts: Parts) -> Result<Arc<Self>, String> {
        let stores = Arc::new(Self {
            raft: parts.raft.clone(),
            hsm: Arc::new(HsmStores::new(config, parts.clone())?),
            external: Arc::new(ExternalStores::new(config, parts)?),
        });
        tokio::spawn(Arc::clone(&stores.hsm).run());
        tokio::spawn(Arc::clone(&stores.external).run());
        tokio::spawn(Arc::clone(&stores).export_metrics());
        Ok(stores)
    }
}
