//! The test harness: a region whose nodes can be killed, partitioned and restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use kms_domain::model::command::{Bootstrap, CreateKey, NewMaterial, Pulse};
use kms_domain::model::key::{KeyName, WrappedMaterial};
use kms_domain::model::rows::{HpkeKeyRow, WrappingKeyRow};
use kms_domain::vocabulary::{Incarnation, KeyId, KeyOrigin, KeySpec, KeyUsage, MaterialId, Timestamp};
use kms_domain::{Command, Guard, Proposal};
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

use crate::{
    Applied, CallingNode, Dial, DialError, EmittedEffect, MembershipError, NewNode, Node, NodeOptions,
    RaftSettings, StartError, Started,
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
        Ok(endpoint
            .connect_timeout(Duration::from_millis(500))
            .connect_lazy())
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

/// Opens a node's data folder, and retries for up to 10 seconds while it is locked.
pub(super) async fn try_open_disk(path: &Path, node_id: u64) -> Result<Arc<DataFolder>, StorageError> {
    let identity = FolderOwner {
        cluster: "test".to_owned(),
        region: REGION.to_owned(),
        node_id,
    };
    let deadline = Instant::now() + Duration::from_secs(10);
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

/// A region's nodes, running or not.
pub(super) struct TestRegion {
    pub(super) folder: tempfile::TempDir,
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
        Self::with(RaftSettings::default())
    }

    pub(super) fn with(settings: RaftSettings) -> Self {
        Self {
            folder: tempfile::tempdir().unwrap(),
            settings,
            cuts: Cuts::default(),
            root_key_id: [7; 16],
            feature_level: 1,
            recorder: Arc::new(crate::DiscardEvents),
            host: unique_loopback_host(),
            addresses: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    /// A bootstrapped region of nodes 1 to `nodes`.
    pub(super) async fn of(nodes: u64) -> Self {
        Self::of_with(nodes, RaftSettings::default()).await
    }

    pub(super) async fn of_with(nodes: u64, settings: RaftSettings) -> Self {
        let mut region = Self::with(settings);
        for node_id in 1..=nodes {
            region.start(node_id).await;
        }
        region.bootstrap(1).await;
        region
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
        leader.add_node(&self.new_node(node_id), in_seconds(20)).await
    }

    /// Has the leader remove a node, and kills that node.
    pub(super) async fn retire(&mut self, node_id: u64) {
        let leader = self.node(self.leader().await);
        leader.remove_node(node_id, in_seconds(20)).await.unwrap();
        // This may be a handle of the removed node.
        drop(leader);
        self.kill(node_id).await;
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
            clock: Arc::new(move || Timestamp(1_000_000 + node_id)),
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
        self.kill_without_waiting(node_id).await;
        let folder = self.path(node_id).canonicalize().unwrap();
        let what = format!("killed node {node_id} closes its files (does the test still hold its `Node`?)");
        until(&what, || (!has_open_files(&folder)).then_some(())).await;
    }

    /// Like [`TestRegion::kill`], but background threads may still write to the node's folder afterwards. For
    /// tests whose timing starts at the moment the node stops responding.
    pub(super) async fn kill_without_waiting(&mut self, node_id: u64) {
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

    /// Bootstraps the region with all running nodes, by a request to node `on`.
    pub(super) async fn bootstrap(&self, on: u64) {
        let members: Vec<_> = self.running.keys().map(|id| self.new_node(*id)).collect();
        let applied = self
            .node(on)
            .bootstrap(&members, &bootstrap_proposal(), in_seconds(10))
            .await
            .unwrap();
        applied.reply.unwrap();
    }

    /// Bootstraps the region with a single node and the given first command.
    pub(super) async fn bootstrap_alone(&self, node_id: u64, first: &Proposal) {
        let (node, members) = (self.node(node_id), [self.new_node(node_id)]);
        let founded = node.bootstrap(&members, first, in_seconds(10)).await;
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

/// Polls a condition until it holds; fails the test after 20 seconds.
pub(super) async fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "timed out waiting until: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub(super) fn in_seconds(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds)
}

pub(super) fn proposal(command: Command) -> Proposal {
    Proposal {
        time: Timestamp(1),
        principal: None,
        request: None,
        guard: Guard::default(),
        command,
    }
}

pub(super) fn bootstrap_proposal() -> Proposal {
    proposal(Command::Bootstrap(Bootstrap {
        cluster: "test".to_owned(),
        region: REGION.parse().unwrap(),
        incarnation: Incarnation([1; 16]),
        wrapping_key: WrappingKeyRow {
            id: 1,
            root_key_id: [2; 16],
            wrapped: [3; 40].as_slice().into(),
            retired: false,
        },
        hpke_key: HpkeKeyRow {
            id: 1,
            public: [4; 32].as_slice().into(),
            private_wrapped: [5; 40].as_slice().into(),
            valid_until: Timestamp(u64::MAX),
            signature: [6; 64].as_slice().into(),
        },
        signing_public: [7; 32],
        signing_private_wrapped: [8; 40].as_slice().into(),
        feature_level: 1,
    }))
}

/// A command that advances log time to `time`. It is a write whose effect is easy to check.
pub(super) fn pulse(time: u64) -> Proposal {
    proposal(Command::Pulse(Pulse {
        readings: vec![(1, Timestamp(time))],
    }))
}

pub(super) fn key_name(number: u64) -> KeyName {
    let mut id = [0; 16];
    id[8..].copy_from_slice(&number.to_be_bytes());
    KeyName {
        account: "123456789012".parse().unwrap(),
        key_id: KeyId::uuid(id),
    }
}

pub(super) fn create_key(number: u64) -> Proposal {
    let mut material_id = [0; 32];
    material_id[..8].copy_from_slice(&number.to_be_bytes());
    proposal(Command::CreateKey(Box::new(CreateKey {
        name: key_name(number),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: KeyOrigin::AwsKms,
        description: format!("key {number}"),
        policy: String::new(),
        tags: Default::default(),
        multi_region: None,
        material: Some(NewMaterial {
            material_id: MaterialId(material_id),
            wrapped: WrappedMaterial {
                wrapping_key: 1,
                bytes: [9; 80].as_slice().into(),
            },
        }),
    })))
}

/// Proposes a command and asserts that the state machine accepts it.
pub(super) async fn write(node: &Node, proposal: &Proposal) -> Applied {
    let applied = node.propose(proposal, in_seconds(10)).await.unwrap();
    applied.reply.clone().unwrap();
    applied
}
