//! Sends heartbeats to the paired regions, to track their reachability, feature level and log position.
//! Heartbeats also carry this region's [endpoints](crate::endpoints).
//!
//! Every node sends them, so that the history survives the loss of the leader. Followers send them less
//! often, except to stand-in partners and to peers that are too old.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::vocabulary::{Incarnation, RegionName, Timestamp};
use kms_proto::floor::is_below_floor;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::connection::Connections;
use super::fitness::{Faults, Fitness};
use super::kmip_search::record_coverage;
use super::peer_levels::{level_in, send_heartbeat, too_old};
use super::{Shared, disables, partners};
use crate::ReplicationError;
use crate::endpoints::signed_own;
use crate::peer_metrics::PeerMetrics;
use crate::recovery::dismissal;
use crate::recovery::peer_log_positions::PeerLogPosition;
use crate::recovery::rollback_detection::{record_rollback_report, replacement_reporters};

/// Time without a response after which the leader logs a region as unreachable.
const SILENT_AFTER: Duration = Duration::from_secs(10);

/// The outcome of this node's heartbeats to one paired region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerHeartbeat {
    /// When the region last responded, by this node's clock.
    pub last_response_at: Option<Timestamp>,
    /// Time since the last response, or since the first heartbeat if there was no response.
    pub silent_for: Duration,
    /// Why the last heartbeat failed, or what was wrong with its response.
    pub problem: Option<String>,
    /// Whether the only problem is that the region's feature level is below the floor. Such a region runs, but
    /// exchanges nothing but heartbeats with this one.
    pub is_too_old: bool,
    /// The feature level in the last valid response.
    pub feature_level: Option<u32>,
    /// The last valid response. `None` if there was none.
    pub response: Option<HeartbeatResponse>,
    /// The faults that the region's nodes have kept reporting. A response that is rejected counts as an outage.
    pub faults: Faults,
    /// How long every heartbeat has succeeded, and shown no fault. `None` unless the last one did.
    pub works_for: Option<Duration>,
}

impl PeerHeartbeat {
    /// Whether the pinned incarnation answered the last heartbeat and was not rolled back. It may be too old.
    pub const fn is_running(&self) -> bool {
        self.problem.is_none() || self.is_too_old
    }
}

/// What a region reports about itself in a heartbeat response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The region's feature level.
    pub feature_level: u32,
    /// The region's last applied log index.
    pub log_index: u64,
    /// How far the region's clock is ahead of this node's, in milliseconds.
    pub clock_offset_ms: i64,
    /// The number of the region's newest council resolution, or 0 if it has none.
    pub newest_resolution: u64,
    /// The digest of the region's newest council resolution, if it has one.
    pub newest_digest: Option<[u8; 32]>,
    /// The newest failover resolution for which the region has finished claiming primary roles, or 0.
    pub settled_resolution: u64,
    /// How many records the region still has to send to this one.
    pub pending_records: u64,
    /// Whether it stores blocks of an earlier incarnation of this region.
    pub has_former_blocks: bool,
    /// How many parcels it holds for this region.
    pub held_parcels: u64,
    /// See [`State::has_shipped_identities`].
    pub has_shipped_identities: bool,
}

impl HeartbeatResponse {
    /// Whether the region holds a different resolution under the same number as this region. This is a split
    /// brain: one of the two decided without a majority.
    pub fn disagrees(&self, state: &State) -> bool {
        let same = state.resolution(self.newest_resolution);
        same.is_some_and(|same| self.newest_digest.is_some_and(|digest| digest != same.digest))
    }
}

