//! After a node starts, waits until its region has received what the other regions hold for it. A region that was down
//! would otherwise accept access keys that were deleted meanwhile. A node does so again before it takes callers back
//! from its stand-in partners, for example after a partition.
//!
//! A site that does not respond has left its revocations with a majority of the council. Any other majority includes
//! one of those members, so a starting node asks them too. A stand-in partner that was wholly down even waits until it has
//! reached one, because it serves the silent site's callers.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::RegionName;
use kms_proto::floor::is_below_floor;
use kms_proto::internal::replication::v1 as pb;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::connection::client;
use super::heartbeat::problem_with;
use super::{Handle, Shared, disables, partners};
use crate::recovery::dismissal;

/// Time limit for waiting for all of a peer's records. Only the changes in its queue are awaited for longer.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

/// The same limit before a site takes its callers back. It can be longer, because the partner serves them.
const RENEWED_CATCH_UP_MAX: Duration = Duration::from_secs(20);

/// How long a partner that was wholly down tries to reach a majority, and how long the changes for it may stand still.
const MAJORITY_WAIT_MAX: Duration = Duration::from_secs(30);

/// How long a renewed catch-up is valid. A load balancer needs several successful probes in that time.
const RENEWED_CATCH_UP_VALIDITY: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The pause before the peers are asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The progress of the renewed catch-up.
#[derive(Clone, Copy, Default)]
pub(super) enum Progress {
    #[default]
    NotStarted,
    Running,
    Finished(Instant),
}

/// The result of asking one peer, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    /// None of its nodes responds with a quorum.
    Silent,
    /// It responds, but waiting does not help. For example, it is too old, or is paired with another incarnation.
    Incomplete,
    /// This region has every revocation that the peer has for it.
    Complete,
}

