//! Entry points through which `kms-fuzz` reaches the decoders of Raft messages, log entries and snapshot
//! metadata.
//!
//! The decoders are private and return openraft's types, which must not leave this crate. Each function
//! therefore decodes its input and returns it re-encoded, or `None` if the input is rejected.

use bytes::Bytes;
use kms_proto::internal::raft::v1 as pb;
use prost::Message;

use crate::state_machine::{decode_membership, encode_meta};
use crate::wire;

/// Re-encodes an entry's payload, which has the same form on the wire and in the log.
pub fn rewrite_payload(bytes: &[u8]) -> Option<Vec<u8>> {
    let payload = wire::decode_payload(Bytes::copy_from_slice(bytes)).ok()?;
    Some(wire::encode_payload(&payload).into())
}

/// Re-encodes a stored vote.
pub fn rewrite_vote(bytes: &[u8]) -> Option<Vec<u8>> {
    let vote = wire::decode_vote(bytes).ok()?;
    Some(wire::encode_vote(&vote))
}

/// Re-encodes a stored log id.
pub fn rewrite_log_id(bytes: &[u8]) -> Option<Vec<u8>> {
    let id = wire::decode_log_id(bytes).ok()?;
    Some(wire::encode_log_id(&id).into())
}

/// Re-encodes a snapshot's metadata, which is the membership.
pub fn rewrite_snapshot_meta(bytes: &[u8]) -> Option<Vec<u8>> {
    let membership = decode_membership(bytes).ok()?;
    Some(encode_meta(&membership).into())
}

/// Re-encodes an AppendEntries request.
pub fn rewrite_append_entries(bytes: &[u8]) -> Option<Vec<u8>> {
    let request = pb::AppendEntriesRequest::decode(bytes).ok()?;
    let vote = wire::vote_from_pb(request.vote.as_ref()).ok()?;
    let entries = request.entries.into_iter().map(wire::entry_from_pb);
    let entries = entries.collect::<Result<Vec<_>, _>>().ok()?;
    let log_id = |id: &pb::LogId| wire::log_id_to_pb(&wire::log_id_from_pb(id));
    let written = pb::AppendEntriesRequest {
        header: request.header,
        vote: Some(wire::vote_to_pb(&vote)),
        previous: request.previous.as_ref().map(log_id),
        entries: entries.iter().map(wire::entry_to_pb).collect(),
        leader_committed: request.leader_committed.as_ref().map(log_id),
        target_store_id: request.target_store_id,
    };
    Some(written.encode_to_vec())
}
