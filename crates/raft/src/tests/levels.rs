//! New commands wait for the region's feature level, and binaries that are too old cannot join.

use kms_domain::Command;
use kms_domain::model::command::RaiseFeatureLevel;

use super::proposals::{bootstrap_proposal, proposal, pulse, write};
use super::region::TestRegion;
use super::timing::{long_deadline, until};
use crate::{BootstrapError, MembershipError, Node, ProposeError};

async fn raise(node: &Node, level: u32) {
    let raise = Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
    write(node, &proposal(raise)).await.reply.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposal_above_the_regions_level_is_rejected() {
    let mut region = TestRegion::new();
    let node = region.start(1).await;
    let mut first = bootstrap_proposal();
    if let Command::Bootstrap(command) = &mut first.command {
        command.feature_level = 0;
    }
    region.bootstrap_alone(1, &first).await;
    let before = node.status().last_log_index;
    let refused = [
        node.propose(&pulse(5), long_deadline()).await,
        node.propose_as_leader(&pulse(5), long_deadline()).await,
    ];
    for refused in refused {
        assert!(
            matches!(&refused, Err(ProposeError::TooNew(text)) if text.contains("needs feature level 1")),
            "{refused:?}"
        );
    }
    assert_eq!(node.status().last_log_index, before);
    raise(&node, 1).await;
    write(&node, &pulse(5)).await.reply.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binary_below_the_regions_level_cannot_join_or_start() {
    let mut region = TestRegion::new();
    region.feature_level = 2;
    let node = region.start(1).await;
    region.feature_level = 1;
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
        [2, 1]
    );
    region.start(3).await;
    region.retire(2).await;
    raise(&region.node(1), 2).await;
    let refused = region.add(3).await;
    assert!(
        matches!(&refused, Err(MembershipError::Refused(text)) if text.contains("node 3 is too old")),
        "{refused:?}"
    );
    drop(node);

    region.kill(1).await;
    let refused = region.try_start(1).await.err().unwrap().to_string();
    assert!(
        refused.contains("feature level 2, but this binary supports only level 1"),
        "{refused}"
    );
    region.feature_level = 2;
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