impl Handle {
    /// Waits for a quorum of this region, and then for its peers. Call it once, at startup.
    pub async fn catch_up(&self) {
        let shared = &self.shared;
        quorum_state(shared).await;

        let deadline = Instant::now() + MAJORITY_WAIT_MAX;
        let ask_majority = async {
            while !ask_peers(shared, |_| true, CATCH_UP_MAX).await
                && !shared.region.has_started_member().await
            {
                if Instant::now() >= deadline {
                    tracing::warn!(
                        "serving although no majority of the regions could be asked for revocations"
                    );
                    break;
                }
                sleep(RETRY_INTERVAL).await;
            }
        };

        // A node that restarts in a running site has missed nothing that the site knows, so it awaits no long queue.
        let find_running_site = async {
            sleep(CATCH_UP_MAX + RETRY_INTERVAL).await;
            while !shared.region.has_started_member().await {
                sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::select! {
            () = Box::pin(ask_majority) => {}
            () = find_running_site => {
                for partner in shared.partners.names() {
                    shared.partners.update(partner, |row| row.is_unchecked = true);
                }
            }
        }

        shared.region.record_start();
        shared.caught_up.cancel();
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
                ask_peers(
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

/// Asks the peers again for as long as this node serves without a partner's revocations. Never returns.
pub(super) async fn make_up(shared: Arc<Shared>) {
    shared.caught_up.cancelled().await;
    loop {
        sleep(RETRY_INTERVAL).await;

        // A partner that responds makes up for it in its heartbeats.
        let state = shared.region.state();
        let is_missing = |peer: &Arc<PeerRegion>| {
            shared.partners.update(&peer.name, |partner| partner.is_unchecked) == Some(true)
                && !shared.responds(&peer.name)
        };
        let responding = state.other_members().filter(|peer| shared.responds(&peer.name));
        if state.sites().any(is_missing) && state.is_majority_with(responding.count()) {
            ask_peers(&shared, |peer| shared.partners.contains(&peer.name), CATCH_UP_MAX).await;
        }
    }
}

async fn quorum_state(shared: &Shared) -> Arc<State> {
    loop {
        match shared
            .region
            .read(Instant::now() + shared.limits.region_timeout)
            .await
        {
            Ok(state) => return state,
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Catches up with the selected sites and, unless all of those answer, with the other members. Records which partners'
/// revocations may be missing. Returns `false` if a partner is silent, and so are too many members.
async fn ask_peers(shared: &Arc<Shared>, selects: impl Fn(&PeerRegion) -> bool, wait_max: Duration) -> bool {
    let state = quorum_state(shared).await;
    let partners: Vec<&RegionName> = state
        .sites()
        .map(|peer| &peer.name)
        .filter(|name| shared.partners.contains(name))
        .collect();
    let is_selected = |peer: &PeerRegion| state.shares_with(peer) && selects(peer);
    let selected = || state.peers().filter(|peer| is_selected(peer));
    let is_member = |name: &RegionName| state.other_members().any(|peer| peer.name == *name);

    let mut waits = JoinSet::new();
    for peer in state.peers() {
        if is_selected(peer) || (selected().next().is_some() && is_member(&peer.name)) {
            let (shared, peer) = (Arc::clone(shared), Arc::clone(peer));
            waits.spawn(async move { (peer.name.clone(), ask_peer(&shared, &peer, wait_max).await) });
        }
    }

    let mut answers: Vec<(RegionName, Answer)> = Vec::new();
    let answer_of = |answers: &[(RegionName, Answer)], name: &RegionName| {
        answers
            .iter()
            .find(|(peer, _)| peer == name)
            .map(|(_, answer)| *answer)
    };
    let has_majority = |answers: &[(RegionName, Answer)], least: Answer| {
        let members = answers
            .iter()
            .filter(|(name, answer)| *answer >= least && is_member(name));
        state.is_majority_with(members.count())
    };

    while let Some(answer) = waits.join_next().await {
        answers.extend(answer.ok());
        let worst = selected().map(|peer| answer_of(&answers, &peer.name)).min();
        let is_done = match worst {
            Some(None) => false,
            Some(Some(Answer::Silent)) => has_majority(&answers, Answer::Complete),
            Some(Some(Answer::Incomplete | Answer::Complete)) | None => true,
        };
        if is_done {
            break;
        }
    }

    let mut is_settled = true;
    for name in partners {
        let answer = answer_of(&answers, name).unwrap_or(Answer::Silent);
        let is_checked = answer == Answer::Complete
            || (answer == Answer::Silent && has_majority(&answers, Answer::Complete));
        shared
            .partners
            .update(name, |partner| partner.is_unchecked = !is_checked);
        is_settled &= answer > Answer::Silent || has_majority(&answers, Answer::Incomplete);
    }

    // A fenced site serves only revocations, which must not wait.
    is_settled || state.check_fence().is_err()
}

/// Returns the answer of the first of a peer's nodes that gives one.
async fn ask_peer(shared: &Arc<Shared>, peer: &Arc<PeerRegion>, wait_max: Duration) -> Answer {
    let mut polls = JoinSet::new();
    for endpoint in shared.endpoints_of(peer) {
        let shared = Arc::clone(shared);
        let peer = Arc::clone(peer);
        polls.spawn(async move { poll_endpoint(&shared, &peer, &endpoint, wait_max).await });
    }

    let mut best = Answer::Silent;
    while best != Answer::Complete
        && let Some(polled) = polls.join_next().await
    {
        best = best.max(polled.ok().flatten().unwrap_or(Answer::Silent));
    }
    best
}

/// Follows the changes that a peer had queued or was holding for this region when it first responded.
struct Backlog {
    newest: Option<u64>,
    /// The number of held parcels and the oldest queued change, in the last response.
    remaining: (u64, Option<u64>),
    /// The count of applied shipments at that time.
    applied: u64,
    changed_at: Instant,
}

impl Backlog {
    /// Returns whether any of them remain.
    fn update(
        &mut self,
        shared: &Shared,
        state: &State,
        peer: &PeerRegion,
        response: &pb::GreetResponse,
    ) -> bool {
        let newest = *self.newest.get_or_insert(response.newest_queued);

        // The changes may have come through another member.
        let lacks_changes = state
            .exchange(&peer.name)
            .is_some_and(|row| row.received < newest);
        let oldest = response
            .oldest_queued
            .filter(|oldest| *oldest <= newest && lacks_changes && !state.is_lost(&peer.name));

        let remaining = (response.held_parcels, oldest);
        let applied = shared.applied_shipments.load(Ordering::Relaxed);
        if (self.remaining, self.applied) != (remaining, applied) {
            (self.remaining, self.applied) = (remaining, applied);
            self.changed_at = Instant::now();
        }
        state.exchanges_parcels() && remaining != (0, None)
    }
}

/// Polls one node until its region has nothing left to send. `None` if the node is unreachable, rejects the
/// call or has no quorum, or once an operator has unpaired its region.
async fn poll_endpoint(
    shared: &Shared,
    peer: &PeerRegion,
    endpoint: &str,
    wait_max: Duration,
) -> Option<Answer> {
    let mut client = client(peer, endpoint, shared.dial.as_ref()).ok()?;
    let own = Arc::clone(shared.region.state().region()?);
    let is_partner = shared.partners.contains(&peer.name);
    let has_partners = shared.partners.names().next().is_some();
    let mut cursor = disables::Cursor::default();

    let began = Instant::now();
    let mut responded_at = began;
    let mut backlog = Backlog {
        newest: None,
        remaining: (0, None),
        applied: 0,
        changed_at: began,
    };

    while responded_at.elapsed() < CATCH_UP_MAX {
        // This region's reports make the partner queue records, so they must be finished before it counts those.
        let before = shared.region.state();
        before
            .peer(&peer.name)
            .filter(|pinned| pinned.incarnation == peer.incarnation)?;
        let request = pb::GreetRequest {
            incarnation: own.incarnation.0.to_vec(),
            ..cursor.request(&before, &peer.name)
        };
        let reply = timeout(shared.limits.heartbeat_timeout, client.greet(request))
            .await
            .ok()?;

        let response = match reply {
            Ok(response) => response.into_inner(),
            // A program that reports no level runs, and is too old like those below.
            Err(status) if status.code() == Code::Unimplemented => return Some(Answer::Incomplete),
            // Transport errors have a source. Without one, the node is up but busy or electing a leader.
            Err(status)
                if status.source().is_none()
                    && matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) =>
            {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            Err(_) => return None,
        };
        responded_at = Instant::now();

        // Regions ship nothing to an incarnation that they have not pinned, and refuse a peer that is too old.
        dismissal::follow(shared, &peer.name, &response).await;
        if problem_with(&response, &own, peer).is_some() || is_below_floor(response.feature_level) {
            return Some(Answer::Incomplete);
        }

        let is_current = partners::follow(shared, peer, &response, true).await;
        if is_current {
            cursor.advance(&response);
            if !disables::is_last_page(&response) {
                continue;
            }
        }

        // Parcels may need a resolution that this region lacks, and after a split brain it may never adopt that.
        let knows_resolutions = response.newest_resolution <= before.newest_resolution_number();
        let has_backlog = backlog.update(shared, &before, peer, &response);
        if has_backlog && knows_resolutions {
            let standstill_max = if has_partners {
                MAJORITY_WAIT_MAX
            } else {
                CATCH_UP_MAX
            };
            if backlog.changed_at.elapsed() >= standstill_max {
                return Some(Answer::Incomplete);
            }
        } else {
            let awaits_partner = is_partner && before.awaits_successor(&peer.name);
            if is_current && !has_backlog && !is_behind(&before, &response) && !awaits_partner {
                return Some(Answer::Complete);
            }

            if began.elapsed() >= wait_max {
                tracing::warn!(peer = %peer.name, "serving before all changes of this peer have arrived");
                let has_parcels = before.exchanges_parcels() && before.exchange(&peer.name).is_some();
                let has_revocations = is_current && knows_resolutions && (has_parcels || !is_partner);
                return Some(if has_revocations {
                    Answer::Complete
                } else {
                    Answer::Incomplete
                });
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    None
}

pub(super) fn is_behind(state: &State, peer: &pb::GreetResponse) -> bool {
    peer.pending_records() > 0
        || (state.is_council_member() && peer.newest_resolution > state.newest_resolution_number())
}
