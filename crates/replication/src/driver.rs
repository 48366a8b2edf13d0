//! The sending side of replication. While this node leads, one task per paired region ships the records in
//! that region's outbox. The driver also runs the heartbeat, council, failover, deny list and endpoint
//! tasks.
//!
//! `kms-domain` decides what is due and what to send. Back-off, requests in flight and recent failures are
//! kept only in memory, because a new leader can resume from the replicated state alone.

mod audit_search;
mod back_off;
mod batch;
mod block_copies;
mod board;
mod break_glass;
mod catch_up;
mod connection;
pub(crate) mod council;
pub(crate) mod disables;
pub(crate) mod fitness;
mod heartbeat;
mod hpke_key;
pub(crate) mod kmip_reservations;
mod kmip_search;
mod known_keys;
mod lag;
pub(crate) mod parcels;
mod partners;
pub(crate) mod peer_aliases;
mod peer_levels;
mod peer_task;
mod protection;
pub(crate) mod questions;
pub(crate) mod revocation_lists;
mod schedule;
mod sending;
mod unknown_material;
mod window;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::endpoints::distinct_endpoints;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::vocabulary::{RegionName, Timestamp};
use kms_proto::floor::is_below_floor;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub use board::{Failure, PeerStatus};
pub(crate) use connection::{call_any, call_promptly, call_with_timeout, client};
pub use council::CouncilError;
pub use heartbeat::{HeartbeatResponse, PeerHeartbeat};
pub(crate) use peer_levels::check_served;
pub(crate) use sending::outcome_name;
#[cfg(test)]
pub(crate) use {
    back_off::BackOff,
    batch::{Shipped, build_batch},
    schedule::{RecordResult, Schedule, Version},
};

use crate::ReplicationError;
use crate::dial::DialRegion;
use crate::forwarding::ForwardingClient;
use crate::key_ring::KeyRing;
use crate::limits::Limits;
use crate::local_region::LocalRegion;
use crate::recovery::dismissal::DismissalReporters;
use crate::witness::Witness;
use board::StatusBoard;
use heartbeat::Heartbeats;
use partners::Partners;
use peer_levels::PeerLevels;
use peer_task::{Inbox, PeerTask};

/// How often the driver checks for changes of leadership and of the paired regions.
const LEADERSHIP_INTERVAL: Duration = Duration::from_millis(50);

/// The wall clock, injected.
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// The driver's dependencies and settings.
pub struct Options {
    /// This node.
    pub region: Arc<dyn LocalRegion>,
    /// This region's keys.
    pub key_ring: Arc<dyn KeyRing>,
    /// Creates connections to peer regions.
    pub dial: Arc<dyn DialRegion>,
    /// The wall clock, for timestamps in proposals and status reports.
    pub clock: Clock,
    /// Limits and timeouts.
    pub limits: Limits,
    /// Receives the audit trail heads in other regions' heartbeat responses, if set.
    pub witness: Option<Arc<dyn Witness>>,
    /// The regions that stand in for this one, and for which it stands in.
    pub partners: Vec<RegionName>,
}

/// What all tasks of the driver share.
pub(crate) struct Shared {
    pub(crate) region: Arc<dyn LocalRegion>,
    pub(crate) key_ring: Arc<dyn KeyRing>,
    pub(crate) dial: Arc<dyn DialRegion>,
    pub(crate) clock: Clock,
    pub(crate) limits: Limits,
    witness: Option<Arc<dyn Witness>>,
    board: StatusBoard,
    pub(crate) heartbeats: Heartbeats,
    levels: PeerLevels,
    pub(crate) dismissal_reporters: DismissalReporters,
    pub(crate) partners: Partners,
    pub(crate) forwarding_clients: Mutex<BTreeMap<RegionName, ForwardingClient>>,
    inquiries: Semaphore,
    kmip_searches: Semaphore,
    /// Wakes a peer's task when its outbox changes. Contains only peers with a running task.
    wakes: Mutex<BTreeMap<RegionName, Arc<Inbox>>>,
    /// Counts the shipments in parcels that have changed the state. One large parcel can take a long time to apply.
    pub(crate) applied_shipments: AtomicU64,
    /// A latch, which [`Handle::catch_up`] sets by cancelling it.
    caught_up: CancellationToken,
    renewed_catch_up: watch::Sender<catch_up::Progress>,
}

impl Shared {
    pub(crate) fn own_region(&self) -> Result<Arc<Region>, ReplicationError> {
        self.region
            .state()
            .region()
            .cloned()
            .ok_or_else(|| ReplicationError::Region("it has not been bootstrapped".to_owned()))
    }

