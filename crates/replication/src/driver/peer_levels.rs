//! Keeps this region from working with a peer whose feature level is below the floor.
//!
//! Such a peer could acknowledge a record without the fields that it does not know. A node therefore sends a peer
//! nothing but heartbeats until that peer has reported a served level. Normally the regular heartbeats have already
//! shown the level. Otherwise, a call is preceded by a heartbeat of its own, so that it need not wait for the next one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{Incarnation, RegionName};
use kms_proto::floor::is_below_floor;
use kms_proto::internal::replication::v1 as pb;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tonic::{Code, Response};

use super::connection::{call_with_timeout, client};
use super::questions::Client;
use super::{Handle, Shared};
use crate::ReplicationError;
use crate::limits::HEARTBEAT_RESPONSE_BYTES_MAX;

/// The level of a program that reports none, because it has no heartbeats.
const UNREPORTED_LEVEL: u32 = 1;

/// How long a caller's requests are not delayed again after its region has not reported its level in time.
const INQUIRY_PAUSE: Duration = Duration::from_secs(5);

/// The level that each peer last reported to this node.
#[derive(Default)]
pub(super) struct PeerLevels {
    /// With the incarnation that was pinned at the time, because pairing again may lead to another region.
    reported: Mutex<BTreeMap<RegionName, (Incarnation, u32)>>,
    /// When this node began an inquiry that did not end in time. The lock is held during an inquiry.
    unanswered: tokio::sync::Mutex<BTreeMap<RegionName, Instant>>,
}

impl PeerLevels {
    pub(super) fn of(&self, peer: &PeerRegion) -> Option<u32> {
        let (incarnation, level) = *self.lock().get(&peer.name)?;
        (incarnation == peer.incarnation).then_some(level)
    }

    /// Whether the peer has reported a level that this release serves.
    pub(super) fn is_served(&self, peer: &PeerRegion) -> bool {
        self.of(peer).is_some_and(|level| !is_below_floor(level))
    }

    pub(super) fn record(&self, peer: &PeerRegion, level: u32) {
        self.lock().insert(peer.name.clone(), (peer.incarnation, level));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<RegionName, (Incarnation, u32)>> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends a heartbeat. Fails with [`ReplicationError::TooOld`] if the node runs, but does not know the call.
pub(super) async fn send_heartbeat(
    peer: &PeerRegion,
    client: Client,
    request: pb::GreetRequest,
    timeout: Duration,
) -> Result<pb::GreetResponse, ReplicationError> {
    let mut client = client.max_decoding_message_size(HEARTBEAT_RESPONSE_BYTES_MAX);
    let call = async {
        match client.greet(request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
            result => result.map(|response| response.map(Some)),
        }
    };

    let response = call_with_timeout(timeout, call).await?;
    response.ok_or_else(|| ReplicationError::TooOld {
        region: peer.name.clone(),
        level: UNREPORTED_LEVEL,
    })
}

/// Returns the level in a response. A bare notice of dismissal has none.
pub(super) fn level_in(response: &pb::GreetResponse) -> Option<u32> {
    Some(response.feature_level).filter(|level| *level > 0)
}

/// Returns the error for a peer at `level`, if that is below the floor.
pub(super) fn too_old(peer: &PeerRegion, level: u32) -> Option<ReplicationError> {
    is_below_floor(level).then(|| ReplicationError::TooOld {
        region: peer.name.clone(),
        level,
    })
}

/// Fails unless this release serves the peer's level. If the level is unknown, asks the node behind
/// `client` for it. Every call other than a heartbeat must pass this check.
pub(crate) async fn check_served(
    shared: &Shared,
    peer: &PeerRegion,
    client: &Client,
    timeout: Duration,
) -> Result<(), ReplicationError> {
    let level = match shared.levels.of(peer) {
        Some(level) => level,
        None => Box::pin(inquire(shared, peer, client.clone(), timeout)).await?,
    };
    too_old(peer, level).map_or(Ok(()), Err)
}

async fn inquire(
    shared: &Shared,
    peer: &PeerRegion,
    client: Client,
    timeout: Duration,
) -> Result<u32, ReplicationError> {
    let request = pb::GreetRequest {
        incarnation: shared.own_region()?.incarnation.0.to_vec(),
        ..Default::default()
    };
    let response = send_heartbeat(peer, client, request, timeout).await?;
    let level = level_in(&response)
        .ok_or_else(|| ReplicationError::Refused("it has dismissed and unpaired this region".to_owned()))?;

    // A regular heartbeat may have brought a newer report meanwhile.
    if shared.levels.of(peer).is_none() {
        shared.levels.record(peer, level);
    }
    Ok(level)
}

impl Handle {
    /// Returns the error for a peer whose last report was below the floor.
    pub(crate) fn too_old(&self, peer: &PeerRegion) -> Option<ReplicationError> {
        too_old(peer, self.shared.levels.of(peer)?)
    }

    /// Asks a calling region for its level, if that is unknown. Requests do not state it.
    ///
    /// The level stays unknown if the link works in only one direction. The caller is then served, because its
    /// shipments may be revocations. The state machine accepts the records of every level.
    pub(crate) async fn learn_level_of_caller(&self, peer: &Arc<PeerRegion>) {
        let levels = &self.shared.levels;
        if levels.of(peer).is_some() {
            return;
        }

        let mut unanswered = levels.unanswered.lock().await;
        let is_paused = unanswered
            .get(&peer.name)
            .is_some_and(|at| at.elapsed() < INQUIRY_PAUSE);
        if is_paused || levels.of(peer).is_some() {
            return;
        }

        // Record the attempt first, because the caller may cancel its request.
        unanswered.insert(peer.name.clone(), Instant::now());
        let wait_max = self.shared.limits.heartbeat_timeout / 2;
        if timeout(wait_max, self.inquire_at_all_endpoints(peer))
            .await
            .is_ok()
        {
            unanswered.remove(&peer.name);
        }
    }

    /// Returns when one node has reported the level, or all have failed.
    async fn inquire_at_all_endpoints(&self, peer: &Arc<PeerRegion>) {
        let mut inquiries = JoinSet::new();
        for endpoint in self.shared.endpoints_of(peer) {
            let shared = Arc::clone(&self.shared);
            let peer = Arc::clone(peer);
            inquiries.spawn(async move {
                let client = client(&peer, &endpoint, shared.dial.as_ref())?;
                inquire(&shared, &peer, client, shared.limits.heartbeat_timeout).await
            });
        }

        while let Some(outcome) = inquiries.join_next().await {
            if matches!(outcome, Ok(Ok(_))) {
                return;
            }
        }
    }
}
