//! Node addresses are verified before they enter the membership, and can be changed.

use super::proposals::{bootstrap_proposal, create_key, write, write_despite_elections};
use super::region::TestRegion;
use super::timing::{despite_expired_leases, finishes, in_an_hour, long_deadline, short_deadline, until};
use crate::{BootstrapError, MembershipError, NewNode};

/// Returns an address with no listener, by starting and killing a node.
async fn dead_address(region: &mut TestRegion) -> String {
    region.start(9).await;
    let address = region.address(9);
    region.kill(9).await;
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bootstrap_rejects_any_wrong_address_including_its_own() {
    let mut region = TestRegion::new();
    let dead_address = dead_address(&mut region).await;
    let node = region.start(1).await;
    region.start(2).await;
    for (wrong, address) in [
        (1, dead_address.clone()),
        (2, dead_address),
        (1, region.address(2)),
        (2, region.address(1)),
    ] {
        let members = [1, 2].map(|id| region.new_node(id)).map(|member| NewNode {
            address: if member.node_id == wrong {
                address.clone()
            } else {
                member.address
            },
            ..member
        });
        // The deadline limits only the retries at a dead address.
        let refused = node
            .bootstrap(&members, &bootstrap_proposal(), short_deadline())
            .await;
        assert!(
            matches!(&refused, Err(BootstrapError::Refused(text)) if text.contains(&address)),
            "node {wrong} at {address}: {refused:?}"
        );
    }
    region.bootstrap(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bootstrap_rejects_address_that_a_member_cannot_reach() {
    let mut region = TestRegion::new();
    for node_id in 1..=3 {
        region.start(node_id).await;
    }
    // Node 3 cannot call node 1, as if the address were only valid on node 1's network.
    region.cut_from_to(3, 1);
    let members = [1, 2, 3].map(|id| region.new_node(id));
    let refused = region
        .node(1)
        .bootstrap(&members, &bootstrap_proposal(), long_deadline())
        .await;
    assert!(
        matches!(&refused, Err(BootstrapError::Refused(text)) if text.contains("node 3 cannot reach node 1")),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adding_an_unreachable_node_fails_before_the_deadline() {
    let mut region = TestRegion::of(1).await;
    let address = dead_address(&mut region).await;
    let new = NewNode {
        node_id: 2,
        address: address.clone(),
        store_id: None,
    };
    let node = region.node(1);
    let refused = finishes("the node is refused", node.add_node(&new, in_an_hour())).await;
    assert!(
        matches!(&refused, Err(MembershipError::Refused(text)) if text.contains(&address)),
        "{refused:?}"
    );
    assert_eq!(region.node(1).status().members.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moved_follower_catches_up_after_set_address() {
    let mut region = TestRegion::of(3).await;
    let (leader, moved) = (region.leader().await, region.follower().await);
    let old_address = region.address(moved);
    region.kill(moved).await;
    region.start_elsewhere(moved).await;
    let node = region.node(leader);
    // The old address and another node's address are both rejected.
    for wrong in [old_address, region.address(leader)] {
        let wrong = NewNode {
            address: wrong,
            ..region.new_node(moved)
        };
        let refused = node.set_address(&wrong, long_deadline()).await;
        assert!(matches!(refused, Err(MembershipError::Refused(_))), "{refused:?}");
    }
    node.set_address(&region.new_node(moved), long_deadline())
        .await
        .unwrap();
    let applied = write(&node, &create_key(1)).await;
    region.converge(applied.log_index).await;
    // Repeating the call appends nothing.
    let before = node.status().last_log_index;
    node.set_address(&region.new_node(moved), long_deadline())
        .await
        .unwrap();
    assert_eq!(node.status().last_log_index, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moved_leader_can_set_its_own_address() {
    let mut region = TestRegion::before_failover(3).await;
    region.kill(2).await;
    let node = region.start_elsewhere(2).await;
    // The moved node can call the others, but they cannot call it. It wins the election once the leader is
    // dead.
    region.kill(1).await;
    until("the node that has moved leads", || node.is_leader().then_some(())).await;
    let moved = region.new_node(2);
    despite_expired_leases(async || node.set_address(&moved, long_deadline()).await)
        .await
        .unwrap();
    write_despite_elections(&region.node(3), &create_key(1)).await;
}
