//! Rotates the wrapping key and the root key, and destroys deleted key material.
//!
//! Operators start a rotation (`admin/key_hierarchy.rs`). The tasks here find the remaining work by polling
//! the state, so it continues after any crash or change of leader. docs/internals/key-hierarchy.md lists what
//! each key protects, and explains the order of the steps.
//!
//! | File | Runs on | Task |
//! |---|---|---|
//! | `steps.rs` | The leader | Rotates on schedule, retires wrapping keys, commits and completes a root key |
//! | `rewrap.rs` | The leader | Moves secrets to the current wrapping key |
//! | `member.rs` | Every node | Seals the new root key, and erases the old one |
//! | `transfer.rs` | Every node | Fetches and serves the new root key |

mod member;
mod rewrap;
pub mod status;
mod steps;
mod transfer;

pub use status::status;
pub use transfer::TransferService;

use kms_domain::model::key_hierarchy::HierarchyChange;
use kms_domain::{Command, Proposal};
use kms_keyring::Keyring;
use kms_keyring::seal::manager::SealManager;
use kms_platform::clock::Clock;
use kms_platform::errors::OperationError;
use kms_platform::tls::NodeDialler;
use kms_raft::{Node, View};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often each task examines this node's view of the state.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The timeout for a linearizable read or a proposal.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of the node that rotations use.
pub struct Hierarchy {
    /// This node's member of the region's Raft group.
    pub raft: Node,
    /// The root key and the wrapping keys.
    pub keyring: Arc<Keyring>,
    /// The seals of the root key.
    pub seals: Arc<SealManager>,
    /// The wall clock.
    pub clock: Clock,
    /// Connects to the other nodes of the region.
    pub dialler: NodeDialler,
}

impl Hierarchy {
    /// Starts the tasks. They run until the process exits, which is safe at any point.
    pub fn start(self: Arc<Self>) {
        tokio::spawn(member::run(Arc::clone(&self)));
        tokio::spawn(rewrap::run(Arc::clone(&self)));
        tokio::spawn(steps::run(Arc::clone(&self)));
        tokio::spawn(status::export_metrics(self));
    }

    async fn read(&self) -> Result<Arc<View>, OperationError> {
        Ok(self.raft.read(Instant::now() + QUORUM_TIMEOUT).await?)
    }

    /// Proposes a command, and waits until this node has applied it. All of these commands can be repeated.
    async fn propose(&self, command: Command) -> Result<(), OperationError> {
        let proposal = Proposal::internal(self.clock.now(), command);
        let applied = self
            .raft
            .propose(&proposal, Instant::now() + QUORUM_TIMEOUT)
            .await?;
        applied.reply?;
        self.read().await.map(drop)
    }

    async fn change(&self, change: HierarchyChange) -> Result<(), OperationError> {
        self.propose(Command::ChangeKeyHierarchy(Box::new(change))).await
    }
}
