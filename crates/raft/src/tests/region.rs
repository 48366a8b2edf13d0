//! The test harness: a region whose nodes can be killed, partitioned and restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use kms_domain::Proposal;
use kms_domain::vocabulary::Timestamp;
use kms_storage::{
    DataFolder, FolderOwner, ImageOptions, LogOptions, RootKey, RootKeyError, SnapshotOptions, StorageError,
};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tower::util::MapRequestLayer;
use zeroize::Zeroizing;

use super::proposals::bootstrap_proposal;
use super::timing::{long_deadline, long_timeouts, until};
use crate::{
    CallingNode, Dial, DialError, EmittedEffect, MembershipError, NewNode, Node, NodeOptions, RaftSettings,
    StartError, Started,
};

pub(super) const REGION: &str = "us-east-1";

/// A root key that does not encrypt.
pub(super) struct PlainRootKey;

impl RootKey for PlainRootKey {
    fn wrap(&self, _: &str, _: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, RootKeyError> {
        Ok(plaintext.to_vec())
    }

    fn unwrap(&self, _: &str, _: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Box<[u8]>>, RootKeyError> {
        Ok(Zeroizing::new(wrapped.into()))
    }
}

/// Pairs of nodes (from, to) between which calls fail and open streams end.
pub(super) type Cuts = Arc<Mutex<BTreeSet<(u64, u64)>>>;

/// Puts the caller's node id in the user agent, which the test listener uses in place of a certificate.
pub(super) struct PlainDial(pub(super) u64);

impl Dial for PlainDial {
    fn channel(&self, _: u64, address: &str) -> Result<Channel, DialError> {
        let endpoint =
            Endpoint::from_shared(format!("http://{address}")).map_err(|e| DialError(e.to_string()))?;
        let endpoint = endpoint
            .user_agent(format!("node/{}", self.0))
            .map_err(|e| DialError(e.to_string()))?;
        Ok(endpoint.connect_lazy())
    }
}

/// The sender and receiver of an incoming request.
struct Arriving {
    at: u64,
    from: Option<u64>,
    cuts: Cuts,
}

impl Arriving {
    fn at(node_id: u64, headers: &http::HeaderMap, cuts: &Cuts) -> Self {
        let agent = headers.get("user-agent").and_then(|agent| agent.to_str().ok());
        let name = agent.and_then(|agent| agent.strip_prefix("node/")?.split(' ').next());
        Self {
            at: node_id,
            from: name.and_then(|id| id.parse().ok()),
            cuts: Arc::clone(cuts),
        }
    }

    /// Fails if the link from the sender to the receiver is cut.
    fn passes(&self) -> Result<(), Status> {
        let cuts = self.cuts.lock().unwrap();
        match self.from {
            Some(from) if cuts.contains(&(from, self.at)) => Err(Status::unavailable("the network is cut")),
            _ => Ok(()),
        }
    }
}

/// A request body that fails while the link is cut, so that a partition also breaks open streams.
struct CutBody {
    arriving: Arriving,
    body: Body,
}

impl http_body::Body for CutBody {
    type Data = bytes::Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<bytes::Bytes>, Status>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        match (self.arriving.passes(), frame) {
            (Err(cut), Poll::Ready(Some(_))) => Poll::Ready(Some(Err(cut))),
            (_, frame) => frame,
        }
    }
}

pub(super) fn log_options() -> LogOptions {
    LogOptions {
        fatal: Arc::new(|error| panic!("storage failed: {error}")),
        ..LogOptions::default()
    }
}

pub(super) async fn open_disk(path: &Path, node_id: u64) -> Arc<DataFolder> {
    let opened = try_open_disk(path, node_id).await;
    opened.unwrap_or_else(|error| panic!("cannot open the data folder: {error}"))
}

/// Opens a node's data folder, and retries while it is locked.
pub(super) async fn try_open_disk(path: &Path, node_id: u64) -> Result<Arc<DataFolder>, StorageError> {
    let identity = FolderOwner {
        cluster: "test".to_owned(),
        region: REGION.to_owned(),
        node_id,
    };
    let deadline = long_deadline();
    loop {
        let (path, identity) = (path.to_owned(), identity.clone());
        let opening = tokio::task::spawn_blocking(move || {
            DataFolder::open_or_format(&path, &identity, &PlainRootKey, log_options())
        });
        match opening.await.unwrap() {
            Ok(disk) => return Ok(Arc::new(disk)),
            Err(error @ StorageError::Superseded { .. }) => return Err(error),
            // The previous owner of the folder may still be shutting down.
            Err(error) if Instant::now() >= deadline => return Err(error),
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

/// A running node.
pub(super) struct Running {
    pub(super) node: Node,
    pub(super) effects: mpsc::Receiver<EmittedEffect>,
    stop_serving: CancellationToken,
    serving: JoinHandle<()>,
}

/// Returns a loopback address that only this region uses, even across test processes. No other listener or
/// outgoing connection can then take a node's port while the node is down.
fn unique_loopback_host() -> Ipv4Addr {
    static REGIONS: AtomicU8 = AtomicU8::new(1);
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let process = u16::from_be_bytes([middle, low]) ^ u16::from(high);
    let [second, third] = process.to_be_bytes();
    // Avoid 127.0.0.0/16, which the other tests use.
    Ipv4Addr::new(127, second | 0x80, third, REGIONS.fetch_add(1, Ordering::Relaxed))
}

/// Whether this process has a file in `folder` open. `folder` must be canonical.
///
/// Every writer of a data folder holds a file in it for as long as it can write: the log, snapshot and image
/// writers hold the log's file, and sled's threads hold sled's. The folder's lock is not enough, because
/// these writers can outlive the `DataFolder` that owns it.
fn has_open_files(folder: &Path) -> bool {
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    let mut files = descriptors.filter_map(|descriptor| std::fs::read_link(descriptor.path()).ok());
    files.any(|file| file.starts_with(folder))
}

fn set_elections(node: &Node, enabled: bool) {
    node.inner_for_test().core.raft.runtime_config().elect(enabled);
}

/// A region's nodes, running or not.
///
/// By default the nodes have [`long_timeouts`], so node 1 leads until the test moves the leadership.
pub(super) struct TestRegion {
    pub(super) folder: tempfile::TempDir,
    /// The settings for nodes that are started from now on.
    pub(super) settings: RaftSettings,
    pub(super) cuts: Cuts,
    /// The root key id for nodes that are started from now on.
    pub(super) root_key_id: [u8; 16],
    /// The highest supported feature level for nodes that are started from now on.
    pub(super) feature_level: u32,
    /// The event recorder for nodes that are started from now on.
    pub(super) recorder: Arc<dyn crate::EventRecorder>,
    host: Ipv4Addr,
    addresses: BTreeMap<u64, SocketAddr>,
    pub(super) running: BTreeMap<u64, Running>,
}

impl TestRegion {
    pub(super) fn new() -> Self {
        Self::with(long_timeouts())
    }

    pub(super) fn with(settings: RaftSettings) -> Self {
        Self {
            folder: tempfile::tempdir().unwrap(),
            settings,
            cuts: Cuts::default(),
            root_key_id: [7; 16],
            feature_level: crate::FEATURE_LEVEL,
            recorder: Arc::new(crate::DiscardEvents),
            host: unique_loopback_host(),
            addresses: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    /// A bootstrapped region of nodes 1 to `nodes`.
    pub(super) async fn of(nodes: u64) -> Self {
        Self::of_with(nodes, long_timeouts()).await
    }

    pub(super) async fn of_with(nodes: u64, settings: RaftSettings) -> Self {
        Self::led_by_first(nodes, settings.clone(), settings).await
    }

    /// A region in which the followers of node 1 have the default timeouts, but start no election before
    /// [`TestRegion::allow_elections`].
    pub(super) async fn before_failover(nodes: u64) -> Self {
        Self::led_by_first(nodes, long_timeouts(), RaftSettings::default()).await
    }

    /// A region in which node 1 has the default lease, and keeps the leadership even if that expires.
    pub(super) async fn with_expiring_lease(nodes: u64) -> Self {
        Self::led_by_first(nodes, RaftSettings::default(), long_timeouts()).await
    }

    async fn led_by_first(nodes: u64, leader: RaftSettings, followers: RaftSettings) -> Self {
        let mut region = Self::with(leader);
        region.start(1).await;
        region.settings = followers;
        for node_id in 2..=nodes {
            set_elections(&region.start(node_id).await, false);
        }
        region.bootstrap(1).await;
        region
    }

    /// Lets every running node start an election when its timeout expires.
    pub(super) fn allow_elections(&self) {
        for running in self.running.values() {
            set_elections(&running.node, true);
        }
    }

    pub(super) fn path(&self, node_id: u64) -> PathBuf {
        self.folder.path().join(format!("node-{node_id}"))
    }

    pub(super) fn node(&self, node_id: u64) -> Node {
        self.running[&node_id].node.clone()
    }

    pub(super) fn address(&self, node_id: u64) -> String {
        self.addresses[&node_id].to_string()
    }

    /// Describes a node as an operator would.
    pub(super) fn new_node(&self, node_id: u64) -> NewNode {
        NewNode {
            node_id,
            address: self.address(node_id),
            store_id: None,
        }
    }

    /// Has the leader add a running node.
    pub(super) async fn add(&self, node_id: u64) -> Result<(), MembershipError> {
        let leader = self.node(self.leader().await);
        leader.add_node(&self.new_node(node_id), long_deadline()).await
    }

    /// Removes a node and kills it. If it leads, the running voter with the highest id takes over first.
    pub(super) async fn retire(&mut self, node_id: u64) {
        if self.leader().await == node_id {
            let members = self.node(node_id).status().members;
            let voters = members
                .iter()
                .filter(|member| member.voter)
                .map(|member| member.node_id);
            let others = voters.filter(|id| *id != node_id && self.running.contains_key(id));
            self.move_leadership(others.max().unwrap()).await;
        }
        let leader = self.node(self.leader().await);
        leader.remove_node(node_id, long_deadline()).await.unwrap();
        self.kill(node_id).await;
    }

    /// Transfers the leadership, and waits until node `to` has committed an entry as the leader.
    pub(super) async fn move_leadership(&self, to: u64) {
        let old = self.node(self.leader().await);
        old.transfer_leader(to, long_deadline()).await.unwrap();
        let new = self.node(to);
        until("the named node leads", || new.is_leader().then_some(())).await;
        new.read(long_deadline()).await.unwrap();
    }

    /// Starts a node from its folder at a new address.
    pub(super) async fn start_elsewhere(&mut self, node_id: u64) -> Node {
        self.addresses.remove(&node_id);
        self.start(node_id).await
    }

    /// Starts a node from its folder, at its previous address if it had one.
    pub(super) async fn start(&mut self, node_id: u64) -> Node {
        self.try_start(node_id).await.unwrap()
    }

    /// Like [`TestRegion::start`], but returns a startup error.
    pub(super) async fn try_start(&mut self, node_id: u64) -> Result<Node, StartError> {
        let known = self.addresses.get(&node_id).copied();
        let address = known.unwrap_or_else(|| SocketAddr::from((self.host, 0)));
        let listener = TcpListener::bind(address).await.unwrap();
        self.addresses.insert(node_id, listener.local_addr().unwrap());
        let options = NodeOptions {
            disk: open_disk(&self.path(node_id), node_id).await,
            other_disks: Vec::new(),
            dial: Arc::new(PlainDial(node_id)),
            settings: self.settings.clone(),
            snapshots: SnapshotOptions {
                chunk_bytes_max: 4096,
                ..SnapshotOptions::default()
            },
            image: ImageOptions {
                gather_ms: 10,
                ..ImageOptions::default()
            },
            root_key_id: self.root_key_id,
            clock: Arc::new(move || crate::ClockReading {
                local: Timestamp(1_000_000 + node_id),
                corrected: Timestamp(1_000_000),
                steady_ms: node_id,
            }),
            recorder: Arc::clone(&self.recorder),
            feature_level: self.feature_level,
            advertise: format!("https://node-{node_id}:7104"),
        };
        let Started { node, effects } = Node::start(options).await?;
        let cuts = Arc::clone(&self.cuts);
        let network = MapRequestLayer::new(move |mut request: http::Request<Body>| {
            let arriving = Arriving::at(node_id, request.headers(), &cuts);
            if let Some(from) = arriving.from {
                request.extensions_mut().insert(CallingNode {
                    region: REGION.to_owned(),
                    node_id: from,
                });
            }
            request.map(|body| Body::new(CutBody { arriving, body }))
        });
        let stop_serving = CancellationToken::new();
        let service = node.service();
        let stopping = stop_serving.clone();
        let serving = tokio::spawn(async move {
            let server = Server::builder().layer(network).add_service(service);
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            server
                .serve_with_incoming_shutdown(incoming, stopping.cancelled_owned())
                .await
                .unwrap();
        });
        self.running.insert(
            node_id,
            Running {
                node: node.clone(),
                effects,
                stop_serving,
                serving,
            },
        );
        Ok(node)
    }

    /// Stops a node without a leadership transfer, and waits until its storage is closed. The test may then
    /// remove, copy or edit the node's folder.
    ///
    /// A [`Node`] handle keeps the storage open, so the test must drop its handles of this node first.
    pub(super) async fn kill(&mut self, node_id: u64) {
        self.stop(node_id).await;
        let folder = self.path(node_id).canonicalize().unwrap();
        let what = format!("killed node {node_id} closes its files (does the test still hold its `Node`?)");
        until(&what, || (!has_open_files(&folder)).then_some(())).await;
    }

    async fn stop(&mut self, node_id: u64) {
        let running = self.running.remove(&node_id).unwrap();
        running.stop_serving.cancel();
        running.node.abort_for_test().await;
        drop(running.node);
        let mut serving = running.serving;
        if tokio::time::timeout(Duration::from_secs(5), &mut serving)
            .await
            .is_err()
        {
            // The server is waiting for a connection to close. Abort it to free the port for a restart.
            serving.abort();
            let _ = serving.await;
        }
    }

    pub(super) async fn restart(&mut self, node_id: u64) -> Node {
        self.kill(node_id).await;
        self.start(node_id).await
    }

    /// Bootstraps the region with all running nodes, by a request to node `on`. Waits until all of them
    /// know the leader and the members.
    pub(super) async fn bootstrap(&self, on: u64) {
        let members: Vec<_> = self.running.keys().map(|id| self.new_node(*id)).collect();
        let applied = self
            .node(on)
            .bootstrap(&members, &bootstrap_proposal(), long_deadline())
            .await
            .unwrap();
        applied.reply.unwrap();
        self.converge(applied.log_index).await;
        for Running { node, .. } in self.running.values() {
            until("a node knows its leader", || {
                let leader = node.watch_leadership().borrow().leader?;
                node.inner_for_test().core.peer(leader)
            })
            .await;
        }
    }

    /// Bootstraps the region with a single node and the given first command.
    pub(super) async fn bootstrap_alone(&self, node_id: u64, first: &Proposal) {
        let (node, members) = (self.node(node_id), [self.new_node(node_id)]);
        let founded = node.bootstrap(&members, first, long_deadline()).await;
        founded.unwrap().reply.unwrap();
    }

    /// Cuts a node off from all others.
    pub(super) fn cut_off(&self, node_id: u64) {
        let mut cuts = self.cuts.lock().unwrap();
        for other in self.addresses.keys().filter(|other| **other != node_id) {
            cuts.extend([(node_id, *other), (*other, node_id)]);
        }
    }

    /// Blocks calls from `from` to `to`, but not in the other direction.
    pub(super) fn cut_from_to(&self, from: u64, to: u64) {
        self.cuts.lock().unwrap().insert((from, to));
    }

    pub(super) fn heal(&self) {
        self.cuts.lock().unwrap().clear();
    }

    /// Waits until a running node is the leader, and returns its id.
    pub(super) async fn leader(&self) -> u64 {
        until("a node leads", || {
            self.running
                .values()
                .find(|n| n.node.is_leader())
                .map(|n| n.node.node_id())
        })
        .await
    }

    pub(super) async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        *self.running.keys().find(|id| **id != leader).unwrap()
    }

    /// Waits until all running nodes have applied up to `index`, and compares their state hashes.
    pub(super) async fn converge(&self, index: u64) {
        for running in self.running.values() {
            until("a node catches up", || {
                (running.node.view().applied_index() >= Some(index)).then_some(())
            })
            .await;
        }
        until("all nodes have one hash", || {
            let views: Vec<_> = self.running.values().map(|n| n.node.view()).collect();
            let first = views.first()?;
            views
                .iter()
                .all(|v| v.applied == first.applied && v.hash == first.hash)
                .then_some(())
        })
        .await;
    }
}
