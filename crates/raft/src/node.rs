//! A node of a region: the state, the log and the group, behind one handle.

mod address_check;
mod backup;
mod boot_count;
mod bootstrap;
mod change;
mod clocks;
mod confirm;
mod introduction;
mod joining;
mod leadership;
pub(crate) mod levels;
mod membership;
mod observe;
mod propose;
mod quorum;
mod read;
mod read_queue;
mod snapshot_now;
mod start;
mod status;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kms_domain::Proposal;
use kms_domain::vocabulary::Timestamp;
use kms_proto::internal::raft::v1::raft_internal_server::RaftInternalServer;
use kms_storage::{DataFolder, LogStore, SnapshotStore, StoreId};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use levels::MemberLevel;
pub use membership::NewNode;
pub use observe::Leadership;
pub(crate) use observe::Observed;
pub use propose::Applied;
pub(crate) use quorum::{QuorumContact, is_quorum};
pub(crate) use read::ReadIndexError;
pub use start::{NodeOptions, Started};
pub use status::{MemberStatus, NodeStatus, Role};

use crate::error::{ProposeError, ReadError};
use crate::network::{Admission, Exclusion, LocalNode, Peer, Peers, RaftService, SnapshotInbox, VoteStream};
use crate::settings::RaftSettings;
use crate::state_machine::{StateMachine, View};
use crate::type_config::{NodeId, TypeConfig, removed_from};

pub(crate) type RaftHandle = openraft::Raft<TypeConfig, StateMachine>;

/// The wall clock, injected.
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// The wait between two tries while nobody leads or the leader does not answer.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The longest that a shutdown waits for the Raft core, and for the log.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest that a shutdown waits for another node to take the lead.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// A node of a region. Cheap to clone; all clones are one node.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

/// What all parts of a node share.
pub(crate) struct Inner {
    pub(crate) core: Arc<Core>,
    pub(crate) admission: Admission,
    pub(crate) inbox: SnapshotInbox,
    disk: Arc<DataFolder>,
    snapshots: SnapshotStore,
    pub(crate) cancel: CancellationToken,
}

/// What proposals and reads need.
pub(crate) struct Core {
    pub(crate) raft: RaftHandle,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) clock: Clock,
    pub(crate) settings: RaftSettings,
    peers: Arc<Peers>,
    observed: Observed,
    views: watch::Receiver<Arc<View>>,
    readers: read_queue::ReadQueue,
    /// Which of the others a leader asks for its vote: counted up when one did not confirm.
    confirming_voter_turn: AtomicUsize,
    pub(crate) vote_stream: VoteStream,
    log: LogStore,
    proposals_waiting: Semaphore,
    proposals_waiting_bytes: Semaphore,
    /// Held while this node changes the membership.
    changing: tokio::sync::Mutex<()>,
    /// Which root key this node holds; not secret.
    pub(crate) root_key_id: [u8; 16],
    /// The newest feature level that this program knows.
    pub(crate) feature_level: u32,
    started_at: Instant,
    /// When there was last a sign of a quorum.
    pub(crate) quorum_contact: QuorumContact,
}

impl Core {
    /// The last entry in this node's state; zero before the first.
    pub(crate) fn applied_index(&self) -> u64 {
        self.views.borrow().applied_index().unwrap_or(0)
    }

    /// Why the region does not count this node in, if a member has said so lately, or its own log says it.
    fn exclusion(&self) -> Option<Exclusion> {
        let node_id = self.local.node_id();
        let was_removed =
            || removed_from(self.observed.membership.borrow().membership()).contains_key(&node_id);
        let heard = self.local.reports.exclusion();
        heard.or_else(|| was_removed().then_some(Exclusion::Removed { node_id }))
    }

    /// A member to call, if the membership names it.
    pub(crate) fn peer(&self, node_id: NodeId) -> Option<Peer> {
        let membership = Arc::clone(&self.observed.membership.borrow());
        let member = membership.get_node(&node_id)?;
        Some(self.peers.shared(node_id, member))
    }

    /// Waits until another try may go better: another leader, or a little time. `false` if the
    /// deadline comes first.
    async fn pause_before_retry(&self, tried: Option<NodeId>, deadline: Instant) -> bool {
        let retry_at = Instant::now() + RETRY_PAUSE;
        // A try that has no time to be answered would only leave open what is certain now.
        if retry_at + RETRY_PAUSE >= deadline {
            tokio::time::sleep_until(deadline).await;
            return false;
        }
        let mut leadership = self.observed.leadership.clone();
        let changed = leadership.wait_for(|seen| seen.leader != tried);
        let _ = tokio::time::timeout_at(retry_at, changed).await;
        true
    }
}

