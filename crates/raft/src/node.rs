//! [`Node`], the handle to one member of a region's Raft group, with its log and state.

mod address_check;
mod arrival;
mod availability;
mod backup;
mod boot_count;
mod bootstrap;
mod change;
mod clocks;
mod confirm;
mod endpoints;
mod fitness;
mod floor;
mod introduction;
mod joining;
mod leadership;
pub(crate) mod levels;
mod links;
mod membership;
mod observe;
mod propose;
mod quorum;
mod read;
mod read_queue;
mod root_key;
mod snapshot_now;
mod snapshot_repair;
mod stalls;
mod start;
mod started_members;
mod status;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kms_domain::Proposal;
use kms_proto::internal::raft::v1::raft_internal_server::RaftInternalServer;
use kms_storage::{DataFolder, DiskMonitor, ImageProgress, LogStore, SnapshotStore, StoreId};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use availability::ReadHealth;
pub use clocks::ClockReading;
pub use levels::MemberLevel;
pub use membership::NewNode;
pub use observe::Leadership;
pub(crate) use observe::Observed;
pub use propose::Applied;
pub(crate) use quorum::is_quorum;
pub(crate) use read::ReadIndexError;
pub use stalls::LogStalls;
pub use start::{NodeOptions, Started};
pub(crate) use status::newest_disks;
pub use status::{MemberStatus, NodeStatus, Role};

use crate::error::{ProposeError, ReadError};
use crate::network::{Admission, Exclusion, LocalNode, Peer, Peers, RaftService, SnapshotInbox, VoteStream};
use crate::settings::RaftSettings;
use crate::state_machine::{SnapshotRequest, StateMachine, View};
use crate::type_config::{NodeId, TypeConfig, removed_as, removed_from};

pub(crate) type RaftHandle = openraft::Raft<TypeConfig, StateMachine>;

/// The wall clock, injected.
pub type Clock = Arc<dyn Fn() -> ClockReading + Send + Sync>;

/// Delay between retries while there is no leader or the leader does not respond.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// How long a shutdown waits for the Raft core to stop, and then for the log to be flushed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a shutdown waits for the leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// One member of a region's Raft group. Cheap to clone; all clones refer to the same node.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

/// The state shared by the [`Node`] handles and the RPC service.
pub(crate) struct Inner {
    pub(crate) core: Arc<Core>,
    pub(crate) admission: Admission,
    pub(crate) inbox: SnapshotInbox,
    disk: Arc<DataFolder>,
    snapshots: SnapshotStore,
    snapshot_request: SnapshotRequest,
    image: ImageProgress,
    pub(crate) cancel: CancellationToken,
}

/// The part of a node that proposals, reads and background tasks use.
pub(crate) struct Core {
    pub(crate) raft: RaftHandle,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) clock: Clock,
    pub(crate) settings: RaftSettings,
    peers: Arc<Peers>,
    observed: Observed,
    views: watch::Receiver<Arc<View>>,
    readers: read_queue::ReadQueue,
    confirmations: confirm::Confirmations,
    pub(crate) vote_stream: VoteStream,
    log: LogStore,
    batcher: propose::ProposalBatcher,
    proposals_waiting: Semaphore,
    proposals_waiting_bytes: Semaphore,
    /// Held while this node changes the membership.
    changing: tokio::sync::Mutex<()>,
    root_key_ids: std::sync::Mutex<root_key::RootKeyIds>,
    /// The highest feature level that this binary supports.
    pub(crate) feature_level: u32,
    /// The URL at which other regions reach this node.
    pub(crate) advertise: String,
    /// True until [`Node::record_start`].
    pub(crate) is_starting: AtomicBool,
    started_at: Instant,
    read_monitor: availability::ReadMonitor,
    links: std::sync::Mutex<links::Links>,
    stalls: std::sync::Mutex<stalls::StallMonitor>,
    /// The disks that this node needs in order to serve.
    disks: Vec<Arc<DiskMonitor>>,
}

impl Core {
    /// The index of the last applied entry, or zero if there is none.
    pub(crate) fn applied_index(&self) -> u64 {
        self.views.borrow().applied_index().unwrap_or(0)
    }

    pub(crate) fn last_log_index(&self) -> u64 {
        self.log.last().map_or(0, |last| last.index)
    }

    /// On the leader: the index of the last entry that a member is known to have stored, or zero.
    fn matched_index(&self, member: NodeId) -> u64 {
        let metrics = self.raft.metrics();
        let matched = metrics
            .borrow_watched()
            .replication
            .as_ref()
            .and_then(|all| *all.get(&member)?);
        matched.map_or(0, |last| last.index)
    }

    /// Why this node is excluded from the region, according to a recent report by a member or to its own log.
    fn exclusion(&self) -> Option<Exclusion> {
        let node_id = self.local.node_id();
        let was_removed = || self.is_removed(self.local.store_id());
        let heard = self.local.reports.exclusion();
        heard.or_else(|| was_removed().then_some(Exclusion::Removed { node_id }))
    }