/// The heartbeat state for one region.
#[derive(Debug, Clone)]
struct Contact {
    /// The pinned incarnation that the other fields refer to.
    incarnation: Option<Incarnation>,
    /// The time of the last response, or of the first heartbeat.
    since: Instant,
    last_response_at: Option<Timestamp>,
    problem: Option<String>,
    is_too_old: bool,
    feature_level: Option<u32>,
    response: Option<HeartbeatResponse>,
    fitness: Fitness,
    /// Whether the region has been logged as unreachable.
    silent: bool,
    /// The region's incarnation, if its last response showed a rollback.
    rolled_back_incarnation: Option<Incarnation>,
    /// The client of the last heartbeat, if that succeeded without a problem.
    client: Option<ReplicationInternalClient<Channel>>,
    /// The endpoint of that client.
    endpoint: Option<String>,
    /// How many times the region has recovered from a failed heartbeat.
    recoveries: u64,
}

/// The heartbeat state for all paired regions.
#[derive(Debug, Default)]
pub(crate) struct Heartbeats {
    regions: Mutex<BTreeMap<RegionName, Contact>>,
}

impl Heartbeats {
    /// Whether the last heartbeat shows that `region` has adopted a resolution, and has no identity left to ship here.
    pub(crate) fn has_shipped_identities(&self, region: &RegionName, resolution: u64) -> bool {
        self.of(region)
            .filter(|heartbeat| heartbeat.problem.is_none())
            .and_then(|heartbeat| heartbeat.response)
            .is_some_and(|response| {
                response.newest_resolution >= resolution && response.has_shipped_identities
            })
    }

    pub(crate) fn of(&self, region: &RegionName) -> Option<PeerHeartbeat> {
        let regions = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        regions.get(region).map(|known| PeerHeartbeat {
            last_response_at: known.last_response_at,
            silent_for: known.since.elapsed(),
            problem: known.problem.clone(),
            is_too_old: known.is_too_old,
            feature_level: known.feature_level,
            response: known.response,
            faults: known.fitness.lasting_faults(Instant::now()),
            works_for: known.fitness.works_for(Instant::now()),
        })
    }

    /// Whether a heartbeat to the pinned incarnation has completed.
    pub(super) fn has_tried(&self, peer: &PeerRegion) -> bool {
        let regions = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        regions
            .get(&peer.name)
            .is_some_and(|known| known.incarnation == Some(peer.incarnation))
    }

    pub(super) fn is_rolled_back(&self, peer: &PeerRegion) -> bool {
        let regions = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        regions
            .get(&peer.name)
            .is_some_and(|known| known.rolled_back_incarnation == Some(peer.incarnation))
    }

    pub(super) fn client_of(&self, region: &RegionName) -> Option<ReplicationInternalClient<Channel>> {
        let regions = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        regions.get(region)?.client.clone()
    }

    pub(super) fn endpoint_of(&self, region: &RegionName) -> Option<String> {
        let regions = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        regions.get(region)?.endpoint.clone()
    }

    /// How many times the region has recovered from a failed heartbeat.
    pub(super) fn recoveries_of(&self, region: &RegionName) -> u64 {
        let regions = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        regions.get(region).map_or(0, |known| known.recoveries)
    }

    fn set(&self, region: &RegionName, known: Contact) {
        let mut regions = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        regions.insert(region.clone(), known);
    }

    fn forget(&self, region: &RegionName) {
        let mut regions = self.regions.lock().unwrap_or_else(PoisonError::into_inner);
        regions.remove(region);
    }
}

/// Runs a heartbeat task for every paired region until cancelled.
pub(super) async fn run_all(shared: Arc<Shared>, cancel: CancellationToken) {
    let mut tasks = JoinSet::new();
    let mut running = BTreeMap::new();
    loop {
        running.retain(|_, task: &mut tokio::task::AbortHandle| !task.is_finished());
        while tasks.try_join_next().is_some() {}
        for peer in shared.region.state().peers() {
            if !running.contains_key(&peer.name) {
                let task = tasks.spawn(HeartbeatTask::new(Arc::clone(&shared), peer.name.clone()).run());
                running.insert(peer.name.clone(), task);
            }
        }
        tokio::select! {
            () = cancel.cancelled() => return tasks.shutdown().await,
            () = tokio::time::sleep(shared.limits.poll_interval) => {}
        }
    }
}