// Nearly every operation of the server awaits `propose` or `read`. Their futures are boxed so that the compiler does not
// examine openraft's nested future types again for each operation.
impl Node {
    /// Proposes a command through the leader, at most one hop away, and waits until it is applied
    /// there. The state machine's refusal is a reply.
    ///
    /// # Errors
    /// [`ProposeError::Unknown`] if it may still commit; [`ProposeError::Unavailable`] if it was not
    /// appended by `deadline`; [`ProposeError::Overloaded`] if a queue is full, here or on the leader;
    /// [`ProposeError::DiskFull`] for lack of disk space; [`ProposeError::Fatal`] if this node has stopped.
    pub fn propose<'a>(
        &'a self,
        proposal: &'a Proposal,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Applied, ProposeError>> {
        Box::pin(self.inner.core.propose(proposal, deadline))
    }

    /// Proposes only if this node leads.
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`] if it does not; otherwise as [`Node::propose`].
    pub async fn propose_as_leader(
        &self,
        proposal: &Proposal,
        deadline: Instant,
    ) -> Result<Applied, ProposeError> {
        self.inner.core.check_proposal_level(proposal)?;
        let bytes: Bytes = crate::encoding::encode_proposal(proposal);
        self.inner.core.propose_as_leader(bytes, deadline).await
    }

    /// A view that holds every write acknowledged, on any node of the region, before this was
    /// called. Everything that decides reads this way.
    ///
    /// # Errors
    /// [`ReadError::Unavailable`] if no quorum confirmed a leader by `deadline`;
    /// [`ReadError::Overloaded`] if the queue is full, here or on the leader; [`ReadError::Fatal`] if
    /// this node has stopped.
    pub fn read(&self, deadline: Instant) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(self.inner.core.read(deadline))
    }

    /// The newest local view, for what decides nothing: it may be behind.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.inner.core.views.borrow())
    }

    /// Tells of every new local view.
    pub fn watch_views(&self) -> watch::Receiver<Arc<View>> {
        self.inner.core.views.clone()
    }

    /// Tells who leads, as far as this node knows.
    pub fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.core.observed.leadership.clone()
    }

    /// Whether this node leads, as far as it knows. Another node may have been elected since.
    pub fn is_leader(&self) -> bool {
        self.inner.core.observed.leadership.borrow().leads
    }

    /// Why the region does not count this node in, if it does not and this node has heard of it: it was removed, or has
    /// lost its disk. The text says what to do.
    pub fn exclusion(&self) -> Option<Exclusion> {
        self.inner.core.exclusion()
    }

    /// This node's id.
    pub fn node_id(&self) -> NodeId {
        self.inner.core.local.node_id()
    }

    /// This node's disk, for what it remembers by itself.
    pub fn disk(&self) -> &DataFolder {
        &self.inner.disk
    }

    /// The id of this node's disk.
    pub fn store_id(&self) -> StoreId {
        self.inner.core.local.store_id()
    }

    /// The service for the raft listener.
    pub fn service(&self) -> RaftInternalServer<RaftService> {
        RaftService::server(Arc::clone(&self.inner))
    }

    /// Returns the reason when the node has stopped by itself: its disk failed, or the log holds
    /// what this version does not understand. The process should end then.
    pub async fn stopped(&self) -> String {
        let mut stopped = self.inner.core.observed.stopped.clone();
        let reason = stopped
            .wait_for(Option::is_some)
            .await
            .map(|reason| reason.clone());
        match reason {
            Ok(Some(reason)) => reason,
            _ => "the node was shut down".to_owned(),
        }
    }

    /// Waits until this node has applied everything that was committed when it started, so that its
    /// views are not older than those it showed before a restart.
    ///
    /// # Errors
    /// [`ReadError::Unavailable`] if the group does not tell by `deadline`.
    pub async fn wait_for_recovery(&self, deadline: Instant) -> Result<(), ReadError> {
        let timeout = deadline.saturating_duration_since(Instant::now());
        let recovered = self.inner.core.raft.wait_for_recovery(Some(timeout)).await;
        recovered
            .map(|_| ())
            .map_err(|error| ReadError::Unavailable(error.to_string()))
    }

    /// Stops the node; a leader hands over first. When this returns everything acknowledged is on
    /// disk and the data folder can be closed once all clones of this handle are gone.
    pub async fn shutdown(&self) {
        if self.is_leader() {
            self.transfer_to_successor(Instant::now() + TRANSFER_TIMEOUT)
                .await;
        }
        self.inner.cancel.cancel();
        // What was acknowledged is durable already, so a core that hangs must not keep the process alive.
        match tokio::time::timeout(SHUTDOWN_TIMEOUT, self.inner.core.raft.shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the Raft core did not shut down cleanly"),
            Err(_) => tracing::warn!("timed out waiting for the Raft core to shut down"),
        }
        match tokio::time::timeout(SHUTDOWN_TIMEOUT, self.inner.disk.log().flush()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "failed to flush the Raft log at shutdown"),
            Err(_) => tracing::warn!("timed out flushing the Raft log at shutdown"),
        }
    }
}

#[cfg(test)]
impl Node {
    /// Stops without handing over, as a crash does.
    pub(crate) async fn abort_for_test(&self) {
        self.inner.cancel.cancel();
        self.inner.core.raft.shutdown().await.expect("the Raft core ends");
    }

    pub(crate) fn inner_for_test(&self) -> &Inner {
        &self.inner
    }
}

#[cfg(test)]
impl Inner {
    /// Takes every place for waiting proposals, for good, and for waiting reads.
    pub(crate) fn fill_queues_for_test(&self) {
        self.core.proposals_waiting.forget_permits(usize::MAX);
        self.core.readers.set_waiting_max_for_test(0);
    }

    /// Has places for waiting reads again.
    pub(crate) fn admit_reads_for_test(&self) {
        self.core.readers.set_waiting_max_for_test(1);
    }

    pub(crate) async fn raise_boot_count_for_test(&self) {
        self.disk.raise_boot_count().await.expect("the disk works");
    }
}
