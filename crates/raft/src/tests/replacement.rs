//! Nodes that join, or return from downtime, after the original members have been replaced.

use super::proposals::{create_key, pulse, write, write_despite_elections};
use super::region::TestRegion;
use super::timing::{SEVERAL_ELECTIONS, long_deadline, long_timeouts, short_deadline, short_timeouts, until};
use crate::{Node, RaftSettings};

/// Settings that purge the log so early that a new node needs a snapshot.
fn aggressive_purging() -> RaftSettings {
    RaftSettings {
        snapshot_every_entries: 20,
        keep_entries: 5,
        ..long_timeouts()
    }
}

/// Settings that replicate two entries at a time, so that a new node passes through every old membership.
fn in_small_steps() -> RaftSettings {
    RaftSettings {
        append_entries_max: 2,
        ..long_timeouts()
    }
}

/// Whether the node is a voter according to its own membership.
fn is_full_member(node: &Node) -> bool {
    let members = node.status().members;
    members
        .iter()
        .any(|member| member.node_id == node.node_id() && member.voter)
}

/// Replaces each of nodes 1 to 3 by a new one.
async fn replace_all(region: &mut TestRegion) {
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        region.start(new).await;
        region.add(new).await.unwrap();
        let newcomer = region.node(new);
        assert!(is_full_member(&newcomer), "{:?}", newcomer.status());
        region.retire(old).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_joins_by_log_after_all_founders_are_replaced() {
    let mut region = TestRegion::of_with(3, in_small_steps()).await;
    let applied = write(&region.node(1), &create_key(1)).await;
    region.converge(applied.log_index).await;
    replace_all(&mut region).await;
    // The new node's log will start with removed members, and is replicated without a snapshot.
    assert_eq!(region.node(region.leader().await).status().purged_index, None);
    region.start(7).await;
    region.add(7).await.unwrap();
    assert!(is_full_member(&region.node(7)));
    let view = region.node(7).read(long_deadline()).await.unwrap();
    assert_eq!(view.state.key_count(), 1);
    // Node 7 counts as a voter: after one removal and one crash, the quorum depends on it.
    region.retire(4).await;
    region.kill(5).await;
    write(&region.node(7), &create_key(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_joins_by_snapshot_after_all_founders_are_replaced() {
    let mut region = TestRegion::of_with(3, aggressive_purging()).await;
    for number in 1..=60 {
        write(&region.node(1), &create_key(number)).await;
    }
    replace_all(&mut region).await;
    let leader = region.node(region.leader().await);
    until("the leader's log is purged", || leader.status().purged_index).await;
    region.start(7).await;
    region.add(7).await.unwrap();
    until("the new node has a snapshot", || {
        region.node(7).status().snapshot_index
    })
    .await;
    let view = region.node(7).read(long_deadline()).await.unwrap();
    assert_eq!(view.state.key_count(), 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_voter_forms_quorum_with_an_unknown_member() {
    let mut region = TestRegion::of(3).await;
    let applied = write(&region.node(1), &create_key(1)).await;
    region.converge(applied.log_index).await;
    // Node 3 is down while both others are replaced.
    region.kill(3).await;
    for (old, new) in [(1, 4), (2, 5)] {
        region.start(new).await;
        region.add(new).await.unwrap();
        region.retire(old).await;
    }
    let leader = region.leader().await;
    let other = 9 - leader;
    write(&region.node(leader), &create_key(2)).await;
    region.kill(other).await;
    // The quorum of 3, 4 and 5 now depends on node 3, which knows only nodes 1 and 2.
    region.start(3).await;
    write(&region.node(3), &create_key(3)).await;
    let view = region.node(3).read(long_deadline()).await.unwrap();
    assert_eq!(view.state.key_count(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_founders_do_not_disrupt_their_replacements() {
    let mut region = TestRegion::of(3).await;
    replace_all(&mut region).await;
    let leader = region.leader().await;
    let term = region.node(leader).status().term;
    region.settings = short_timeouts();
    for old in 1..=3 {
        region.start(old).await;
    }
    region.settings = long_timeouts();
    tokio::time::sleep(SEVERAL_ELECTIONS).await;
    for node_id in 4..=6 {
        let status = region.node(node_id).status();
        assert_eq!((status.term, status.leader), (term, Some(leader)));
    }
    region.start(7).await;
    region.add(7).await.unwrap();
    let applied = write(&region.node(7), &pulse(5)).await;
    for old in 1..=3 {
        let node = region.node(old);
        assert!(
            node.view().applied_index() < Some(applied.log_index),
            "removed node {old} received entries"
        );
        assert!(node.propose(&create_key(9), short_deadline()).await.is_err());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_completes_an_interrupted_membership_change() {
    let mut region = TestRegion::before_failover(5).await;
    let leader = region.leader().await;
    let gone = region.follower().await;
    let node = region.node(leader);
    // Commit only the joint membership.
    let half = node.begin_removing_for_test(gone).await;
    assert_eq!(half, 2, "sets of voters");
    drop(node);
    region.kill(leader).await;
    region.allow_elections();
    let remaining = region.node(*region.running.keys().find(|id| **id != gone).unwrap());
    until("a new leader finishes the change", || {
        let members = remaining.status().members;
        members.iter().all(|member| member.node_id != gone).then_some(())
    })
    .await;
    write_despite_elections(&remaining, &create_key(1)).await;
}
