//! The steps back to health. `tests/tests/recovery/recover.rs` carries them out.

use super::*;

impl World {
    /// Three regions whose nodes and members name their disks.
    fn with_disks() -> Self {
        let mut world = Self::healthy();
        for region in [US, EU, AP] {
            for node in world.nodes(region) {
                node.store_id = format!("disk-{}", node.node_id);
                for member in &mut node.members {
                    member.store_id = format!("disk-{}", member.node_id);
                }
            }
        }
        world
    }

    fn empty(&mut self, region: &str, ids: &[u64]) {
        for node in self.nodes(region) {
            if ids.contains(&node.node_id) {
                *node = RegionStatusResponse {
                    cluster: node.cluster.clone(),
                    region: node.region.clone(),
                    node_id: node.node_id,
                    store_id: format!("new-{}", node.node_id),
                    newest_feature_level: node.newest_feature_level,
                    health: Some(NodeHealth::default()),
                    ..RegionStatusResponse::default()
                };
            }
            for member in node
                .members
                .iter_mut()
                .filter(|member| ids.contains(&member.node_id))
            {
                member.last_heard_ms = Some(60_000);
            }
        }
    }

    fn plan(&self) -> Vec<(Action, Option<Decision>)> {
        let steps = diagnose(&self.0).plan.into_iter();
        steps.map(|step| (step.action, step.decision)).collect()
    }
}

#[test]
fn healthy_cluster_has_no_plan() {
    assert_eq!(World::with_disks().plan(), []);
}

#[test]
fn empty_node_replaces_its_old_disk_only_after_a_decision() {
    let mut world = World::with_disks();
    world.empty(US, &[3]);
    let expected = (Action::AddNode { node_id: 3 }, Some(Decision::DisksAreGone));
    assert_eq!(world.plan()[0], expected);
}

#[test]
fn empty_site_is_restored_before_it_is_paired_and_readmitted() {
    let mut world = World::with_disks();
    world.empty(US, &[1, 2, 3]);
    for from in [EU, AP] {
        world.silence(from, US, 250_000);
    }

    let plan = world.plan();
    assert_eq!(
        plan[0],
        (Action::Restore { node_id: 1 }, Some(Decision::DisksAreGone))
    );
    assert_eq!(plan[1], (Action::AddNode { node_id: 2 }, None));
    assert!(matches!(plan[3], (Action::Pair { .. }, None)), "{plan:?}");
    assert!(matches!(plan[5], (Action::Readmit { .. }, None)), "{plan:?}");
}

#[test]
fn restore_prefers_a_later_term_to_a_longer_log() {
    let mut world = World::with_disks();
    world.empty(US, &[3]);
    world.health(US, |health| health.has_quorum = false);
    for from in [EU, AP] {
        world.silence(from, US, 250_000);
    }

    // Nodes 4 and 5 are gone too, so two disks are no majority.
    for node in world.nodes(US).take(2) {
        let lost = [4, 5].map(|node_id| Member {
            node_id,
            voter: true,
            ..Member::default()
        });
        node.members.extend(lost);
        (node.last_log_term, node.last_log_index) = (Some(node.node_id), 100 - node.node_id);
    }
    assert_eq!(world.plan()[0].0, Action::Restore { node_id: 2 });
}

#[test]
fn empty_nodes_are_not_restored_while_the_other_sites_reach_the_real_ones() {
    let mut world = World::with_disks();
    world.empty(US, &[1, 2, 3]);
    let plan = world.plan();
    assert!(
        !plan
            .iter()
            .any(|(action, _)| matches!(action, Action::Restore { .. })),
        "{plan:?}"
    );
}

#[test]
fn failover_needs_a_decision_only_without_a_majority() {
    let fail_over = |lost: &[&str]| Action::FailOver {
        lost: lost.iter().map(ToString::to_string).collect(),
        to: EU.to_owned(),
    };
    let mut world = World::with_disks();
    world.kill(US);
    assert_eq!(world.plan(), [(fail_over(&[US]), None), (Action::ByHand, None)]);

    world.kill(AP);
    assert_eq!(
        world.plan()[0],
        (fail_over(&[US, AP]), Some(Decision::BreakGlass))
    );
}

#[test]
fn region_that_rejects_the_operator_gets_no_steps() {
    let mut world = World::with_disks();
    world.fail_nodes(US, &NodeError::Denied("bad certificate".to_owned()));
    assert_eq!(world.plan(), []);
}

#[test]
fn restored_site_stays_fenced_while_another_region_cannot_be_queried() {
    let errors = [NodeError::Denied, NodeError::Unreachable];
    for error in errors.map(|error| error("no".to_owned())) {
        let mut world = World::with_disks();
        world.restore(US, "NO_PEERS");
        world.health(US, |health| health.peers.clear());
        world.fail_nodes(EU, &error);
        world.fail_nodes(AP, &error);
        assert!(!world.plan().contains(&(Action::Unfence, None)));
    }
}

#[test]
fn missing_council_is_formed_before_the_readmission() {
    let mut world = World::with_disks();
    for region in [US, EU, AP] {
        world.health(region, |health| {
            health.council_resolution = 0;
            health
                .peers
                .iter_mut()
                .for_each(|peer| peer.council_member = false);
        });
    }
    world.restore(US, "NOT_READMITTED");
    for from in [EU, AP] {
        world.view(from, US, |peer| peer.incarnation = "second".to_owned());
    }

    let plan = world.plan();
    assert!(matches!(plan[0], (Action::FormCouncil { .. }, None)), "{plan:?}");
    assert!(matches!(plan[1], (Action::Readmit { .. }, None)), "{plan:?}");

    // The first council needs every vote.
    world.kill(AP);
    assert_eq!(world.plan()[0], (Action::ByHand, None));
}
