//! After a node starts, waits briefly until its region has received what reachable peers hold for it. A
//! region that was down would otherwise accept access keys that were deleted meanwhile.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::connection::client;
use super::{Handle, Shared};

/// Time limit for waiting for peers, from the moment this region has a quorum.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Handle {
    /// Waits for a quorum of this region, and then up to 5 seconds for its peers. Call it once, at startup.
    pub async fn catch_up(&self) {
        let shared = &self.shared;
        let state = loop {
            match shared
                .region
                .read(Instant::now() + shared.limits.region_timeout)
                .await
            {
                Ok(state) => break state,
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        };
        let mut waits = JoinSet::new();
        for peer in state.peers().cloned() {
            let shared = Arc::clone(shared);
            waits.spawn(async move {
                if timeout(CATCH_UP_MAX, wait_for_peer(shared, Arc::clone(&peer)))
                    .await
                    .is_err()
                {
                    tracing::warn!(peer = %peer.name, "serving before all changes of this peer have arrived");
                }
            });
        }
        waits.join_all().await;
        shared.caught_up.cancel();
    }

    /// Whether [`Handle::catch_up`] has finished.
    pub fn has_caught_up(&self) -> bool {
        self.shared.caught_up.is_cancelled()
    }

    /// Waits until [`Handle::catch_up`] has finished.
    pub async fn caught_up(&self) {
        self.shared.caught_up.cancelled().await;
    }
}

/// Returns when one node of the peer reports nothing left to send, or when none of them is reachable.
async fn wait_for_peer(shared: Arc<Shared>, peer: Arc<PeerRegion>) {
    let mut polls = JoinSet::new();
    for endpoint in shared.endpoints_of(&peer) {
        let (shared, peer) = (Arc::clone(&shared), Arc::clone(&peer));
        polls.spawn(async move { poll_endpoint(&shared, &peer, &endpoint).await });
    }
    while let Some(polled) = polls.join_next().await {
        if matches!(polled, Ok(Some(()))) {
            return;
        }
    }
}

/// Polls one node until its region has nothing left to send. `None` if the node is unreachable or rejects the
/// call.
async fn poll_endpoint(shared: &Shared, peer: &PeerRegion, endpoint: &str) -> Option<()> {
    let mut client = client(peer, endpoint, shared.dial.as_ref()).ok()?;
    let own = shared.region.state().region()?.incarnation.0.to_vec();
    loop {
        let request = pb::GreetRequest {
            incarnation: own.clone(),
            ..Default::default()
        };
        match timeout(shared.limits.heartbeat_timeout, client.greet(request))
            .await
            .ok()?
        {
            // The peer ships nothing to an incarnation that it has not pinned.
            Ok(response) if response.get_ref().caller_incarnation != own => return None,
            Ok(response) if !is_behind(&shared.region.state(), response.get_ref()) => return Some(()),
            Ok(_) => {}
            // Transport errors have a source. Without one, the node is up but busy or electing a leader.
            Err(status)
                if status.source().is_none()
                    && matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) => {}
            Err(_) => return None,
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn is_behind(state: &State, peer: &pb::GreetResponse) -> bool {
    let resolution = state.newest_resolution().map_or(0, |newest| newest.number);
    peer.pending_records.is_some_and(|records| records > 0)
        || (state.is_council_member() && peer.newest_resolution > resolution)
}
