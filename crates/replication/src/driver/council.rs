//! The proposer and learner roles of the council's Paxos protocol: proposes this region's resolutions, and
//! fetches those that other regions have decided.

mod ballot;

use std::sync::Arc;
use std::time::Duration;

use kms_domain::council::is_known_as;
use kms_domain::model::command::JoinCouncil;
use kms_domain::model::council::{BallotResponse, CouncilMember, Motion, Resolution};
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, Proposal, Reply, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{decode_resolution, encode_resolution};
use pb::council_request::Question;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::ballot::{Attempt, consents, run_ballot};
use super::connection::{call_any, call_with_timeout};
use super::parcels::collect_before_adopting;
use super::{Handle, Shared};
use crate::ReplicationError;
use crate::frame::Route;
use crate::receiver::{has_own_signature, verify};

/// Maximum resolutions fetched in one pass. A region without any holds them in memory until it finds its own
/// signature. At one resolution a day, this covers more than ten years.
const FIRST_RESOLUTIONS_MAX: usize = 4_096;

/// Delays before retrying a preempted ballot, used in rotation, so that competing proposers let each other
/// finish.
const RETRY_DELAYS_MS: [u64; 4] = [20, 70, 150, 300];

/// Why a resolution was not decided. A proposal that received votes may still be completed by the next
/// proposer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CouncilError {
    /// A region rejected the proposal, or it is invalid.
    #[error("{0}")]
    Refused(String),
    /// Too few regions voted before the deadline.
    #[error("{0}")]
    TooFewVotes(String),
}

impl Handle {
    /// Has the council decide the proposal that `build_motion` derives from the newest state.
    ///
    /// Repeats until `build_motion` returns `None`. As Paxos requires, an earlier proposal that may already
    /// have been chosen is completed first.
    ///
    /// # Errors
    /// See [`CouncilError`].
    pub async fn resolve(
        &self,
        build_motion: impl Fn(&State) -> Result<Option<Motion>, CouncilError>,
        deadline: Instant,
    ) -> Result<(), CouncilError> {
        let shared = &self.shared;
        let mut round = 0;
        let mut delays = RETRY_DELAYS_MS.iter().cycle();

        loop {
            let state = shared.region.read(deadline).await.map_err(too_few)?;
            let Some(mut wanted) = build_motion(&state)? else {
                return Ok(());
            };
            wanted.consents = consents(shared, &state, &wanted).await?;

            let voting = run_ballot(shared, &state, wanted, round, deadline);
            match tokio::time::timeout_at(deadline, voting)
                .await
                .map_err(too_few)??
            {
                Attempt::Decided(resolution) => {
                    // The council has decided. This writes its decision to the region's own Raft log.
                    adopt(shared, *resolution).await?;
                }
                Attempt::Preempted(_) if Instant::now() >= deadline => {
                    return Err(CouncilError::TooFewVotes(
                        "another region proposed a resolution at the same time, and neither was decided \
                         before the deadline: try again"
                            .into(),
                    ));
                }
                Attempt::Preempted(at_least) => {
                    round = at_least;
                    fetch_newer_resolutions(shared).await;
                    let delay_ms = delays.next().copied().unwrap_or_default();
                    tokio::time::sleep(Duration::from_millis(delay_ms)).await;
                }
            }
        }
    }

    /// Resolves a split brain by replacing this region's conflicting resolutions with those of `keep`, the
    /// side that an operator chose.
    ///
    /// # Errors
    /// See [`CouncilError`].
    pub async fn adopt_resolutions_of(
        &self,
        keep: &RegionName,
        deadline: Instant,
    ) -> Result<(), CouncilError> {
        let shared = &self.shared;
        let state = shared.region.read(deadline).await.map_err(too_few)?;
        let all = chain_of(shared, &state, keep)
            .await
            .map_err(CouncilError::Refused)?;
        let is_known = |resolution: &Resolution| {
            let held = state.resolution(resolution.number);
            held.is_some_and(|held| held.digest == resolution.digest)
        };
        let resolutions = all.into_iter().skip_while(is_known).collect();
        let command = Command::JoinCouncil(Box::new(JoinCouncil { resolutions }));
        propose(shared, command, deadline).await.map(drop)
    }

