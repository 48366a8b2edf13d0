//! Converts between openraft's types and the messages of `raft.proto`. Entries, memberships and votes have
//! the same encoding on the wire and on disk.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kms_proto::internal::raft::v1 as pb;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::vote::RaftLeaderId;
use pb::append_entries_response::Outcome as AppendOutcome;
use prost::Message;

use crate::StoreId;
use crate::type_config::{
    Entry, LeaderId, LogId, Member, Membership, Payload, ProposalBytes, Removed, StoredMembership,
    TypeConfig, Vote, log_id, removed_from, term_of,
};

/// Input that this version cannot decode. The text names what was being decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed {0}")]
pub(crate) struct Malformed(pub(crate) &'static str);

impl From<Malformed> for std::io::Error {
    fn from(error: Malformed) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

pub(crate) fn log_id_to_pb(id: &LogId) -> pb::LogId {
    pb::LogId {
        term: term_of(id),
        index: id.index,
    }
}

pub(crate) fn log_id_from_pb(id: &pb::LogId) -> LogId {
    log_id(id.term, id.index)
}

pub(crate) fn encode_log_id(id: &LogId) -> Bytes {
    Bytes::from(log_id_to_pb(id).encode_to_vec())
}

pub(crate) fn decode_log_id(bytes: &[u8]) -> Result<LogId, Malformed> {
    let id = pb::LogId::decode(bytes).map_err(|_| Malformed("log id"))?;
    Ok(log_id_from_pb(&id))
}

pub(crate) fn vote_to_pb(vote: &Vote) -> pb::RaftVote {
    pb::RaftVote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub(crate) fn vote_from_pb(vote: Option<&pb::RaftVote>) -> Result<Vote, Malformed> {
    let vote = vote.ok_or(Malformed("call without a vote"))?;
    Ok(Vote {
        leader_id: LeaderId::new(vote.term, vote.node_id),
        committed: vote.committed,
    })
}

pub(crate) fn encode_vote(vote: &Vote) -> Vec<u8> {
    vote_to_pb(vote).encode_to_vec()
}

pub(crate) fn decode_vote(bytes: &[u8]) -> Result<Vote, Malformed> {
    let vote = pb::RaftVote::decode(bytes).map_err(|_| Malformed("vote"))?;
    vote_from_pb(Some(&vote))
}

/// Returns the position that a follower reaches by accepting the whole request.
pub(crate) fn end_of(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    request
        .entries
        .last()
        .map(|entry| entry.log_id)
        .or(request.prev_log_id)
}

/// Encodes the result of a request that ends at `end`.
pub(crate) fn append_result_to_pb(result: AppendResult<TypeConfig>, end: Option<LogId>) -> AppendOutcome {
    match result {
        Ok(accepted) if accepted == end => AppendOutcome::Success(true),
        Ok(Some(accepted)) => AppendOutcome::PartialSuccess(log_id_to_pb(&accepted)),
        Ok(None) => AppendOutcome::PartialSuccessNone(true),
        Err(AppendError::Conflict { .. }) => AppendOutcome::Conflict(true),
        Err(AppendError::HigherVote(vote)) => AppendOutcome::HigherVote(vote_to_pb(&vote)),
    }
}

pub(crate) fn append_result_from_pb(
    request: &AppendEntriesRequest<TypeConfig>,
    outcome: Option<AppendOutcome>,
) -> Result<AppendResult<TypeConfig>, Malformed> {
    const MALFORMED: Malformed = Malformed("AppendEntries response");
    let accepted = match outcome.ok_or(MALFORMED)? {
        AppendOutcome::Success(_) => end_of(request),
        AppendOutcome::PartialSuccess(id) => Some(log_id_from_pb(&id)),
        AppendOutcome::PartialSuccessNone(_) => None,
        AppendOutcome::Conflict(_) => {
            let log_id = request.prev_log_id.ok_or(MALFORMED)?;
            return Ok(Err(AppendError::Conflict { log_id, hint: None }));
        }
        AppendOutcome::HigherVote(vote) => {
            return Ok(Err(AppendError::HigherVote(vote_from_pb(Some(&vote))?)));
        }
    };
    let sent = request.prev_log_id..=end_of(request);
    sent.contains(&accepted).then_some(Ok(accepted)).ok_or(MALFORMED)
}

pub(crate) fn store_id_from_pb(bytes: &[u8]) -> Result<StoreId, Malformed> {
    Ok(StoreId(bytes.try_into().map_err(|_| Malformed("store id"))?))
}

pub(crate) fn membership_to_pb(membership: &Membership) -> pb::Membership {
    let voters = membership
        .get_joint_config()
        .iter()
        .map(|set| pb::VoterSet {
            node_ids: set.iter().copied().collect(),
        })
        .collect();
    let members = membership
        .nodes()
        .map(|(node_id, member)| pb::Member {
            node_id: *node_id,
            store_id: member.store_id.0.to_vec().into(),
            address: member.address.clone(),
            generation: member.generation,
        })
        .collect();
    let removed = removed_from(membership);
    let removed = removed.iter().map(|((node_id, generation), disk)| pb::Member {
        node_id: *node_id,
        store_id: disk.store_id.0.to_vec().into(),
        address: disk.address.clone(),
        generation: *generation,
    });
    pb::Membership {
        voters,
        members,
        removed: removed.collect(),
    }
}

fn member_from_pb(member: &pb::Member) -> Result<Member, Malformed> {
    Ok(Member {
        generation: member.generation,
        ..Member::new(store_id_from_pb(&member.store_id)?, &member.address)
    })
}

pub(crate) fn membership_from_pb(membership: &pb::Membership) -> Result<Membership, Malformed> {
    let removed = membership.removed.iter();
    let removed = removed.map(|member| Ok(member_from_pb(member)?.as_removed(member.node_id)));
    let removed = Removed::new(removed.collect::<Result<_, Malformed>>()?);
    let mut members = BTreeMap::new();
    for member in &membership.members {
        let known = Member {
            removed: Removed::clone(&removed),
            ..member_from_pb(member)?
        };
        members.insert(member.node_id, known);
    }
    let voters: Vec<BTreeSet<u64>> = membership
        .voters
        .iter()
        .map(|set| set.node_ids.iter().copied().collect())
        .collect();
    Membership::new(voters, members).map_err(|_| Malformed("membership"))
}

pub(crate) fn stored_membership_to_pb(stored: &StoredMembership) -> pb::StoredMembership {
    pb::StoredMembership {
        log_id: stored.log_id().as_ref().map(log_id_to_pb),
        membership: Some(membership_to_pb(stored.membership())),
    }
}

pub(crate) fn stored_membership_from_pb(
    stored: &pb::StoredMembership,
) -> Result<StoredMembership, Malformed> {
    let Some(membership) = &stored.membership else {
        return Err(Malformed("stored membership"));
    };
    // A node that has not joined a group stores an empty membership, which `Membership::new` would reject.
    let membership = if membership.voters.is_empty() && membership.members.is_empty() {
        Membership::default()
    } else {
        membership_from_pb(membership)?
    };
    Ok(StoredMembership::new(
        stored.log_id.as_ref().map(log_id_from_pb),
        membership,
    ))
}

/// Encodes an entry's payload for the log and for the wire.
pub(crate) fn encode_payload(payload: &Payload) -> Bytes {
    let kind = match payload {
        Payload::Blank => pb::entry_payload::Kind::Blank(true),
        Payload::Normal(proposal) => pb::entry_payload::Kind::Proposal(proposal.0.clone()),
        Payload::Membership(membership) => pb::entry_payload::Kind::Membership(membership_to_pb(membership)),
    };
    Bytes::from(pb::EntryPayload { kind: Some(kind) }.encode_to_vec())
}

pub(crate) fn decode_payload(bytes: Bytes) -> Result<Payload, Malformed> {
    let payload = pb::EntryPayload::decode(bytes).map_err(|_| Malformed("log entry"))?;
    match payload.kind {
        Some(pb::entry_payload::Kind::Blank(_)) => Ok(Payload::Blank),
        Some(pb::entry_payload::Kind::Proposal(bytes)) => Ok(Payload::Normal(ProposalBytes(bytes))),
        Some(pb::entry_payload::Kind::Membership(membership)) => {
            Ok(Payload::Membership(membership_from_pb(&membership)?))
        }
        None => Err(Malformed("log entry of an unknown kind")),
    }
}

pub(crate) fn entry_to_pb(entry: &Entry) -> pb::Entry {
    pb::Entry {
        log_id: Some(log_id_to_pb(&entry.log_id)),
        payload: encode_payload(&entry.payload),
    }
}

pub(crate) fn entry_from_pb(entry: pb::Entry) -> Result<Entry, Malformed> {
    let log_id = entry
        .log_id
        .as_ref()
        .map(log_id_from_pb)
        .ok_or(Malformed("entry without a log id"))?;
    Ok(Entry {
        log_id,
        payload: decode_payload(entry.payload)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership() -> Membership {
        let removed =
            [(7, 7), (300, 30)].map(|(id, byte)| Member::new(StoreId([byte; 16]), "").as_removed(id));
        let removed = Removed::new(BTreeMap::from(removed));
        let member = |byte: u8| Member {
            removed: Removed::clone(&removed),
            ..Member::new(StoreId([byte; 16]), &format!("127.0.0.1:{byte}"))
        };
        Membership::new(
            vec![BTreeSet::from([1, 2]), BTreeSet::from([1])],
            BTreeMap::from([(1, member(1)), (2, member(2)), (3, member(3))]),
        )
        .unwrap()
    }

    #[test]
    fn every_entry_kind_round_trips() {
        let payloads = [
            Payload::Blank,
            Payload::Normal(ProposalBytes(Bytes::from_static(b"bytes"))),
            Payload::Membership(membership()),
        ];
        for payload in payloads {
            let entry = Entry {
                log_id: log_id(3, 9),
                payload,
            };
            assert_eq!(entry_from_pb(entry_to_pb(&entry)).unwrap(), entry);
        }
    }

    #[test]
    fn votes_and_stored_memberships_round_trip() {
        let vote = Vote {
            leader_id: LeaderId::new(7, 2),
            committed: true,
        };
        assert_eq!(decode_vote(&encode_vote(&vote)).unwrap(), vote);
        for stored in [
            StoredMembership::default(),
            StoredMembership::new(Some(log_id(1, 0)), membership()),
        ] {
            assert_eq!(
                stored_membership_from_pb(&stored_membership_to_pb(&stored)).unwrap(),
                stored
            );
        }
    }

    /// A membership as the first release encoded it, without removed nodes: voter 1 and learner 2.
    fn first_release_membership() -> Vec<u8> {
        let member = |node_id: u8| {
            let mut bytes = vec![0x12, 0x1f, 0x08, node_id, 0x12, 0x10];
            bytes.extend([node_id; 16]);
            bytes.extend([0x1a, 0x09]);
            bytes.extend(format!("host:700{node_id}").bytes());
            bytes
        };
        let voters = vec![0x0a, 0x03, 0x0a, 0x01, 0x01];
        [voters, member(1), member(2)].concat()
    }

    #[test]
    fn first_release_membership_has_no_removed_nodes() {
        let bytes = first_release_membership();
        let read = membership_from_pb(&pb::Membership::decode(bytes.as_slice()).unwrap()).unwrap();
        assert_eq!(
            read.get_node(&2),
            Some(&Member::new(StoreId([2; 16]), "host:7002"))
        );
        assert!(removed_from(&read).is_empty());
        assert_eq!(membership_to_pb(&read).encode_to_vec(), bytes);
    }

    #[test]
    fn removed_nodes_are_encoded_after_first_release_fields() {
        let bytes = first_release_membership();
        let mut with_removed = pb::Membership::decode(bytes.as_slice()).unwrap();
        with_removed.removed.push(pb::Member {
            node_id: 3,
            store_id: vec![3; 16].into(),
            ..Default::default()
        });
        let written = with_removed.encode_to_vec();
        // The new field comes after all the old ones, and the first release skips it as unknown.
        assert_eq!(written[..bytes.len()], bytes);
        assert_eq!(written[bytes.len()], 0x1a);
        let read = membership_from_pb(&with_removed).unwrap();
        assert_eq!(removed_from(&read)[&(3, 0)].store_id, StoreId([3; 16]));
        assert_eq!(membership_to_pb(&read), with_removed);
    }

    #[test]
    fn unknown_entry_kind_is_rejected() {
        // Field 9, length-delimited, as a later version might write it.
        assert!(decode_payload(Bytes::from_static(&[0x4a, 0x01, 0x00])).is_err());
        assert!(decode_payload(Bytes::from_static(&[0xff])).is_err());
    }
}
