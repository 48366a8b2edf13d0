//! A new leader is elected when it is needed, and no acknowledged write is lost.

use super::proposals::{create_key, key_name, pulse, write, write_despite_elections};
use super::region::TestRegion;
use super::timing::{SEVERAL_ELECTIONS, long_deadline, short_timeouts, until};
use crate::{Node, RaftSettings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_crash_loses_nothing_and_writes_resume() {
    let mut region = TestRegion::before_failover(3).await;
    region.allow_elections();
    for round in 1..=2u64 {
        let leader = region.leader().await;
        let survivor = region.node(*region.running.keys().find(|id| **id != leader).unwrap());
        write_despite_elections(&survivor, &create_key(round)).await;
        region.kill(leader).await;
        write_despite_elections(&survivor, &pulse(round)).await;
        let view = survivor.read(long_deadline()).await.unwrap();
        assert!(view.state.key(&key_name(round)).is_some());
        region.start(leader).await;
        let applied = write_despite_elections(&survivor, &pulse(100 + round)).await;
        region.converge(applied.log_index).await;
    }
}

/// Without the transfer, the others would wait for hours before they start an election.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_transfers_leadership_before_shutdown() {
    let mut region = TestRegion::of(3).await;
    let old = region.node(region.leader().await);
    until("a follower responds", || old.successor()).await;
    old.shutdown().await;
    region.running.remove(&old.node_id());
    write(&region.node(region.leader().await), &pulse(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_to_the_requested_node() {
    let region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let to = region.follower().await;
    region.move_leadership(to).await;
    assert_eq!(region.leader().await, to);
    write(&region.node(leader), &pulse(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_partitioned_node_does_not_depose_the_leader() {
    let mut region = TestRegion::of(3).await;
    let leader = region.node(region.leader().await);
    let partitioned = region.follower().await;
    let term = leader.status().term;
    region.cut_off(partitioned);
    region.settings = short_timeouts();
    region.restart(partitioned).await;
    write(&leader, &pulse(1)).await;
    // Pre-vote must keep these elections from raising the node's term.
    tokio::time::sleep(SEVERAL_ELECTIONS).await;
    region.heal();
    let applied = write(&leader, &pulse(2)).await;
    region.converge(applied.log_index).await;
    assert_eq!(leader.status().term, term);
    assert!(leader.is_leader());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_and_follower_detect_loss_and_return_of_quorum() {
    let mut region = TestRegion::of_with(3, RaftSettings::default()).await;
    let nodes = [region.node(1), region.node(2)];
    let both_report = |has_quorum: bool| {
        let reports = nodes.each_ref().map(Node::has_quorum);
        (reports == [has_quorum; 2]).then_some(())
    };
    region.kill(3).await;
    // Evidence from the time of three nodes expires during this sleep.
    tokio::time::sleep(region.settings.outage_limit()).await;
    until("two nodes are a quorum", || both_report(true)).await;
    region.cut_off(2);
    until("the loss of quorum is detected", || both_report(false)).await;
    assert!(nodes.iter().all(|node| node.outage().is_some()));
    region.heal();
    until("the quorum is back", || both_report(true)).await;
}

/// The followers receive every heartbeat and start no election, so only a transfer can restore service.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_no_follower_can_call_transfers_leadership() {
    let region = TestRegion::with_expiring_lease(3).await;
    let followers = [region.node(2), region.node(3)];
    region.cut_from_to(2, 1);
    region.cut_from_to(3, 1);
    until("a follower leads", || {
        followers.iter().find(|node| node.is_leader())
    })
    .await;
    for follower in &followers {
        follower.read(long_deadline()).await.unwrap();
    }
}

/// The followers can still call the leader with their votes, but no change could commit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_of_a_leader_that_can_call_nobody_report_an_outage() {
    let region = TestRegion::of_with(3, RaftSettings::default()).await;
    region.cut_from_to(1, 2);
    region.cut_from_to(1, 3);
    for node in (1..=3).map(|id| region.node(id)) {
        until("the node reports an outage", || node.outage()).await;
    }
}
