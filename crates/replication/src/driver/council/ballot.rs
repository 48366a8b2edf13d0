//! Runs one ballot of the council's Paxos protocol, and collects the consents that its proposal needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use kms_crypto::region::{consent_fields, motion_digest, vote_fields};
use kms_domain::council::{Proposer, Step};
use kms_domain::model::command::{PledgeBallot, VoteForMotion};
use kms_domain::model::council::{BallotResponse, CouncilMember, Motion, Resolution, Vote};
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{decode_ballot_response, encode_motion};
use pb::council_request::{Accept, Prepare, Question};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{CouncilError, call, propose};
use crate::driver::Shared;
use crate::receiver::{consent, is_signed_by, sign_vote};

/// The outcome of one ballot.
pub(super) enum Attempt {
    Decided(Box<Resolution>),
    /// Another region has a higher ballot or has decided this number. Retry with at least this round.
    Preempted(u64),
}

/// Collects the signed consent of each region that `motion` admits to an existing council. This happens
/// before the vote, so that a proposal in progress never depends on a non-member.
pub(super) async fn consents(
    shared: &Shared,
    state: &State,
    motion: &Motion,
) -> Result<Vec<Vote>, CouncilError> {
    let before = state.council();
    let (Some(newest), Some(region)) = (state.newest_resolution(), state.region()) else {
        return Ok(Vec::new());
    };
    let number = newest.number + 1;
    let digest = motion_digest(&region.cluster, number, motion);

    let mut consents = Vec::new();
    for member in motion.admitted(before) {
        let question = Question::Admission(Accept {
            number,
            round: 0,
            motion: encode_motion(motion),
        });
        let refused = |problem: &str| {
            let text = format!(
                "{} did not consent to joining the council: {problem}",
                member.region
            );
            CouncilError::Refused(text)
        };

        let response = if member.region == region.name {
            let signed = consent(state, shared.key_ring.as_ref(), number, motion);
            signed.map_err(|status| refused(status.message()))?
        } else {
            let response = call(shared, state, member, question).await;
            response.map_err(|error| refused(&error.to_string()))?
        };
        if !response.refusal.is_empty() {
            return Err(refused(&response.refusal));
        }

        let signature = response.signature.try_into().ok();
        let fields = consent_fields(&region.cluster, &digest);
        let signature = signature.filter(|signature| is_signed_by(Some(member), &fields, signature));
        consents.push(Vote {
            region: member.region.clone(),
            signature: signature.ok_or_else(|| refused("its consent has an invalid signature"))?,
        });
    }
    Ok(consents)
}

/// Runs one Paxos ballot: collects promises, then votes.
pub(super) async fn run_ballot(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    wanted: Motion,
    round: u64,
    deadline: Instant,
) -> Result<Attempt, CouncilError> {
    let Some(region) = state.region() else {
        return Err(CouncilError::Refused("the region is not bootstrapped".into()));
    };

    let mut proposer = Proposer::begin(state, &region.name, wanted, round);
    let mut signatures: BTreeMap<RegionName, [u8; 64]> = BTreeMap::new();
    loop {
        let (missing, votes) = match proposer.step() {
            Step::RequestPromises(missing) => (missing, false),
            Step::RequestVotes(missing) => (missing, true),
            Step::Decided => {
                let decided = resolution(&region.cluster, &proposer, &signatures);
                return Ok(Attempt::Decided(Box::new(decided)));
            }
        };

        // Query this region first. Its log then prevents two of its leaders from proposing different values
        // in one ballot.
        let recipients = if missing.contains(&region.name) {
            vec![region.name.clone()]
        } else {
            missing
        };
        let mut calls = JoinSet::new();
        for region in recipients {
            let shared = Arc::clone(shared);
            let state = Arc::clone(state);
            let proposer = proposer.clone();
            calls.spawn(async move {
                let response =
                    request_promise_or_vote(&shared, &state, &region, &proposer, votes, deadline).await;
                (region, response)
            });
        }

        let mut problems = Vec::new();
        let mut preempted = None;
        let mut progressed = false;
        while let Some(Ok((from, response))) = calls.join_next().await {
            match response {
                Ok((BallotResponse::Outbid(ballot), _)) => {
                    preempted = preempted.max(Some(ballot.round.saturating_add(1)));
                }
                // A region that is ahead has resolutions to fetch. One that is behind cannot vote yet.
                Ok((BallotResponse::Newest(newest), _)) if newest >= proposer.number() => {
                    preempted = preempted.max(Some(round));
                }
                Ok((BallotResponse::Newest(newest), _)) => {
                    problems.push(format!("{from}: it is behind, at resolution {newest}"));
                }
                Ok((response, signature)) => {
                    let is_counted = proposer.record_response(&from, &response);
                    if is_counted {
                        progressed = true;
                        signatures.extend(signature.map(|signature| (from, signature)));
                    }
                }
                Err(problem) => problems.push(format!("{from}: {problem}")),
            }

            // Stop waiting once this phase has enough responses.
            let phase_is_complete = match proposer.clone().step() {
                Step::RequestPromises(_) => votes,
                Step::RequestVotes(_) => !votes,
                Step::Decided => true,
            };
            if phase_is_complete {
                break;
            }
        }

        if !progressed {
            return match preempted {
                Some(round) => Ok(Attempt::Preempted(round)),
                None => Err(CouncilError::TooFewVotes(format!(
                    "too few regions agree: {}",
                    problems.join("; ")
                ))),
            };
        }
    }
}