    /// Sends the newest resolution to the members that it does not exclude, so that they need not wait for a
    /// heartbeat to learn of it.
    pub async fn broadcast_newest_resolution(&self) {
        let state = self.shared.region.state();
        let Some(newest) = state.newest_resolution() else {
            return;
        };

        let mut calls = JoinSet::new();
        let is_up = |member: &&CouncilMember| !newest.motion.leaves_out(&member.region);
        for member in newest.motion.members.iter().filter(is_up) {
            let shared = Arc::clone(&self.shared);
            let member = member.clone();
            let state = Arc::clone(&state);
            let newest = Arc::clone(newest);
            calls.spawn(async move { send_resolution(&shared, &state, &member, &newest).await });
        }
        calls.join_all().await;
    }
}

async fn send_resolution(shared: &Shared, state: &State, member: &CouncilMember, resolution: &Resolution) {
    let question = Question::Decided(encode_resolution(resolution));
    if let Err(error) = call(shared, state, member, question).await {
        tracing::debug!(peer = %member.region, %error, "failed to send a resolution to a region");
    }
}

/// Fetches all of a region's resolutions and verifies their signatures.
pub(super) async fn chain_of(
    shared: &Shared,
    state: &State,
    from: &RegionName,
) -> Result<Vec<Resolution>, String> {
    let region = state.region().ok_or("the region is not bootstrapped")?;
    let peer = pinned_member(state, from)?;

    let mut chain: Vec<Resolution> = Vec::new();
    while chain.len() < FIRST_RESOLUTIONS_MAX {
        let question = Question::ResolutionsAfter(chain.len() as u64);
        let page = call(shared, state, &peer, question).await;
        let page = page.map_err(|error| error.to_string())?.resolutions;
        if page.is_empty() {
            break;
        }

        for bytes in page {
            let resolution = decode_resolution(&bytes).map_err(|error| error.to_string())?;
            let before = chain.last().map_or(&[][..], |before| &before.motion.members);
            verify(&region.cluster, before, &resolution)?;
            chain.push(resolution);
        }
    }
    Ok(chain)
}

pub(crate) fn pinned_member(state: &State, name: &RegionName) -> Result<CouncilMember, String> {
    let peer = state.peer(name).ok_or("the region is not paired with this one")?;
    Ok(CouncilMember {
        region: peer.name.clone(),
        incarnation: peer.incarnation,
        signing_public: peer.signing_public,
    })
}

fn too_few(error: impl std::fmt::Display) -> CouncilError {
    CouncilError::TooFewVotes(format!("the council vote did not complete: {error}"))
}

/// Sends a council request to a member, trying its endpoints in turn. Fails if the paired incarnation is not
/// the member's: a re-created region has lost its promises and must not vote.
pub(crate) async fn call(
    shared: &Shared,
    state: &State,
    member: &CouncilMember,
    question: Question,
) -> Result<pb::CouncilResponse, ReplicationError> {
    let not_paired = "the incarnation of the region that is a council member is not paired with this region";
    let (Some(peer), Some(own)) = (state.peer(&member.region), state.region()) else {
        return Err(ReplicationError::Dial(not_paired.to_owned()));
    };
    if !is_known_as(state, member) {
        return Err(ReplicationError::Dial(not_paired.to_owned()));
    }

    let route = Route::between(own, peer);
    let request = &route.address(pb::CouncilRequest {
        question: Some(question),
        ..Default::default()
    });
    call_any(shared, peer, |mut client| async move {
        call_with_timeout(shared.limits.heartbeat_timeout, client.council(request.clone())).await
    })
    .await
}

/// Proposes a command in this region and returns the council's reply. Any other successful reply is returned
/// as `Voted`.
pub(crate) async fn propose(
    shared: &Shared,
    command: Command,
    deadline: Instant,
) -> Result<BallotResponse, CouncilError> {
    let proposal = Proposal::internal((shared.clock)(), command);
    let applied = shared.region.propose(proposal, deadline).await.map_err(too_few)?;
    match applied.reply {
        Ok(Reply::Council(response)) => Ok(response),
        Ok(_) => Ok(BallotResponse::Voted),
        Err(refusal) => Err(CouncilError::Refused(refusal.to_string())),
    }
}

