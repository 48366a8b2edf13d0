//! Adding nodes as learners and then voters, and removing them permanently.

use std::time::Duration;

use tokio::task::JoinSet;

use super::proposals::{bootstrap_proposal, create_key, pulse, write, write_despite_elections};
use super::region::TestRegion;
use super::timing::{
    despite_expired_leases, finishes, in_an_hour, long_deadline, retry, short_deadline, until,
};
use crate::{BootstrapError, MembershipError, NewNode, Role, StoreId};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn added_node_catches_up_and_votes() {
    let mut region = TestRegion::of(1).await;
    write(&region.node(1), &create_key(1)).await;
    for node_id in 2..=3 {
        region.start(node_id).await;
        region.add(node_id).await.unwrap();
    }
    let applied = write(&region.node(3), &create_key(2)).await;
    region.converge(applied.log_index).await;
    let status = region.node(1).status();
    assert!(status.members.iter().all(|member| member.voter), "{status:?}");
    // Nodes 2 and 3 are a quorum only if both are voters.
    region.move_leadership(2).await;
    region.kill(1).await;
    write(&region.node(2), &pulse(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_cannot_read_or_write() {
    let mut region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let gone = region.follower().await;
    region
        .node(leader)
        .remove_node(gone, long_deadline())
        .await
        .unwrap();
    let applied = write(&region.node(leader), &create_key(1)).await;
    let refused = region.node(gone).propose(&create_key(2), short_deadline()).await;
    assert!(refused.is_err(), "{refused:?}");
    assert!(region.node(gone).read(short_deadline()).await.is_err());
    let view = region.node(leader).read(long_deadline()).await.unwrap();
    assert_eq!(view.state.key_count(), 1);
    assert!(view.applied_index() >= Some(applied.log_index));
    region.kill(gone).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_leader_steps_down() {
    let region = TestRegion::before_failover(3).await;
    let leader = region.leader().await;
    region
        .node(leader)
        .remove_node(leader, long_deadline())
        .await
        .unwrap();
    region.allow_elections();
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    until("another node leads", || {
        others.iter().find(|id| region.node(**id).is_leader())
    })
    .await;
    write_despite_elections(&region.node(others[0]), &pulse(1)).await;
    until("the removed leader steps down", || {
        (region.node(leader).status().role != Role::Leader).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_to_a_leader_being_removed_end_before_their_deadline() {
    let region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let node = region.node(leader);
    let mut proposed = JoinSet::new();
    let removed = node.remove_node(leader, long_deadline());
    let proposing = async {
        for number in 0.. {
            let node = region.node(leader);
            if !node.is_leader() {
                break;
            }
            proposed.spawn(async move { node.propose_as_leader(&pulse(number), in_an_hour()).await });
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let (removed, ()) = tokio::join!(removed, finishes("the leader steps down", proposing));
    removed.unwrap();
    finishes("every proposal has an outcome", proposed.join_all()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_membership_changes_are_rejected() {
    let mut region = TestRegion::of(1).await;
    let node = region.node(1);
    let deadline = long_deadline();
    assert!(matches!(
        node.remove_node(1, deadline).await,
        Err(MembershipError::Refused(_))
    ));
    assert!(matches!(
        node.remove_node(9, deadline).await,
        Err(MembershipError::Refused(_))
    ));
    assert!(matches!(
        node.transfer_leader(9, deadline).await,
        Err(MembershipError::Refused(_))
    ));
    region.start(2).await;
    let wrong = NewNode {
        node_id: 2,
        address: region.address(2),
        store_id: Some(StoreId([9; 16])),
    };
    assert!(matches!(
        node.add_node(&wrong, deadline).await,
        Err(MembershipError::Refused(_))
    ));
    region.add(2).await.unwrap();
    let follower = region.node(region.follower().await);
    let refused = follower.remove_node(1, deadline).await;
    assert!(
        matches!(refused, Err(MembershipError::NotLeader { leader: Some(_) })),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn add_node_is_repeatable_when_the_added_node_leads() {
    let mut region = TestRegion::of(2).await;
    region.start(3).await;
    region.add(3).await.unwrap();
    region.move_leadership(3).await;
    let node = region.node(3);
    let before = node.status().last_log_index;
    node.add_node(&region.new_node(3), long_deadline()).await.unwrap();
    assert_eq!(node.status().last_log_index, before);
    let elsewhere = NewNode {
        address: region.address(1),
        ..region.new_node(3)
    };
    let refused = node.add_node(&elsewhere, long_deadline()).await;
    assert!(matches!(refused, Err(MembershipError::Refused(_))), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_id_cannot_be_reused_with_another_disk() {
    let mut region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let gone = region.follower().await;
    region
        .node(leader)
        .remove_node(gone, long_deadline())
        .await
        .unwrap();
    region.kill(gone).await;
    std::fs::remove_dir_all(region.path(gone)).unwrap();
    region.start(gone).await;
    let refused = region.add(gone).await;
    assert!(
        matches!(&refused, Err(MembershipError::Refused(text)) if text.contains("kmsctl recover")),
        "{refused:?}"
    );
    assert!(
        !region
            .node(leader)
            .status()
            .members
            .iter()
            .any(|member| member.node_id == gone)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_node_follows_a_leader_that_joined_meanwhile() {
    let mut region = TestRegion::of(3).await;
    let away = region.follower().await;
    region.kill(away).await;
    region.start(4).await;
    region.add(4).await.unwrap();
    region.move_leadership(4).await;
    region.start(away).await;
    let applied = write(&region.node(4), &create_key(1)).await;
    region.converge(applied.log_index).await;
    assert!(region.node(4).is_leader());
}

/// Waits until `dead` has not responded to the leader for longer than the lease.
async fn until_unresponsive(region: &TestRegion, leader: u64, dead: u64) {
    let lease = region.node(leader).lease();
    until("the leader notices the dead node", || {
        let status = region.node(leader).status();
        let member = status.members.into_iter().find(|m| m.node_id == dead)?;
        member
            .last_heard_ms
            .is_none_or(|ms| Duration::from_millis(ms) > lease)
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removal_that_would_lose_quorum_is_rejected() {
    let mut region = TestRegion::with_expiring_lease(3).await;
    let leader = region.leader().await;
    let dead = region.follower().await;
    let healthy = (1..=3).find(|id| *id != leader && *id != dead).unwrap();
    region.kill(dead).await;
    until_unresponsive(&region, leader, dead).await;
    let node = region.node(leader);
    // After a stall, the leader takes the healthy node for unresponsive too.
    retry("the refusal names only the dead node", async || {
        let refused = node.remove_node(healthy, long_deadline()).await.unwrap_err();
        let only_dead = format!("not responding: {dead})");
        matches!(refused, MembershipError::Refused(text) if text.contains(&only_dead)).then_some(())
    })
    .await;
    // Nothing was changed, so the region keeps working, and the dead node can be removed.
    write(&node, &create_key(1)).await;
    despite_expired_leases(async || node.remove_node(dead, long_deadline()).await)
        .await
        .unwrap();
    write(&node, &create_key(2)).await;
    assert_eq!(node.status().members.iter().filter(|m| m.voter).count(), 2);
    // One of the two voters is dead, so no quorum confirms the leader, and it must not advise a removal.
    region.kill(healthy).await;
    until_unresponsive(&region, leader, healthy).await;
    let refused = node.remove_node(healthy, short_deadline()).await;
    assert!(
        matches!(&refused, Err(MembershipError::Unconfirmed(text)) if text.contains(&format!("not responding: {healthy}"))),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successor_is_a_responding_voter() {
    let mut region = TestRegion::with_expiring_lease(3).await;
    let leader = region.leader().await;
    // All logs are equal, so the highest id would win if liveness were ignored.
    let dead = (1..=3).rev().find(|id| *id != leader).unwrap();
    let alive = (1..=3).find(|id| *id != leader && *id != dead).unwrap();
    let applied = write(&region.node(leader), &create_key(1)).await;
    region.converge(applied.log_index).await;
    region.kill(dead).await;
    until_unresponsive(&region, leader, dead).await;
    let successor = until("a voter responds", || region.node(leader).successor()).await;
    assert_eq!(successor, alive);
    assert_eq!(region.node(alive).successor(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_another_root_key_cannot_bootstrap_or_join() {
    let mut region = TestRegion::new();
    let own = region.root_key_id;
    let node = region.start(1).await;
    region.root_key_id = [8; 16];
    region.start(2).await;
    let both = [1, 2].map(|id| region.new_node(id));
    let refused = node
        .bootstrap(&both, &bootstrap_proposal(), long_deadline())
        .await;
    let explains_fix =
        |text: &String| text.contains("node 2 holds root key 0808") && text.contains("copy its file");
    assert!(
        matches!(&refused, Err(BootstrapError::Refused(text)) if explains_fix(text)),
        "{refused:?}"
    );
    region.bootstrap_alone(1, &bootstrap_proposal()).await;
    let refused = region.add(2).await;
    assert!(
        matches!(&refused, Err(MembershipError::Refused(text)) if explains_fix(text)),
        "{refused:?}"
    );
    assert_eq!(node.status().members.len(), 1);
    // Fix the node as the error message advises.
    region.root_key_id = own;
    region.kill(2).await;
    std::fs::remove_dir_all(region.path(2)).unwrap();
    region.start(2).await;
    region.add(2).await.unwrap();
}