    /// Whether this node's log shows that a store was removed.
    fn is_removed(&self, store_id: StoreId) -> bool {
        let removed = removed_from(self.observed.membership.borrow().membership());
        removed_as(&removed, store_id).is_some()
    }

    /// Returns a client for a member, or `None` if the membership does not contain it.
    pub(crate) fn peer(&self, node_id: NodeId) -> Option<Peer> {
        let membership = Arc::clone(&self.observed.membership.borrow());
        let member = membership.get_node(&node_id)?;
        Some(self.peers.shared(node_id, member))
    }

    /// Waits until the leader is no longer `tried`, or for [`RETRY_PAUSE`]. Returns `false`, at the deadline,
    /// if too little time is left for another attempt.
    async fn pause_before_retry(&self, tried: Option<NodeId>, deadline: Instant) -> bool {
        let retry_at = Instant::now() + RETRY_PAUSE;
        // An attempt that times out would turn a definite failure into an unknown outcome.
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

// Nearly every server operation awaits `propose` or `read`. Their futures are boxed so that the compiler does
// not examine openraft's nested future types again for each operation.
impl Node {
    /// Proposes a command and waits until the leader has applied it. A follower forwards it to the leader, at
    /// most one hop. A rejection by the state machine is returned in [`Applied::reply`].
    ///
    /// # Errors
    /// - [`ProposeError::Unknown`] if the command may still commit.
    /// - [`ProposeError::Unavailable`] if it was not appended by `deadline`.
    /// - [`ProposeError::Overloaded`] if a queue is full, on this node or on the leader.
    /// - [`ProposeError::DiskFull`] for lack of disk space.
    /// - [`ProposeError::TooNew`] if the region's feature level is too low for the command.
    /// - [`ProposeError::Fatal`] if this node has stopped.
    pub fn propose<'a>(
        &'a self,
        proposal: &'a Proposal,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Applied, ProposeError>> {
        Box::pin(self.inner.core.propose(proposal, deadline))
    }

    /// Like [`Node::propose`], but never forwards.
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`] if this node is not the leader; otherwise as [`Node::propose`].
    pub async fn propose_as_leader(
        &self,
        proposal: &Proposal,
        deadline: Instant,
    ) -> Result<Applied, ProposeError> {
        self.inner.core.check_proposal_level(proposal)?;
        let bytes: Bytes = crate::encoding::encode_proposal(proposal);
        self.inner.core.propose_as_leader(bytes, deadline).await
    }

    /// Performs a linearizable read. The view contains every write that any node of the region acknowledged
    /// before this call. Every decision must be based on such a view.
    ///
    /// # Errors
    /// - [`ReadError::Unavailable`] if no quorum confirmed a leader by `deadline`, or if the region is below
    ///   the floor.
    /// - [`ReadError::Overloaded`] if the read queue is full, on this node or on the leader.
    /// - [`ReadError::Fatal`] if this node has stopped.
    pub fn read(&self, deadline: Instant) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(self.inner.core.read_to_serve(deadline))
    }

    /// Returns the newest local view. It may be stale, so do not base decisions on it.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.inner.core.views.borrow())
    }

    /// Subscribes to new local views.
    pub fn watch_views(&self) -> watch::Receiver<Arc<View>> {
        self.inner.core.views.clone()
    }

    /// Subscribes to leader changes, as this node observes them.
    pub fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.core.observed.leadership.clone()
    }

    /// Whether this node believes that it is the leader. Another node may have been elected since.
    pub fn is_leader(&self) -> bool {
        self.inner.core.observed.leadership.borrow().leads
    }

    /// Returns why this node is excluded from the region, if it knows that it is: it was removed, or its disk
    /// was replaced. The error text says what to do.
    pub fn exclusion(&self) -> Option<Exclusion> {
        self.inner.core.exclusion()
    }

    /// This node's id.
    pub fn node_id(&self) -> NodeId {
        self.inner.core.local.node_id()
    }

    /// This node's data folder, for local data that is not replicated.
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

    /// Waits until the node stops and returns the reason, after which the process should exit. A node stops
    /// on its own when its disk fails or turns out to be an old copy, or when it cannot decode the log.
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

    /// Stops the node. A leader first transfers leadership. On return, every acknowledged write is on disk.
    /// The data folder closes when all clones of this handle have been dropped.
    pub async fn shutdown(&self) {
        if self.is_leader() {
            self.transfer_to_successor(Instant::now() + TRANSFER_TIMEOUT)
                .await;
        }
        self.inner.cancel.cancel();
        // Acknowledged writes are already durable, so a hung core need not keep the process alive.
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
    /// Stops without transferring leadership, like a crash.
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
    /// Makes the proposal queue permanently full, and the read queue full.
    pub(crate) fn fill_queues_for_test(&self) {
        self.core.proposals_waiting.forget_permits(usize::MAX);
        self.core.readers.set_waiting_max_for_test(0);
    }

    /// Lets the read queue accept callers again.
    pub(crate) fn admit_reads_for_test(&self) {
        self.core.readers.set_waiting_max_for_test(1);
    }

    pub(crate) async fn raise_boot_count_for_test(&self) {
        self.disk.raise_boot_count().await.expect("the disk works");
    }
}
