//! Encodes proposals, and the outcome that a leader returns for a forwarded proposal, with `kms-encoding`.

use bytes::Bytes;
use kms_domain::{KmsError, Proposal, Reply};
use kms_encoding::DecodeError;
use kms_proto::internal::raft::v1::applied_proposal;

pub(crate) fn encode_proposal(proposal: &Proposal) -> Bytes {
    kms_encoding::encode_proposal(proposal).into()
}

pub(crate) fn encode_outcome(outcome: &Result<Reply, KmsError>) -> applied_proposal::Result {
    match outcome {
        Ok(reply) => applied_proposal::Result::Reply(kms_encoding::encode_reply(reply).into()),
        Err(refusal) => applied_proposal::Result::Refusal(kms_encoding::encode_error(refusal).into()),
    }
}

pub(crate) fn decode_outcome(
    outcome: &applied_proposal::Result,
) -> Result<Result<Reply, KmsError>, DecodeError> {
    match outcome {
        applied_proposal::Result::Reply(bytes) => kms_encoding::decode_reply(bytes).map(Ok),
        applied_proposal::Result::Refusal(bytes) => kms_encoding::decode_error(bytes).map(Err),
    }
}
