//! A region is raised to the floor, and binaries that are too old take no part in it.

use kms_domain::Command;
use kms_domain::Proposal;
use kms_domain::model::command::RaiseFeatureLevel;
use kms_proto::floor::OLDEST_SERVED_LEVEL as FLOOR;

use super::proposals::{bootstrap_proposal, proposal, pulse, write};
use super::region::{TestRegion, open_disk};
use super::timing::{long_deadline, until};
use crate::{BootstrapError, MembershipError, Node, stored_region_level};

async fn raise(node: &Node, level: u32) {
    let raise = Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
    write(node, &proposal(raise)).await.reply.unwrap();
}

fn bootstrap_at(level: u32) -> Proposal {
    let mut first = bootstrap_proposal();
    if let Command::Bootstrap(command) = &mut first.command {
        command.feature_level = level;
    }
    first
}

fn level_of(node: &Node) -> Option<u32> {
    Some(node.view().state.region()?.feature_level)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_raises_an_old_region_to_the_floor_at_once() {
    let mut region = TestRegion::new();
    region.settings.raise_feature_level_after_s = 0;
    let node = region.start(1).await;
    region.bootstrap_alone(1, &bootstrap_at(1)).await;

    node.await_floor().await;
    assert_eq!(level_of(&node), Some(FLOOR));
    assert_eq!(node.why_below_floor(), None);
    write(&node, &pulse(5)).await.reply.unwrap();
    node.read(long_deadline()).await.unwrap();

    drop(node);
    region.kill(1).await;
    let disk = open_disk(&region.path(1), 1).await;
    assert_eq!(stored_region_level(&disk).unwrap(), Some(FLOOR));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binary_below_the_regions_level_cannot_join_or_start() {
    let mut region = TestRegion::new();
    region.feature_level = FLOOR + 1;
    let node = region.start(1).await;
    region.feature_level = FLOOR;
    region.start(2).await;
    let both = [1, 2].map(|id| region.new_node(id));
    let refused = node
        .bootstrap(&both, &bootstrap_proposal(), long_deadline())
        .await;
    assert!(
        matches!(&refused, Err(BootstrapError::Refused(text)) if text.contains("node 2 runs an older version")),
        "{refused:?}"
    );
    region.bootstrap_alone(1, &bootstrap_proposal()).await;

    // The older node can join while the region is at a level that both support.
    region.add(2).await.unwrap();
    let levels = region.node(1).feature_levels().await.unwrap();
    assert_eq!(
        levels
            .values()
            .map(|member| member.feature_level)
            .collect::<Vec<_>>(),
        [FLOOR + 1, FLOOR]
    );
    region.start(3).await;
    region.retire(2).await;
    raise(&region.node(1), FLOOR + 1).await;
    let refused = region.add(3).await;
    assert!(
        matches!(&refused, Err(MembershipError::Refused(text)) if text.contains("node 3 is too old")),
        "{refused:?}"
    );
    drop(node);

    region.kill(1).await;
    let refused = region.try_start(1).await.err().unwrap().to_string();
    assert!(
        refused.contains(&format!(
            "feature level {}, but this binary supports only level {FLOOR}",
            FLOOR + 1
        )),
        "{refused}"
    );
    region.feature_level = FLOOR + 1;
    region.start(1).await;
    write(&region.node(1), &pulse(5)).await.reply.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn feature_level_query_names_the_unresponsive_member() {
    let mut region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let silent = (1..=3).find(|id| *id != leader).unwrap();
    region.kill(silent).await;
    let refused = region.node(leader).feature_levels().await.unwrap_err();
    assert!(
        refused.contains(&format!("node {silent} did not report")),
        "{refused}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn automatic_level_raise_follows_the_configured_delay() {
    let mut region = TestRegion::new();
    let mut nodes = Vec::new();
    for (node_id, after_s) in [(1, 0), (2, 86_400), (3, 1)] {
        region.settings.raise_feature_level_after_s = after_s;
        nodes.push(region.start(node_id).await);
    }
    until("the node that started last agrees", || {
        nodes[2].raises_feature_level().then_some(())
    })
    .await;
    assert!(!nodes[0].raises_feature_level());
    assert!(!nodes[1].raises_feature_level());
}