/// Sends heartbeats to one region.
struct HeartbeatTask {
    shared: Arc<Shared>,
    region: RegionName,
    connections: Connections,
    known: Contact,
    log_position: PeerLogPosition,
    /// The cursor for the next page of the region's disables.
    disables: disables::Cursor,
}

impl HeartbeatTask {
    fn new(shared: Arc<Shared>, region: RegionName) -> Self {
        let known = Contact {
            incarnation: None,
            since: Instant::now(),
            last_response_at: None,
            problem: None,
            is_too_old: false,
            feature_level: None,
            response: None,
            fitness: Fitness::default(),
            silent: false,
            rolled_back_incarnation: None,
            client: None,
            endpoint: None,
            recoveries: 0,
        };
        Self {
            log_position: PeerLogPosition::load(shared.region.as_ref(), &region),
            shared,
            region,
            connections: Connections::default(),
            known,
            disables: disables::Cursor::default(),
        }
    }

    /// Sends heartbeats until the region is unpaired.
    async fn run(mut self) {
        let (leading, following) = self.shared.limits.heartbeat_interval;
        let mut last: Option<Instant> = None;
        let mut last_published = None;

        loop {
            let state = self.shared.region.state();
            let Some((peer, own)) = state.peer(&self.region).cloned().zip(state.region().cloned()) else {
                break;
            };

            let leads = self.shared.region.leads();
            // A follower does not wait for its interval once the peer's members have changed or its endpoint
            // has failed, because forwarded requests go to the endpoint of the last heartbeat.
            let published = state.published_endpoints(&peer.name).cloned();
            let has_failed =
                self.connections.current().is_none() && self.known.since.elapsed() < SILENT_AFTER;
            let is_searching = has_failed || self.known.fitness.has_fault();
            let is_partner = self.shared.partners.contains(&peer.name);
            // This node refuses an old peer's calls until a heartbeat shows the upgrade.
            let awaits_upgrade = self.known.feature_level.is_some_and(is_below_floor);
            let is_urgent = published != last_published || is_searching || is_partner || awaits_upgrade;
            let is_due = leads || is_urgent || last.is_none_or(|last| last.elapsed() >= following);
            if is_due {
                last = Some(Instant::now());
                last_published = published;
                self.exchange(&state, &own, &peer, leads).await;
            }

            tokio::time::sleep(leading).await;
        }

        self.shared.heartbeats.forget(&self.region);
        // Reset the gauge, which would otherwise keep reporting the unpaired region as unreachable.
        PeerMetrics::of(&self.region).heartbeat(Duration::ZERO, None);
    }

    /// Sends one heartbeat and acts on the response.
    async fn exchange(&mut self, state: &State, own: &Region, peer: &PeerRegion, leads: bool) {
        let sent_at = (self.shared.clock)();
        let response = self.send_heartbeat(peer, own).await;

        // Evidence that this region must be fenced counts even if the peer is too old.
        if let Ok(response) = &response {
            dismissal::follow(&self.shared, &peer.name, response).await;
        }
        if let Ok(response) = &response
            && leads
            && response.dismissal.is_none()
            && !response.replaced_by.is_empty()
        {
            let region = self.shared.region.as_ref();
            let clock = &self.shared.clock;
            for witness in replacement_reporters(state, &peer.name, &response.replaced_by) {
                record_rollback_report(region, clock, state, &witness).await;
            }
        }

        let received = response.as_ref().ok().cloned();
        self.record_outcome(own, peer, response, leads).await;

        if let Some(response) = received
            && self.known.problem.is_none()
        {
            partners::follow(&self.shared, peer, &response, leads).await;
            self.disables.advance(&response);
            if leads && state.shares_with(peer) {
                record_coverage(&self.shared, peer, &response, sent_at).await;
            }
        }

        let superseded = self.shared.partners.superseded(&peer.name);
        self.log_position
            .save_superseded(self.shared.region.as_ref(), peer, superseded)
            .await;
    }

