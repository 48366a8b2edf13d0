//! After a node starts, waits briefly until its region has received what reachable peers hold for it. A
//! region that was down would otherwise accept access keys that were deleted meanwhile. A node does so again
//! with its stand-in partners before it takes callers back from them, for example after a partition.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::rows::PeerRegion;
use kms_proto::floor::is_below_floor;
use kms_proto::internal::replication::v1 as pb;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::connection::client;
use super::heartbeat::problem_with;
use super::{Handle, Shared, disables, partners};
use crate::recovery::dismissal;

/// Time limit for waiting for peers, from the moment this region has a quorum.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

/// Time limit for catching up with a partner that responds. It can be longer, because that partner serves the callers.
const RENEWED_CATCH_UP_MAX: Duration = Duration::from_secs(20);

/// How long a renewed catch-up is valid. A load balancer needs several successful probes in that time.
const RENEWED_CATCH_UP_VALIDITY: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The progress of the renewed catch-up.
#[derive(Clone, Copy, Default)]
pub(super) enum Progress {
    #[default]
    NotStarted,
    Running,
    Finished(Instant),
}

impl Handle {
    /// Waits for a quorum of this region, and then up to 5 seconds for its peers. Call it once, at startup.
    pub async fn catch_up(&self) {
        wait_for_peers(&self.shared, |_| true, CATCH_UP_MAX).await;
        self.shared.caught_up.cancel();
    }

    /// Waits for a catch-up with the stand-in partners, unless one has just finished. The catch-up continues if the
    /// future is dropped.
    pub async fn renew_catch_up(&self) {
        let progress = &self.shared.renewed_catch_up;
        let starts = progress.send_if_modified(|progress| match *progress {
            Progress::Running => false,
            Progress::Finished(at) if at.elapsed() < RENEWED_CATCH_UP_VALIDITY => false,
            Progress::NotStarted | Progress::Finished(_) => {
                *progress = Progress::Running;
                true
            }
        });
        if starts {
            let shared = Arc::clone(&self.shared);
            tokio::spawn(self.cancel.clone().run_until_cancelled_owned(async move {
                wait_for_peers(
                    &shared,
                    |peer| shared.partners.contains(&peer.name),
                    RENEWED_CATCH_UP_MAX,
                )
                .await;
                shared
                    .renewed_catch_up
                    .send_replace(Progress::Finished(Instant::now()));
            }));
        }
        drop(
            progress
                .subscribe()
                .wait_for(|progress| matches!(progress, Progress::Finished(_)))
                .await,
        );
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

/// Waits for a quorum of this region, and then up to `wait_max` for the selected peers.
async fn wait_for_peers(shared: &Arc<Shared>, selects: impl Fn(&PeerRegion) -> bool, wait_max: Duration) {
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
    for peer in state.sites().filter(|peer| selects(peer)).cloned() {
        let shared = Arc::clone(shared);
        waits.spawn(async move {
            let outcome = timeout(wait_max, wait_for_peer(&shared, &peer)).await;
            if outcome.is_err() {
                tracing::warn!(peer = %peer.name, "serving before all changes of this peer have arrived");
            }
            shared
                .partners
                .update(&peer.name, |partner| partner.is_unchecked = outcome != Ok(true));
        });
    }
    waits.join_all().await;
}

/// Returns `true` when one node of the peer reports nothing left to send, or `false` when none of them is reachable.
async fn wait_for_peer(shared: &Arc<Shared>, peer: &Arc<PeerRegion>) -> bool {
    let mut polls = JoinSet::new();
    for endpoint in shared.endpoints_of(peer) {
        let shared = Arc::clone(shared);
        let peer = Arc::clone(peer);
        polls.spawn(async move { poll_endpoint(&shared, &peer, &endpoint).await });
    }
    while let Some(polled) = polls.join_next().await {
        if matches!(polled, Ok(Some(()))) {
            return true;
        }
    }
    false
}

/// Polls one node until its region has nothing left to send. `None` if the node is unreachable, rejects the
/// call or has no quorum.
async fn poll_endpoint(shared: &Shared, peer: &PeerRegion, endpoint: &str) -> Option<()> {
    let mut client = client(peer, endpoint, shared.dial.as_ref()).ok()?;
    let own = Arc::clone(shared.region.state().region()?);
    let is_partner = shared.partners.contains(&peer.name);
    let mut cursor = disables::Cursor::default();

    let mut responded_at = Instant::now();
    while !is_partner || responded_at.elapsed() < CATCH_UP_MAX {
        // This region's reports make the partner queue records, so they must be finished before it counts those.
        let before = shared.region.state();
        let request = pb::GreetRequest {
            incarnation: own.incarnation.0.to_vec(),
            ..cursor.request(&before, &peer.name)
        };
        let reply = timeout(shared.limits.heartbeat_timeout, client.greet(request))
            .await
            .ok()?;
        if let Ok(response) = &reply {
            dismissal::follow(shared, &peer.name, response.get_ref()).await;
        }

        match reply {
            // Regions ship nothing to an incarnation that they have not pinned.
            Ok(response) if problem_with(response.get_ref(), &own, peer).is_some() => return None,
            // This region refuses the shipments of a peer that is too old.
            Ok(response) if is_below_floor(response.get_ref().feature_level) => return None,
            Ok(response) => {
                responded_at = Instant::now();
                let response = response.get_ref();
                let is_current = partners::follow(shared, peer, response, true).await;
                if is_current {
                    cursor.advance(response);
                    if !disables::is_last_page(response) {
                        continue;
                    }

                    let awaits_partner = is_partner && before.awaits_successor(&peer.name);
                    if !is_behind(&before, response) && !awaits_partner {
                        return Some(());
                    }
                }
            }
            // Transport errors have a source. Without one, the node is up but busy or electing a leader.
            Err(status)
                if status.source().is_none()
                    && matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) => {}
            Err(_) => return None,
        }

        sleep(POLL_INTERVAL).await;
    }
    None
}

pub(super) fn is_behind(state: &State, peer: &pb::GreetResponse) -> bool {
    let resolution = state.newest_resolution().map_or(0, |newest| newest.number);
    peer.pending_records() > 0 || (state.is_council_member() && peer.newest_resolution > resolution)
}