fn resolution(cluster: &str, proposer: &Proposer, signatures: &BTreeMap<RegionName, [u8; 64]>) -> Resolution {
    let votes = proposer.voters().filter_map(|region| {
        Some(Vote {
            region: region.clone(),
            signature: *signatures.get(region)?,
        })
    });
    Resolution {
        number: proposer.number(),
        digest: motion_digest(cluster, proposer.number(), proposer.motion()),
        ballot: proposer.ballot().clone(),
        motion: proposer.motion().clone(),
        votes: votes.collect(),
    }
}

/// Requests one region's promise or, if `votes` is set, its vote. Verifies a vote's signature.
async fn request_promise_or_vote(
    shared: &Shared,
    state: &Arc<State>,
    region: &RegionName,
    proposer: &Proposer,
    votes: bool,
    deadline: Instant,
) -> Result<(BallotResponse, Option<[u8; 64]>), String> {
    let mut electorate = proposer.motion().electorate(state.council()).iter();
    let member = electorate.find(|member| member.region == *region);
    let member = member.ok_or("it is not a council member")?;
    let own = state.region().filter(|own| own.name == *region);
    let (response, signature) = match own {
        Some(_) => request_from_own_region(shared, state, proposer, votes, deadline).await?,
        None => request_from_peer(shared, state, member, proposer, votes).await?,
    };
    if !matches!(response, BallotResponse::Voted) {
        return Ok((response, None));
    }
    let cluster = state.region().map_or("", |region| region.cluster.as_str());
    let digest = motion_digest(cluster, proposer.number(), proposer.motion());
    let fields = vote_fields(cluster, &digest, proposer.ballot());
    let signature = signature.try_into().ok();
    let signature = signature.filter(|signature| is_signed_by(Some(member), &fields, signature));
    match signature {
        Some(signature) => Ok((response, Some(signature))),
        None => Err("its vote is not signed with its registered key".into()),
    }
}

async fn request_from_own_region(
    shared: &Shared,
    state: &State,
    proposer: &Proposer,
    votes: bool,
    deadline: Instant,
) -> Result<(BallotResponse, Vec<u8>), String> {
    let number = proposer.number();
    let ballot = proposer.ballot().clone();
    let to_text = |error: CouncilError| error.to_string();
    if !votes {
        let command = Command::PledgeBallot(PledgeBallot { number, ballot });
        return Ok((
            propose(shared, command, deadline).await.map_err(to_text)?,
            Vec::new(),
        ));
    }

    let vote = VoteForMotion {
        number,
        ballot,
        motion: proposer.motion().clone(),
    };
    let command = Command::VoteForMotion(Box::new(vote.clone()));
    let response = propose(shared, command, deadline).await.map_err(to_text)?;
    let signature = sign_vote(state, shared.key_ring.as_ref(), &vote);
    let signature = signature.map_err(|status| status.message().to_owned())?;
    Ok((response, signature.to_vec()))
}

async fn request_from_peer(
    shared: &Shared,
    state: &State,
    member: &CouncilMember,
    proposer: &Proposer,
    votes: bool,
) -> Result<(BallotResponse, Vec<u8>), String> {
    let number = proposer.number();
    let round = proposer.ballot().round;
    let question = if votes {
        Question::Accept(Accept {
            number,
            round,
            motion: encode_motion(proposer.motion()),
        })
    } else {
        Question::Prepare(Prepare { number, round })
    };

    let response = call(shared, state, member, question)
        .await
        .map_err(|error| error.to_string())?;
    if !response.refusal.is_empty() {
        return Err(response.refusal);
    }
    let decoded = decode_ballot_response(&response.ballot_response).map_err(|error| error.to_string())?;
    Ok((decoded, response.signature))
}