    /// Returns a peer's endpoints in the order in which to try them: the one that answered the last heartbeat,
    /// those that the peer published, and those that an operator pinned.
    pub(crate) fn endpoints_of(&self, peer: &PeerRegion) -> Vec<String> {
        let state = self.region.state();
        let published = state.published_endpoints(&peer.name).into_iter();
        let published = published.flat_map(|list| list.members.values());
        let mut endpoints = distinct_endpoints(published.chain(&peer.endpoints));
        let working = self.heartbeats.endpoint_of(&peer.name);
        endpoints.sort_by_key(|endpoint| Some(endpoint) != working.as_ref());
        endpoints
    }

    fn wake(&self, peer: &RegionName) {
        let wakes = self.wakes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(wake) = wakes.get(peer) {
            wake.wake();
        }
    }
}

/// A running driver. Cheap to clone; all clones refer to the same driver.
#[derive(Clone)]
pub struct Handle {
    pub(crate) shared: Arc<Shared>,
    cancel: CancellationToken,
    supervisor: Arc<Mutex<Option<JoinHandle<()>>>>,
}

/// Starts the driver. Every node should run one: it always sends heartbeats, and ships records only while the
/// node leads. Nothing runs before the node's state has a region at or above the floor.
pub fn start(options: Options) -> Handle {
    let Options {
        region,
        key_ring,
        dial,
        clock,
        limits,
        witness,
        partners,
    } = options;
    let shared = Arc::new(Shared {
        partners: Partners::load(region.as_ref(), partners),
        forwarding_clients: Mutex::default(),
        region,
        key_ring,
        dial,
        clock,
        limits,
        witness,
        board: StatusBoard::default(),
        heartbeats: Heartbeats::default(),
        levels: PeerLevels::default(),
        dismissal_reporters: DismissalReporters::default(),
        inquiries: Semaphore::new(unknown_material::INQUIRIES_AT_ONCE_MAX),
        kmip_searches: Semaphore::new(kmip_search::SEARCHES_AT_ONCE_MAX),
        wakes: Mutex::default(),
        applied_shipments: AtomicU64::new(0),
        caught_up: CancellationToken::new(),
        renewed_catch_up: watch::Sender::default(),
    });

    let cancel = CancellationToken::new();
    let shipping = supervise(Arc::clone(&shared), cancel.clone());
    let heartbeats = heartbeat::run_all(Arc::clone(&shared), cancel.clone());
    let council = council::follow(Arc::clone(&shared), cancel.clone());
    let losses = crate::recovery::claims::run_failover_tasks(Arc::clone(&shared), cancel.clone());
    let blocks = block_copies::maintain(Arc::clone(&shared), cancel.clone());
    let endpoints = crate::endpoints::maintain(Arc::clone(&shared), cancel.clone());
    let protection = cancel
        .clone()
        .run_until_cancelled_owned(protection::maintain(Arc::clone(&shared)));
    let aliases = cancel
        .clone()
        .run_until_cancelled_owned(peer_aliases::maintain(Arc::clone(&shared)));
    let parcels = cancel
        .clone()
        .run_until_cancelled_owned(parcels::maintain(Arc::clone(&shared)));
    let catch_up = cancel
        .clone()
        .run_until_cancelled_owned(catch_up::make_up(Arc::clone(&shared)));

    let floor = cancel
        .clone()
        .run_until_cancelled_owned(reach_floor(Arc::clone(&shared)));
    let supervisor = tokio::spawn(async {
        if floor.await.is_none() {
            return;
        }
        tokio::join!(
            shipping, heartbeats, council, losses, blocks, endpoints, protection, aliases, parcels, catch_up
        );
    });
    Handle {
        shared,
        cancel,
        supervisor: Arc::new(Mutex::new(Some(supervisor))),
    }
}

/// Waits until the state has a region at a served level. It starts empty, and may pass through old levels while the
/// node replays its log. A level never decreases.
async fn reach_floor(shared: Arc<Shared>) {
    while !shared
        .own_region()
        .is_ok_and(|own| !is_below_floor(own.feature_level))
    {
        tokio::time::sleep(LEADERSHIP_INTERVAL).await;
    }
}

impl Handle {
    /// Signals that `peer`'s outbox has changed ([`kms_domain::Effect::Ship`]). This only reduces latency:
    /// the driver also polls the outbox.
    pub fn wake(&self, peer: &RegionName) {
        self.shared.wake(peer);
    }

    /// Has a record overtake the others in `peer`'s outbox ([`kms_domain::Effect::ShipFirst`]).
    pub fn ship_first(&self, peer: &RegionName, record: RecordId) {
        let wakes = self.shared.wakes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(inbox) = wakes.get(peer) {
            inbox.ship_first(record);
        }
    }

    /// Whether a Pulse is needed to retry a record that a peer refused: the retry is due by this node's
    /// clock, but not yet by log time.
    pub fn wants_pulse(&self) -> bool {
        self.shared.board.wants_pulse()
    }