    /// Sends one heartbeat. After a failure or a node's fault, the next one goes to another of the region's nodes.
    async fn send_heartbeat(
        &mut self,
        peer: &PeerRegion,
        own: &Region,
    ) -> Result<pb::GreetResponse, ReplicationError> {
        let known = self.log_position.of(peer);
        let request = pb::GreetRequest {
            incarnation: own.incarnation.0.to_vec(),
            known_incarnation: known.map(|_| peer.incarnation.0.to_vec()).unwrap_or_default(),
            known_position: known.cloned(),
            endpoints: signed_own(&self.shared.region.state(), self.shared.key_ring.as_ref()),
            ..self.disables.request(&self.shared.region.state(), &peer.name)
        };

        // Until now, forwarded requests could still use the node that has the fault.
        if self.known.fitness.has_fault() {
            self.connections.discard();
        }
        let client = self.connections.connect(peer, &self.shared)?.client.clone();
        let response = send_heartbeat(peer, client, request, self.shared.limits.heartbeat_timeout).await;
        match &response {
            Ok(response) if response.outage.is_some() || response.write_problem.is_some() => {}
            Ok(_) => self.connections.succeeded(),
            Err(_) => self.connections.discard(),
        }
        response
    }

    async fn record_outcome(
        &mut self,
        own: &Region,
        peer: &PeerRegion,
        response: Result<pb::GreetResponse, ReplicationError>,
        leads: bool,
    ) {
        let now = (self.shared.clock)();
        let had_problem = self.known.problem.is_some();
        let previous_incarnation = self.known.incarnation.replace(peer.incarnation);
        if previous_incarnation != Some(peer.incarnation) {
            self.known.response = None;
            self.known.feature_level = None;
        }
        if previous_incarnation.is_some_and(|previous| previous != peer.incarnation) {
            self.known.since = Instant::now();
            self.known.last_response_at = None;
            self.known.fitness = Fitness::default();
        }

        match response {
            Ok(response) => self.record_response(own, peer, &response, now).await,
            // A program that reports no level runs, and is like any other that is too old. A region's level never falls,
            // so after a served level, such a node was only left behind, and says nothing about its region.
            Err(ReplicationError::TooOld { level, .. }) if !self.shared.levels.is_served(peer) => {
                self.known.problem = None;
                self.record_contact(peer, Some(level), now);
            }
            Err(error) => self.record_failure(&error, leads),
        }

        let connection = if self.known.problem.is_none() {
            self.connections.current()
        } else {
            None
        };
        self.known.client = connection.map(|connection| connection.client.clone());
        self.known.endpoint = connection.map(|connection| connection.endpoint.clone());

        let offset_ms = self.known.response.map(|response| response.clock_offset_ms);
        PeerMetrics::of(&self.region).heartbeat(self.known.since.elapsed(), offset_ms);

        let has_recovered = had_problem && self.known.problem.is_none();
        self.known.recoveries += u64::from(has_recovered);
        self.shared.heartbeats.set(&self.region, self.known.clone());
        if has_recovered {
            self.shared.wake(&self.region);
        }
    }

