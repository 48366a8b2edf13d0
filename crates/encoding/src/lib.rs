//! Encodes log entries, rows, row keys, replies, errors and the messages between regions.
//!
//! The encoding is canonical: equal values have equal bytes, because nodes compare their states by hashing
//! encoded rows. Only canonical bytes decode, so a field that this version does not know is rejected rather
//! than dropped. Decoding limits the size of its input and never panics.
//!
//! The messages are defined in `proto/kms/internal/v1/state.proto`, where field numbers are never reused.
//! This crate neither applies commands nor stores bytes.

#![forbid(unsafe_code)]
// Tests report failures by panicking.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod commands;
mod council;
mod error;
mod grant_records;
mod identity_records;
mod key_hierarchy;
mod key_stores;
mod kmip;
mod kms_error;
mod lost_revocations;
mod multi_region;
mod parcels;
mod proposals;
mod proxy_stores;
mod replies;
mod row_key;
mod rows;
mod settings;
mod vocabulary;
mod wire;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use kms_domain::messages::{AnyReceipt, AnyShipment};
use kms_domain::model::council::{BallotResponse, Motion, Resolution};
use kms_domain::model::parcels::AcceptParcel;
use kms_domain::{KmsError, Proposal, Reply, Row};
use prost::Message;

pub use commands::feature_level_of;
pub use error::DecodeError;
pub use kms_domain::feature_level::FEATURE_LEVEL;
pub use row_key::encode_row_key;
use wire::{Wire, canonical_message_from, check_canonical, message_from};

/// Maximum size of a log entry, in bytes. The largest command, a shipment with 64 materials and the settings
/// of a new replica, needs less than half of it.
pub const PROPOSAL_BYTES_MAX: usize = 1 << 20;

/// Maximum size of a row, in bytes. The largest, a key with 32 replicas that are all still being created, is
/// below 6 MiB.
pub const ROW_BYTES_MAX: usize = 8 << 20;

/// Maximum size of a reply, error, receipt or council message, in bytes. An error may quote the caller's
/// input.
pub const OUTCOME_BYTES_MAX: usize = 64 << 10;

/// Maximum size of a shipment, in bytes. HPKE adds 1.2 KiB to each of at most 64 materials.
pub const SHIPMENT_BYTES_MAX: usize = 1 << 20;

/// Encodes a log entry.
pub fn encode_proposal(proposal: &Proposal) -> Vec<u8> {
    proposal.to_message().encode_to_vec()
}

/// Decodes a log entry. Returns [`DecodeError::UnknownCommand`] for a command from a newer version, and the
/// node must then stop.
pub fn decode_proposal(bytes: &[u8]) -> Result<Proposal, DecodeError> {
    let message: kms_proto::internal::state::v1::Proposal = message_from(bytes, PROPOSAL_BYTES_MAX)?;
    if message.command.is_none() {
        return Err(DecodeError::UnknownCommand);
    }
    check_canonical(&message, bytes)?;
    Proposal::from_message(message, "log entry")
}

/// Encodes a row, including the fields that form its key.
pub fn encode_row(row: &Row) -> Vec<u8> {
    row.to_message().encode_to_vec()
}

/// Decodes a row.
pub fn decode_row(bytes: &[u8]) -> Result<Row, DecodeError> {
    Row::from_message(canonical_message_from(bytes, ROW_BYTES_MAX)?, "row")
}

/// Encodes a reply.
pub fn encode_reply(reply: &Reply) -> Vec<u8> {
    reply.to_message().encode_to_vec()
}

/// Decodes a reply.
pub fn decode_reply(bytes: &[u8]) -> Result<Reply, DecodeError> {
    Reply::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "reply")
}

/// Encodes an error.
pub fn encode_error(error: &KmsError) -> Vec<u8> {
    error.to_message().encode_to_vec()
}

/// Decodes an error.
pub fn decode_error(bytes: &[u8]) -> Result<KmsError, DecodeError> {
    KmsError::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "refusal")
}

/// Encodes a shipment for another region. Its secrets are already HPKE-encrypted to the receiver.
pub fn encode_sealed_shipment(shipment: &AnyShipment<Arc<[u8]>>) -> Vec<u8> {
    shipment.to_message().encode_to_vec()
}

/// Decodes a shipment from another region. Rejects secrets that are wrapped rather than HPKE-encrypted.
pub fn decode_sealed_shipment(bytes: &[u8]) -> Result<AnyShipment<Arc<[u8]>>, DecodeError> {
    AnyShipment::from_message(canonical_message_from(bytes, SHIPMENT_BYTES_MAX)?, "shipment")
}

/// Encodes the content of a parcel, apart from its shipments.
pub fn encode_parcel(parcel: &AcceptParcel) -> Vec<u8> {
    parcel.to_message().encode_to_vec()
}

/// Decodes the content of a parcel.
pub fn decode_parcel(bytes: &[u8]) -> Result<AcceptParcel, DecodeError> {
    AcceptParcel::from_message(canonical_message_from(bytes, SHIPMENT_BYTES_MAX)?, "parcel")
}

/// Encodes a receipt.
pub fn encode_receipt(receipt: &AnyReceipt) -> Vec<u8> {
    receipt.to_message().encode_to_vec()
}

/// Decodes a receipt.
pub fn decode_receipt(bytes: &[u8]) -> Result<AnyReceipt, DecodeError> {
    AnyReceipt::from_message(canonical_message_from(bytes, SHIPMENT_BYTES_MAX)?, "receipt")
}

/// Encodes a proposed resolution.
pub fn encode_motion(motion: &Motion) -> Vec<u8> {
    motion.to_message().encode_to_vec()
}

/// Decodes a proposed resolution.
pub fn decode_motion(bytes: &[u8]) -> Result<Motion, DecodeError> {
    Motion::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "motion")
}

/// Encodes a region's response to a proposer in the council.
pub fn encode_ballot_response(response: &BallotResponse) -> Vec<u8> {
    response.to_message().encode_to_vec()
}

/// Decodes a region's response to a proposer in the council.
pub fn decode_ballot_response(bytes: &[u8]) -> Result<BallotResponse, DecodeError> {
    BallotResponse::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "answer")
}

/// Encodes a resolution.
pub fn encode_resolution(resolution: &Resolution) -> Vec<u8> {
    resolution.to_message().encode_to_vec()
}

/// Decodes a resolution.
pub fn decode_resolution(bytes: &[u8]) -> Result<Resolution, DecodeError> {
    Resolution::from_message(canonical_message_from(bytes, OUTCOME_BYTES_MAX)?, "resolution")
}