/// Writes a decided resolution to this region's log.
async fn adopt(shared: &Arc<Shared>, resolution: Resolution) -> Result<(), CouncilError> {
    Box::pin(collect_before_adopting(shared, &resolution)).await;

    let deadline = Instant::now() + shared.limits.region_timeout;
    let command = Command::AdoptResolution(Box::new(resolution));
    propose(shared, command, deadline).await.map(drop)
}

/// While this node leads, fetches the newer resolutions that peers report in heartbeats.
pub(super) async fn follow(shared: Arc<Shared>, cancel: CancellationToken) {
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = tokio::time::sleep(shared.limits.poll_interval) => {}
        }
        if shared.region.leads() {
            fetch_newer_resolutions(&shared).await;
        }
    }
}

/// Fetches resolutions from the peers that report newer ones, until one fetch makes progress.
async fn fetch_newer_resolutions(shared: &Arc<Shared>) {
    let state = shared.region.state();
    let held = state.newest_resolution_number();
    for peer in state.peers() {
        let heartbeat = shared.heartbeats.of(&peer.name);
        // Skip peers whose last heartbeat failed. Their report may be stale, and another peer has the
        // resolution too.
        let response = heartbeat.filter(|heartbeat| heartbeat.problem.is_none());
        let response = response.and_then(|heartbeat| heartbeat.response);
        if response.is_none_or(|response| response.newest_resolution <= held) {
            continue;
        }
        match fetch(shared, &state, &peer.name).await {
            Ok(()) if shared.region.state().newest_resolution_number() > held => return,
            Ok(()) => {}
            Err(problem) => {
                tracing::debug!(peer = %peer.name, %problem, "failed to fetch council resolutions");
            }
        }
    }
}

/// Fetches, verifies and adopts one page of resolutions.
async fn fetch(shared: &Arc<Shared>, state: &State, from: &RegionName) -> Result<(), String> {
    let chain = fetch_trusted(shared, state, from).await?;
    for resolution in chain {
        adopt(shared, resolution)
            .await
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Fetches and verifies the next page of resolutions. A region without any keeps fetching until it finds one
/// with its own signature, and gets an empty list otherwise.
async fn fetch_trusted(shared: &Shared, state: &State, from: &RegionName) -> Result<Vec<Resolution>, String> {
    let region = state.region().ok_or("the region is not bootstrapped")?;
    let peer = pinned_member(state, from)?;

    let mut before = state.council().to_vec();
    let mut previous = state.newest_resolution().map_or([0; 32], |newest| newest.digest);
    let mut concerned = state.newest_resolution_number() > 0;
    let mut chain = Vec::new();
    while chain.len() < FIRST_RESOLUTIONS_MAX {
        let after = state.newest_resolution_number() + chain.len() as u64;
        let response = call(shared, state, &peer, Question::ResolutionsAfter(after)).await;
        let page = response.map_err(|error| error.to_string())?.resolutions;
        if page.is_empty() {
            break;
        }

        for bytes in page {
            let resolution = decode_resolution(&bytes).map_err(|error| error.to_string())?;
            if resolution.motion.previous != previous {
                return Err(format!(
                    "resolution {} does not extend this region's chain of resolutions",
                    resolution.number
                ));
            }
            verify(&region.cluster, &before, &resolution)?;
            if let Some(reason) = state.reason_to_reject(&resolution) {
                return Err(reason);
            }

            // A resolution that re-forms the council defines its own voters, so its signatures prove nothing
            // to others. Trust it only if this region signed it or a later resolution.
            concerned = (concerned && !resolution.motion.reforms_council())
                || has_own_signature(region, &before, &resolution);
            before.clone_from(&resolution.motion.members);
            previous = resolution.digest;
            chain.push(resolution);
        }
        if concerned {
            break;
        }
    }

    if !concerned {
        return Ok(Vec::new());
    }
    Ok(chain)
}
