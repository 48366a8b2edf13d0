//! The Paxos acceptor of the council: promises and votes.

use crate::commands::Outcome;
use crate::council::validation::check_motion;
use crate::model::command::{PledgeBallot, VoteForMotion};
use crate::model::council::{BallotId, BallotResponse, BallotRow, VotedFor};
use crate::model::rows::Row;
use crate::rules::region::current_region;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// How far a ballot's round may exceed the last promised round. This prevents a faulty region from exhausting
/// the round numbers.
const ROUNDS_AHEAD_MAX: u64 = 1 << 20;

/// Promises to reject lower ballots, and returns this region's most recent vote.
pub(crate) fn promise(state: &State, command: &PledgeBallot) -> Outcome {
    let voted = match check_ballot(state, command.number, &command.ballot)? {
        Ok(voted) => voted,
        Err(answer) => return respond(answer, Changes::none()),
    };
    let mut changes = Changes::none();
    changes.put(Row::Ballot(Arc::new(BallotRow {
        number: command.number,
        promised: command.ballot.clone(),
        voted: voted.clone(),
    })));
    respond(BallotResponse::Promised(voted.map(Box::new)), changes)
}

/// Votes for a proposed resolution. A region votes for at most one proposal per ballot.
pub(crate) fn vote(state: &State, command: &VoteForMotion) -> Outcome {
    let voted = match check_ballot(state, command.number, &command.ballot)? {
        Ok(voted) => voted,
        Err(answer) => return respond(answer, Changes::none()),
    };
    if voted.is_some_and(|voted| voted.ballot == command.ballot && !voted.motion.is_same(&command.motion)) {
        return refuse("this region has already voted for a different proposal in this ballot");
    }
    if !command.motion.reforms_council() && state.may_reform_council() && !state.council().is_empty() {
        return refuse(
            "the region was restored and is not readmitted, so it can vote only to re-form the council",
        );
    }
    check_motion(state, &command.motion)?;
    let mut changes = Changes::none();
    changes.put(Row::Ballot(Arc::new(BallotRow {
        number: command.number,
        promised: command.ballot.clone(),
        voted: Some(VotedFor {
            ballot: command.ballot.clone(),
            motion: command.motion.clone(),
        }),
    })));
    respond(BallotResponse::Voted, changes)
}

fn respond(answer: BallotResponse, changes: Changes) -> Outcome {
    Ok((Reply::Council(answer), changes))
}

fn refuse<T>(text: &str) -> Result<T, KmsError> {
    Err(KmsError::Validation(text.to_owned()))
}

/// Checks whether this region may take part in a ballot. The inner result is its most recent vote if it may,
/// and otherwise the response for the proposer.
#[allow(clippy::type_complexity)]
fn check_ballot(
    state: &State,
    number: u64,
    ballot: &BallotId,
) -> Result<Result<Option<VotedFor>, BallotResponse>, KmsError> {
    let region = current_region(state)?;
    // A fenced region may have forgotten its promises, so it cannot vote until it is readmitted. The first
    // resolution is an exception: it needs every region's vote, and there is no earlier decision to forget.
    let is_first = number == 1 && state.council().is_empty() && region.rollback_reporters.is_empty();
    // The promise phase does not show whether the proposal re-forms the council, so `vote` checks that.
    let may_reform = state.may_reform_council();
    if !state.may_contact_peers() && !is_first && !may_reform {
        return refuse("the region is fenced: it was restored or rolled back, and cannot vote");
    }

    let newest = state.newest_resolution().map_or(0, |newest| newest.number);
    if number != newest + 1 {
        return Ok(Err(BallotResponse::Newest(newest)));
    }

    state.check_not_witness(&ballot.region)?;
    let council = state.council();
    let is_forming = council.is_empty() || may_reform;
    let may_propose = if is_forming {
        ballot.region == region.name || state.peer(&ballot.region).is_some()
    } else {
        council.iter().any(|member| member.region == ballot.region)
    };
    if !may_propose || !(is_forming || state.is_council_member()) {
        return refuse("only council members can propose resolutions and vote");
    }

    let row = state.ballot(number);
    let promised_round = row.map_or(0, |row| row.promised.round);
    if ballot.round > promised_round.saturating_add(ROUNDS_AHEAD_MAX) {
        return refuse("the ballot's round is too far ahead");
    }
    if let Some(row) = row.filter(|row| row.promised > *ballot) {
        return Ok(Err(BallotResponse::Outbid(row.promised.clone())));
    }
    Ok(Ok(row.and_then(|row| row.voted.clone())))
}
