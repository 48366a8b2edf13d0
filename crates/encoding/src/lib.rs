//! The encoding of what is kept and forwarded: log entries, rows, row keys, replies and refusals.
//!
//! Equal values have equal bytes, since the bytes of rows are hashed to compare nodes; and only those bytes decode,
//! so that a field this version does not know is refused rather than dropped. Decoding is total and its input is
//! bounded. The messages are those of `proto/kms/internal/v1/state.proto`, whose field numbers only grow. Nothing
//! here knows what a command does or where bytes are kept.

#![forbid(unsafe_code)]
// In tests a panic is how an expectation fails.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod commands;
mod council;
mod error;
mod identity_records;
mod kms_error;
mod multi_region;
mod proposals;
mod replies;
mod row_key;
mod rows;
mod vocabulary;
mod wire;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use kms_domain::messages::{AnyReceipt, AnyShipment};
use kms_domain::model::council::{CouncilAnswer, Motion, Resolution};
use kms_domain::{KmsError, Proposal, Reply, Row};
use prost::Message;

pub use commands::feature_level_of;
pub use error::DecodeError;
pub use kms_domain::feature_level::FEATURE_LEVEL;
pub use row_key::encode_row_key;
use wire::{Wire, canonical_message_from, check_canonical, message_from};

/// Longest log entry, in bytes. The longest command, a shipment with 64 materials and everything a replica is
/// created with, is below half of it.
pub const PROPOSAL_BYTES_MAX: usize = 1 << 20;

/// Longest row, in bytes. The longest, a key with 32 replicas that are all still to be created, is below 6 MiB.
pub const ROW_BYTES_MAX: usize = 8 << 20;

/// Longest reply or refusal, in bytes: a few ids and a sentence that may quote the caller.
pub const OUTCOME_BYTES_MAX: usize = 64 << 10;

/// Longest shipment between regions, in bytes. Sealing adds 1.2 KiB to each of at most 64 materials.
pub const SHIPMENT_BYTES_MAX: usize = 1 << 20;

/// The bytes of a log entry.
pub fn encode_proposal(proposal: &Proposal) -> Vec<u8> {
    proposal.to_message().encode_to_vec()
}

/// The log entry of [`encode_proposal`]. An entry with a command of a later version is
/// [`DecodeError::UnknownCommand`]: the node must stop.
pub fn decode_proposal(bytes: &[u8]) -> Result<Proposal, DecodeError> {
    let message: kms_proto::internal::state::v1::Proposal = message_from(bytes, PROPOSAL_BYTES_MAX)?;
    if message.command.is_none() {
        return Err(DecodeError::UnknownCommand);
    }
    check_canonical(&message, bytes)?;
    Proposal::from_message(message, "log entry")
}

/// The bytes of a row; they include its key.
pub fn encode_row(row: &Row) -> Vec<u8> {
    row.to_message().encode_to_vec()
}

/// The row of [`encode_row`].
pub fn decode_row(bytes: &[u8]) -> Result<Row, DecodeError> {
    Row::from_message(canonical_message_from(bytes, ROW_BYTES_MAX)?, "row")
}

/// The bytes of a reply.
pub fn encode_reply(reply: &Reply) -> Vec<u8> {
    reply.to_message().encode_to_vec()
}

/// The reply of [`encode_reply`].
pub fn decode_reply(bytes: &[u8]) -> Result<Reply, DecodeError> {
    Reply::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "reply")
}

/// The bytes of a refusal.
pub fn encode_error(error: &KmsError) -> Vec<u8> {
    error.to_message().encode_to_vec()
}

/// The refusal of [`encode_error`].
pub fn decode_error(bytes: &[u8]) -> Result<KmsError, DecodeError> {
    KmsError::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "refusal")
}

/// The bytes of a shipment as it travels between regions, each secret sealed to the addressee.
pub fn encode_sealed_shipment(shipment: &AnyShipment<Arc<[u8]>>) -> Vec<u8> {
    shipment.to_message().encode_to_vec()
}

/// The shipment of [`encode_sealed_shipment`]; one with wrapped material is refused.
pub fn decode_sealed_shipment(bytes: &[u8]) -> Result<AnyShipment<Arc<[u8]>>, DecodeError> {
    AnyShipment::from_message(canonical_message_from(bytes, SHIPMENT_BYTES_MAX)?, "shipment")
}

/// The bytes of a receipt.
pub fn encode_receipt(receipt: &AnyReceipt) -> Vec<u8> {
    receipt.to_message().encode_to_vec()
}

/// The receipt of [`encode_receipt`].
pub fn decode_receipt(bytes: &[u8]) -> Result<AnyReceipt, DecodeError> {
    AnyReceipt::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "receipt")
}

/// The bytes of a motion that regions ask each other to vote for.
pub fn encode_motion(motion: &Motion) -> Vec<u8> {
    motion.to_message().encode_to_vec()
}

/// The motion of [`encode_motion`].
pub fn decode_motion(bytes: &[u8]) -> Result<Motion, DecodeError> {
    Motion::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "motion")
}

/// The bytes of a region's answer to one that wants a resolution.
pub fn encode_council_answer(answer: &CouncilAnswer) -> Vec<u8> {
    answer.to_message().encode_to_vec()
}

/// The answer of [`encode_council_answer`].
pub fn decode_council_answer(bytes: &[u8]) -> Result<CouncilAnswer, DecodeError> {
    CouncilAnswer::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "answer")
}

/// The bytes of a resolution.
pub fn encode_resolution(resolution: &Resolution) -> Vec<u8> {
    resolution.to_message().encode_to_vec()
}

/// The resolution of [`encode_resolution`].
pub fn decode_resolution(bytes: &[u8]) -> Result<Resolution, DecodeError> {
    Resolution::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "resolution")
}
