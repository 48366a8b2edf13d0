//! A deposed leader's request can carry the commit position of its successor. See `wire::commit_of_own_term`.

use kms_proto::internal::raft::v1 as pb;
use kms_proto::internal::raft::v1::append_entries_response::Outcome;
use kms_proto::internal::raft::v1::raft_internal_client::RaftInternalClient;

use super::proposals::{create_key, key_name, write};
use super::region::{PlainDial, TestRegion};
use super::timing::until;
use crate::Dial;
use crate::type_config::{Entry, Payload, ProposalBytes, log_id};
use crate::wire::{entry_to_pb, log_id_to_pb};

/// The test acts as a leader whose entry has reached one follower. Only a commit position in that leader's
/// own term may commit the entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_ignores_commit_position_of_another_term() {
    let mut region = TestRegion::of(3).await;
    let (leader, follower) = (region.leader().await, region.follower().await);
    let index = write(&region.node(leader), &create_key(1)).await.log_index;
    region.converge(index).await;
    let node = region.node(follower);
    let applied = node.view().applied.unwrap();
    let previous = log_id(applied.term, applied.index);
    let header = region.node(leader).inner_for_test().core.local.header(follower);
    for other in (1..=3).filter(|id| *id != follower) {
        region.kill(other).await;
    }

    let term = node.status().term + 2;
    let proposal = ProposalBytes(kms_encoding::encode_proposal(&create_key(2)).into());
    let entry = Entry {
        log_id: log_id(term, previous.index + 1),
        payload: Payload::Normal(proposal),
    };
    let channel = PlainDial(leader).channel(0, &region.address(follower)).unwrap();
    let append = async |commit_term| {
        let request = pb::AppendEntriesRequest {
            header: Some(header.clone()),
            vote: Some(pb::RaftVote {
                term,
                node_id: leader,
                committed: true,
            }),
            previous: Some(log_id_to_pb(&previous)),
            entries: vec![entry_to_pb(&entry)],
            leader_committed: Some(log_id_to_pb(&log_id(commit_term, entry.log_id.index))),
            ..Default::default()
        };
        let response = RaftInternalClient::new(channel.clone())
            .append_entries(request)
            .await;
        assert_eq!(
            response.unwrap().into_inner().outcome,
            Some(Outcome::Success(true))
        );
        let raft = &node.inner_for_test().core.raft;
        let committed = raft.with_raft_state(|state| state.local_committed().copied());
        committed.await.unwrap()
    };

    assert_eq!(append(term + 1).await, Some(previous));
    assert_eq!(append(term - 1).await, Some(previous));
    assert_eq!(append(term).await, Some(entry.log_id));
    until("the committed entry is applied", || {
        node.view().state.key(&key_name(2)).map(drop)
    })
    .await;
}
