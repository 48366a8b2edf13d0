//! Excluded nodes learn why they are excluded, and can never rejoin.

use super::proposals::{bootstrap_proposal, create_key, pulse, write};
use super::region::TestRegion;
use super::timing::{long_deadline, short_deadline, short_timeouts, until};
use crate::{BootstrapError, Exclusion, MembershipError, Node, ReadError};

/// Waits until the node knows why it is excluded, and checks that a read fails with that reason.
async fn wait_for_exclusion(node: &Node) -> Exclusion {
    let why = until("the node learns why it is excluded", || node.exclusion()).await;
    let read = node.read(long_deadline()).await;
    assert!(
        matches!(&read, Err(ReadError::Unavailable(text)) if *text == why.to_string()),
        "{read:?}"
    );
    why
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_reports_its_removal_also_after_restart() {
    let mut region = TestRegion::of(3).await;
    let (leader, gone) = (region.leader().await, region.follower().await);
    // A node that misses the entry of its removal learns of it when it calls the others after a timeout.
    region.settings = short_timeouts();
    region.restart(gone).await;
    region
        .node(leader)
        .remove_node(gone, long_deadline())
        .await
        .unwrap();
    assert_eq!(
        wait_for_exclusion(&region.node(gone)).await,
        Exclusion::Removed { node_id: gone }
    );
    region.restart(gone).await;
    assert_eq!(
        wait_for_exclusion(&region.node(gone)).await,
        Exclusion::Removed { node_id: gone }
    );
    assert_eq!(region.node(leader).exclusion(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_emptied_disk_reports_it_and_cannot_bootstrap() {
    let mut region = TestRegion::of(3).await;
    let emptied = region.follower().await;
    let expected = region.node(emptied).store_id();
    region.kill(emptied).await;
    std::fs::remove_dir_all(region.path(emptied)).unwrap();
    let node = region.start(emptied).await;
    let why = Exclusion::OtherDisk {
        node_id: emptied,
        expected: Some(expected),
        found: node.store_id(),
    };
    assert_eq!(wait_for_exclusion(&node).await, why);
    let alone = [region.new_node(emptied)];
    let refused = node
        .bootstrap(&alone, &bootstrap_proposal(), long_deadline())
        .await;
    assert_eq!(refused, Err(BootstrapError::Refused(why.to_string())));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_cannot_rejoin_after_all_members_change() {
    let mut region = TestRegion::of(3).await;
    let applied = write(&region.node(1), &create_key(1)).await;
    region.converge(applied.log_index).await;
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        region.start(new).await;
        region.add(new).await.unwrap();
        region.retire(old).await;
    }
    // All original members are gone. Restart their replacements, one from its snapshot alone.
    region.node(4).trigger_snapshot(long_deadline()).await.unwrap();
    for (node_id, leader) in [(4, 5), (5, 6), (6, 4)] {
        region.move_leadership(leader).await;
        region.restart(node_id).await;
        let applied = write(&region.node(leader), &pulse(node_id)).await;
        region.converge(applied.log_index).await;
    }
    region.start(1).await;
    let with_its_disk = region.add(1).await;
    region.kill(1).await;
    std::fs::remove_dir_all(region.path(1)).unwrap();
    region.start(1).await;
    let with_an_empty_disk = region.add(1).await;
    for refused in [with_its_disk, with_an_empty_disk] {
        assert!(
            matches!(&refused, Err(MembershipError::Refused(text)) if text.contains("was removed from the region")),
            "{refused:?}"
        );
    }
    // A node that joins later receives the list of removed nodes too.
    region.start(7).await;
    region.add(7).await.unwrap();
    region.move_leadership(7).await;
    let refused = region
        .node(7)
        .add_node(&region.new_node(1), long_deadline())
        .await;
    assert!(matches!(refused, Err(MembershipError::Refused(_))), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_leader_does_not_advise_removing_nodes() {
    let region = TestRegion::before_failover(3).await;
    let old = region.leader().await;
    let healthy = (1..=3).find(|id| *id != old).unwrap();
    region.cut_off(old);
    region.allow_elections();
    until("another node leads", || {
        let others = (1..=3).filter(|id| *id != old);
        others
            .map(|id| region.node(id))
            .find(|node| node.is_leader())
            .map(drop)
    })
    .await;
    let refused = region.node(old).remove_node(healthy, short_deadline()).await;
    match &refused {
        Err(MembershipError::Unconfirmed(text)) => {
            assert!(!text.contains("remove"), "{text}");
        }
        Err(MembershipError::NotLeader { .. }) => {}
        _ => panic!("{refused:?}"),
    }
}