    /// Keeps the response unless it shows a rollback or another incarnation.
    async fn record_response(
        &mut self,
        own: &Region,
        peer: &PeerRegion,
        response: &pb::GreetResponse,
        now: Timestamp,
    ) {
        let problem = problem_with(response, own, peer);
        let rollback = if problem.is_none() {
            self.log_position
                .validate_and_update(self.shared.region.as_ref(), peer, response)
                .await
                .err()
        } else {
            None
        };
        self.known.rolled_back_incarnation = rollback.as_ref().map(|_| peer.incarnation);
        self.known.problem = problem.or(rollback);
        if self.known.problem.is_none() {
            self.known.response = Some(decode_response(response, now));
        }

        // A region on old disks, or with another incarnation, does not serve as the one that is paired.
        let outage = self.known.problem.as_deref().or(response.outage.as_deref());
        self.known
            .fitness
            .record_response(outage, response.write_problem.as_deref(), Instant::now());

        if let Some(witness) = &self.shared.witness
            && !response.trail_heads.is_empty()
        {
            witness.record_trail_heads(&peer.name, &response.trail_heads);
        }
        self.record_contact(peer, level_in(response), now);
    }

    /// Records that the peer runs at `level`. If that is too old, it becomes the peer's problem, unless there is another.
    fn record_contact(&mut self, peer: &PeerRegion, level: Option<u32>, now: Timestamp) {
        let silent_s = self.known.since.elapsed().as_secs();
        self.known.since = Instant::now();
        self.known.last_response_at = Some(now);

        if let Some(level) = level {
            self.shared.levels.record(peer, level);
        }
        let was_too_old = std::mem::take(&mut self.known.is_too_old);
        if self.known.problem.is_none() {
            self.known.feature_level = level;
            self.known.problem = level
                .and_then(|level| too_old(peer, level))
                .map(|error| error.to_string());
            self.known.is_too_old = self.known.problem.is_some();
        }
        if self.known.is_too_old {
            self.known.fitness.record_silence();
        }
        if self.known.is_too_old && !was_too_old {
            let problem = self.known.problem.as_deref();
            tracing::warn!(peer = %self.region, problem, "replication waits for the peer region's upgrade");
        }

        if self.known.silent {
            self.known.silent = false;
            tracing::info!(peer = %self.region, silent_s, "the peer region is reachable again");
        }
    }

    fn record_failure(&mut self, error: &ReplicationError, leads: bool) {
        let silent_for = self.known.since.elapsed();
        if leads && !self.known.silent && silent_for >= SILENT_AFTER {
            self.known.silent = true;
            tracing::warn!(peer = %self.region, %error, "the peer region is unreachable");
        }
        self.known.problem = Some(error.to_string());
        self.known.fitness.record_silence();
        self.known.is_too_old = false;
    }
}

fn decode_response(response: &pb::GreetResponse, now: Timestamp) -> HeartbeatResponse {
    let ahead = i128::from(response.unix_ms) - i128::from(now.0);
    HeartbeatResponse {
        feature_level: response.feature_level,
        log_index: response.log_index,
        clock_offset_ms: i64::try_from(ahead).unwrap_or(i64::MAX),
        newest_resolution: response.newest_resolution,
        newest_digest: response.newest_digest.as_slice().try_into().ok(),
        settled_resolution: response.settled_resolution,
        pending_records: response.pending_records(),
        has_former_blocks: response.has_former_blocks,
        held_parcels: response.held_parcels,
        has_shipped_identities: response.has_shipped_identities,
    }
}

/// Returns a message for operators if either region has not pinned the current incarnation of the other.
pub(super) fn problem_with(response: &pb::GreetResponse, own: &Region, peer: &PeerRegion) -> Option<String> {
    if response.dismissal.is_some() && response.caller_incarnation != own.incarnation.0 {
        return Some(format!(
            "{} has dismissed this region from the council and unpaired it: stop this region's nodes",
            peer.name
        ));
    }

    let incarnation = response
        .responder
        .as_ref()
        .map(|responder| responder.incarnation.as_slice());
    if incarnation != Some(&peer.incarnation.0) {
        return Some(format!(
            "{} was restored or re-created after it was paired with this region: pair them again",
            peer.name
        ));
    }
    (response.caller_incarnation != own.incarnation.0).then(|| {
        format!(
            "{} is paired with an earlier incarnation of this region: pair them again",
            peer.name
        )
    })
}
