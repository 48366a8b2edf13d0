//! ReadIndex: a read contains every write that any node acknowledged before the read began.

use futures_util::{FutureExt as _, StreamExt as _, stream};
use kms_proto::internal::raft::v1 as pb;
use kms_proto::internal::raft::v1::raft_internal_client::RaftInternalClient;
use tonic::Streaming;

use super::proposals::{pulse, write};
use super::region::{PlainDial, TestRegion};
use super::timing::{LONG_WAIT, finishes, long_deadline, long_timeouts, retry, short_deadline, until};
use crate::wire::vote_to_pb;
use crate::{Dial, RaftSettings, ReadError};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_read_sees_all_acknowledged_writes() {
    let region = TestRegion::of(3).await;
    let leader = region.node(region.leader().await);
    let follower = region.node(region.follower().await);
    for time in 1..=200 {
        let applied = write(&leader, &pulse(time)).await;
        let view = follower.read(long_deadline()).await.unwrap();
        assert!(view.applied_index() >= Some(applied.log_index));
        assert!(view.state.log_time().0 >= time);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn batched_reads_see_all_acknowledged_writes() {
    let region = TestRegion::of(3).await;
    let leader = region.node(region.leader().await);
    let mut readers = tokio::task::JoinSet::new();
    for time in 1..=40 {
        let applied = write(&leader, &pulse(time)).await;
        for node_id in 1..=3 {
            for _ in 0..4 {
                let node = region.node(node_id);
                readers.spawn(async move {
                    let view = node.read(long_deadline()).await.unwrap();
                    assert!(view.applied_index() >= Some(applied.log_index));
                });
            }
        }
    }
    while let Some(read) = readers.join_next().await {
        read.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_leader_serves_no_reads() {
    let region = TestRegion::of(3).await;
    let old = region.leader().await;
    // This read opens the leader's vote stream, which the partition must cut too.
    region.node(old).read(long_deadline()).await.unwrap();
    region.cut_off(old);
    let refused = finishes("the read fails", region.node(old).read(short_deadline())).await;
    assert!(matches!(refused, Err(ReadError::Unavailable(_))), "{refused:?}");
    region.heal();
    region.node(old).read(long_deadline()).await.unwrap();
}

/// Waits until every node has a durable vote for the leader.
async fn votes_for(region: &TestRegion, leader: u64) {
    until("all vote for the leader", || {
        let votes = region
            .running
            .values()
            .map(|running| running.node.inner_for_test().core.durable_vote());
        let mut all = votes.map(|vote| vote.is_some_and(|v| v.committed && v.leader_id.voted_for == leader));
        all.all(|votes_for_it| votes_for_it).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_confirms_with_one_vote_and_skips_a_dead_voter() {
    let mut region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let applied = write(&region.node(leader), &pulse(1)).await;
    votes_for(&region, leader).await;
    let node = region.node(leader);
    let core = &node.inner_for_test().core;
    // A voter that responds slowly fails a confirmation too, so a single failure shows nothing.
    let confirm = async || core.confirm_with_one_voter(long_deadline()).await;
    assert!(retry("a voter confirms", confirm).await >= applied.log_index);
    let follower = region.follower().await;
    region.kill(follower).await;
    retry("the leader stays with the live voter", async || {
        confirm().await?;
        confirm().await?;
        confirm().await
    })
    .await;
}

/// The leader reuses its last state between writes, so each write must invalidate that state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_gets_each_new_read_index_on_the_vote_stream() {
    let region = TestRegion::of(3).await;
    let (leader, follower) = (region.leader().await, region.follower().await);
    votes_for(&region, leader).await;
    let node = region.node(follower);
    let core = &node.inner_for_test().core;
    let own_vote = core.durable_vote().as_ref().map(vote_to_pb);
    let read_index = async |from, vote| {
        let peer = core.peer(from).unwrap();
        let response = core.vote_stream.request_vote(&peer, vote, LONG_WAIT);
        response.await.unwrap().read_index
    };
    for time in 1..=5 {
        let applied = write(&region.node(leader), &pulse(time)).await;
        for _ in 0..2 {
            assert!(read_index(leader, own_vote).await >= Some(applied.log_index));
        }
    }
    let later_vote = own_vote.map(|vote| pb::RaftVote {
        term: vote.term + 1,
        ..vote
    });
    assert_eq!(read_index(leader, later_vote).await, None);
    assert_eq!(read_index(leader, None).await, None);
    let other_follower = (1..=3).find(|id| ![leader, follower].contains(id)).unwrap();
    assert_eq!(read_index(other_follower, own_vote).await, None);
}

/// The single-threaded runtime ensures that no response can arrive within one poll.
#[tokio::test(flavor = "current_thread")]
async fn cancelled_vote_request_discards_its_stream() {
    let region = TestRegion::of(3).await;
    let leader = region.leader().await;
    votes_for(&region, leader).await;
    let node = region.node(leader);
    let follower = region.follower().await;
    let core = &node.inner_for_test().core;
    let peer = core.peer(follower).unwrap();
    let line = &core.vote_stream;
    for _ in 0..3 {
        line.request_vote(&peer, None, LONG_WAIT).await.unwrap();
        assert!(line.is_open_for_test());
        let dropped = line.request_vote(&peer, None, LONG_WAIT).now_or_never();
        assert!(dropped.is_none(), "the response arrived within one poll");
        assert!(
            !line.is_open_for_test(),
            "the next request could get this one's response"
        );
    }
}

/// Opens a vote stream from node 1 to node 2, and completes one request on it. Returns `None` if the stream
/// ends first.
async fn open_vote_stream(region: &TestRegion) -> Option<Streaming<pb::ReadVoteResponse>> {
    let header = region.node(1).inner_for_test().core.local.header(2);
    let question = pb::ReadVoteRequest {
        header: Some(header),
        vote: None,
    };
    let questions = stream::once(async { question }).chain(stream::pending());
    let channel = PlainDial(1).channel(2, &region.address(2)).unwrap();
    let opened = RaftInternalClient::new(channel).read_votes(questions).await;
    let mut answers = opened.unwrap().into_inner();
    let answer = answers.message().await.unwrap()?;
    assert!(answer.vote.is_some());
    Some(answers)
}

async fn assert_ends(mut answers: Streaming<pb::ReadVoteResponse>) {
    let ended = finishes("the stream ends", answers.message()).await;
    assert!(matches!(ended, Ok(None)), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_node_closes_its_vote_streams() {
    let region = TestRegion::of(3).await;
    votes_for(&region, region.leader().await).await;
    let answers = open_vote_stream(&region).await.unwrap();
    region.node(2).abort_for_test().await;
    assert_ends(answers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_vote_stream_is_reopened() {
    let settings = RaftSettings {
        vote_stream_ms: 300,
        ..long_timeouts()
    };
    let region = TestRegion::of_with(3, settings).await;
    let leader = region.leader().await;
    votes_for(&region, leader).await;
    let node = region.node(leader);
    let core = &node.inner_for_test().core;
    let peer = core.peer(region.follower().await).unwrap();
    let request_vote = async || core.vote_stream.request_vote(&peer, None, LONG_WAIT).await.ok();
    // After a stall, a new stream can expire before its first response. Then the whole sequence is repeated.
    retry("a request on an expired stream succeeds", async || {
        request_vote().await?;
        // This stream is opened later, so the one above has expired by the time it ends.
        assert_ends(open_vote_stream(&region).await?).await;
        assert!(
            core.vote_stream.is_open_for_test(),
            "the leader still caches the stream"
        );
        request_vote().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vote_for_a_new_leader_does_not_confirm_the_old_one() {
    let region = TestRegion::before_failover(3).await;
    let old = region.leader().await;
    votes_for(&region, old).await;
    let follower = region.node(region.follower().await);
    let old_leader = region.node(old);
    let before = follower.inner_for_test().core.durable_vote().unwrap();
    let confirmed = old_leader
        .inner_for_test()
        .core
        .index_confirmed_by(follower.node_id(), before);
    assert!(
        confirmed.await.is_some(),
        "while it led, the same vote confirmed it"
    );
    region.cut_off(old);
    region.allow_elections();
    let vote = until("a vote for another leader", || {
        let vote = follower.inner_for_test().core.durable_vote()?;
        (vote.committed && vote.leader_id.voted_for != old).then_some(vote)
    })
    .await;
    let confirmed = old_leader
        .inner_for_test()
        .core
        .index_confirmed_by(follower.node_id(), vote);
    assert_eq!(confirmed.await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_before_bootstrap_fails_by_the_deadline() {
    let mut region = TestRegion::new();
    let node = region.start(1).await;
    let refused = node.read(short_deadline()).await;
    assert!(matches!(refused, Err(ReadError::Unavailable(_))), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reading_clocks_needs_a_majority() {
    let mut region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let readings = region.node(leader).clocks(long_deadline()).await.unwrap();
    assert!(readings.len() >= 2, "{readings:?}");
    for (node_id, time) in readings {
        assert_eq!(
            (time.local.0, time.corrected.0, time.steady_ms),
            (1_000_000 + node_id, 1_000_000, node_id)
        );
    }
    for other in (1..=3).filter(|id| *id != leader) {
        region.kill(other).await;
    }
    let refused = region.node(leader).clocks(short_deadline()).await;
    assert!(refused.is_err(), "{refused:?}");
}
