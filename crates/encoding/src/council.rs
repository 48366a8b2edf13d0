//! The council's ballots and resolutions.

use kms_domain::model::command::{PledgeBallot, VoteForMotion};
use kms_domain::model::council::{
    BallotId, BallotResponse, BallotRow, CouncilMember, Failback, Motion, Resolution, Vote, VotedFor,
};
use kms_proto::internal::state::v1 as pb;
use pb::council_answer::{Answer, Pledged};

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    CouncilMember => CouncilMember { region, incarnation, signing_public };
    BallotId => BallotId { round, region };
    Motion => Motion { previous, members, reason, operator, time, consents, lost, order, second_operator, founders, failback };
    Failback => Failback { from, to, accounts };
    VotedFor => VotedFor { ballot, motion };
    BallotRow => BallotRow { number, voted } renamed { promised => pledged };
    Vote => Vote { region, signature };
    Resolution => ResolutionRow { number, digest, ballot, motion, votes };
    PledgeBallot => PledgeBallot { number, ballot };
    VoteForMotion => VoteForMotion { number, ballot, motion };
}

impl Wire for BallotResponse {
    type Message = pb::CouncilAnswer;
    message_in_message!();

    fn to_message(&self) -> pb::CouncilAnswer {
        let answer = match self {
            Self::Promised(voted) => Answer::Pledged(Pledged {
                voted: voted.to_field(),
            }),
            Self::Voted => Answer::Voted(pb::Nothing {}),
            Self::Outbid(ballot) => Answer::Outbid(ballot.to_message()),
            Self::Newest(number) => Answer::Newest(*number),
        };
        pb::CouncilAnswer { answer: Some(answer) }
    }

    fn from_message(message: pb::CouncilAnswer, name: &'static str) -> Result<Self, DecodeError> {
        Ok(match message.answer.ok_or(DecodeError::Missing(name))? {
            Answer::Pledged(pledged) => Self::Promised(Field::from_field(pledged.voted, name)?),
            Answer::Voted(_) => Self::Voted,
            Answer::Outbid(ballot) => Self::Outbid(Wire::from_message(ballot, name)?),
            Answer::Newest(number) => Self::Newest(number),
        })
    }
}