    /// Returns the replication status of every paired region. Empty unless this node leads.
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.shared.board.peers()
    }

    /// Returns the replication status of one region. `None` unless this node leads.
    pub fn peer(&self, region: &RegionName) -> Option<PeerStatus> {
        self.shared.board.peer(region)
    }

    /// Returns the outcome of this node's heartbeats to a paired region. `None` until the first to its pinned
    /// incarnation has completed.
    pub fn heartbeat(&self, region: &RegionName) -> Option<PeerHeartbeat> {
        let Shared { heartbeats, .. } = &*self.shared;
        let has_tried = heartbeats.has_tried(self.shared.region.state().peer(region)?);
        heartbeats.of(region).filter(|_| has_tried)
    }

    /// Whether a paired region's last heartbeat response showed that it was rolled back.
    pub(crate) fn is_rolled_back(&self, peer: &PeerRegion) -> bool {
        self.shared.heartbeats.is_rolled_back(peer)
    }

    /// Returns a paired region's feature level, once it has responded to this node. It may be below the floor.
    pub fn feature_level(&self, region: &RegionName) -> Option<u32> {
        self.heartbeat(region)?.feature_level
    }

    /// Whether a paired region has responded to this node since it started, at a level that this release serves.
    pub fn has_responded(&self, region: &RegionName) -> bool {
        self.feature_level(region)
            .is_some_and(|level| !is_below_floor(level))
    }

    /// Whether a region responds, has adopted `resolution`, is not fenced, and has no identity left to ship here.
    pub fn has_shipped_identities(&self, region: &RegionName, resolution: u64) -> bool {
        self.shared.heartbeats.has_shipped_identities(region, resolution)
    }

    /// Returns the last failure to ship one key. Refusals by the peer are recorded in the state instead.
    pub fn key_failure(&self, region: &RegionName, key: &KeyName) -> Option<Failure> {
        self.shared.board.failure_of(region, &RecordId::Key(*key))
    }

    /// Stops the driver and waits for its tasks. The next leader ships any records that were in flight again.
    pub async fn shutdown(&self) {
        self.cancel.cancel();
        let supervisor = self
            .supervisor
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(supervisor) = supervisor
            && let Err(error) = supervisor.await
        {
            tracing::error!(%error, "the replication driver did not shut down cleanly");
        }
    }
}

/// A peer's replication task and its cancellation token.
struct Running {
    task: JoinHandle<()>,
    cancel: CancellationToken,
}

/// Keeps one replication task running per paired region while this node leads.
async fn supervise(shared: Arc<Shared>, cancel: CancellationToken) {
    let mut running: BTreeMap<RegionName, Running> = BTreeMap::new();
    let mut ticks = tokio::time::interval(LEADERSHIP_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        if shared.region.leads() {
            start_missing(&shared, &cancel, &mut running);
        } else if !running.is_empty() {
            stop_all(&shared, &mut running).await;
        }
        tokio::select! {
            () = cancel.cancelled() => break,
            _ = ticks.tick() => {}
        }
    }
    stop_all(&shared, &mut running).await;
}

fn start_missing(
    shared: &Arc<Shared>,
    cancel: &CancellationToken,
    running: &mut BTreeMap<RegionName, Running>,
) {
    running.retain(|_, peer| !peer.task.is_finished());

    let state = shared.region.state();
    for peer in state.peers() {
        if running.contains_key(&peer.name) {
            continue;
        }

        let wake = Arc::new(Inbox::default());
        shared
            .wakes
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(peer.name.clone(), Arc::clone(&wake));

        let cancel = cancel.child_token();
        let task = PeerTask::new(Arc::clone(shared), peer.name.clone(), wake).run(cancel.clone());
        let key_refresh = hpke_key::keep_fresh(Arc::clone(shared), peer.name.clone());
        // The key refresh never returns, so it is dropped when the shipping task ends.
        let task = tokio::spawn(async move {
            tokio::select! {
                () = task => {}
                () = key_refresh => {}
            }
        });
        running.insert(peer.name.clone(), Running { task, cancel });
    }
}

async fn stop_all(shared: &Shared, running: &mut BTreeMap<RegionName, Running>) {
    for peer in running.values() {
        peer.cancel.cancel();
    }
    for (region, peer) in std::mem::take(running) {
        if let Err(error) = peer.task.await {
            tracing::error!(%region, %error, "a region's replication task did not shut down cleanly");
        }
    }
    shared
        .wakes
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clear();
    shared.board.clear();
}

/// How often a task scans all keys or identities although it expects no work. A large region does so less often, so
/// that its idle cost stops growing.
pub(crate) fn idle_scan_interval(state: &State) -> Duration {
    const ROWS_PER_SECOND: u64 = 1_000;
    let identities: usize = state.identity_rows().iter().map(|(_, rows, _)| rows).sum();
    Duration::from_secs(((state.key_count() + identities) as u64 / ROWS_PER_SECOND).max(60))
}
