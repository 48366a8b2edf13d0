//! Regions, peers and nodes below the floor, and an observer that is older than the nodes.

use kms_proto::admin::v1::NodeSeals;
use kms_proto::floor::upgrade_step;

use super::*;
use crate::{LinkState, Question, layout};

const OLD_LEVEL: u32 = OLDEST_SERVED_LEVEL - 1;

impl World {
    /// Puts a region below the floor, with binaries that support up to `newest_level`. Its peers reject it, and it
    /// cannot reach them.
    fn lower(&mut self, region: &str, newest_level: u32) {
        for node in self.nodes(region) {
            node.feature_level = OLD_LEVEL;
            node.newest_feature_level = newest_level;
            node.software_version = "0.0.9".to_owned();
        }
        for other in [US, EU, AP] {
            self.silence(region, other, 250_000);
            self.view(other, region, |peer| {
                peer.feature_level = Some(OLD_LEVEL);
                peer.problem = Some("it is too old".to_owned());
                peer.lag_ms = Some(600_000);
            });
        }
    }

    /// Checks that us-east-1 needs an upgrade, and that nothing else is concluded from that.
    #[track_caller]
    fn expect_only_upgrade(&self) -> Problem {
        let mut report = self.expect(&[(Kind::UpgradeRequired, Failing, US)]);
        assert_eq!(report.severity, Failing);
        assert_eq!(report.problems_of_context(EU).len(), 1);

        // Without a step, `kmsctl recover` would say that there is nothing to recover.
        let steps = report
            .plan
            .iter()
            .map(|step| (step.region.as_str(), &step.action));
        assert_eq!(Vec::from_iter(steps), [(US, &crate::Action::ByHand)]);
        assert!(report.plan[0].description.starts_with("Upgrade us-east-1"));

        let index = report
            .regions
            .iter()
            .position(|region| region.region == US)
            .unwrap();
        let summary = &report.regions[index];
        assert_eq!((summary.quorum, summary.fenced, summary.disk), (None, None, None));
        assert!(
            summary
                .answers
                .iter()
                .all(|answer| answer.question != Question::Now)
        );

        let drawn = layout(&self.0).remove(index);
        assert!(drawn.is_up && drawn.is_below_floor);
        report.problems.remove(0)
    }
}

/// Makes a node one of this release that has found no majority.
fn upgrade_alone(node: &mut RegionStatusResponse) {
    node.newest_feature_level = OLDEST_SERVED_LEVEL + 1;
    node.leader_id = None;
    node.not_serving_reason = Some("it waits".to_owned());
    node.health.as_mut().unwrap().has_quorum = false;
}

fn seal(node: &mut RegionStatusResponse) {
    node.feature_level = 0;
    node.incarnation.clear();
    node.health = None;
    node.seals = Some(NodeSeals {
        sealed: true,
        sealed_cause: Some("no seal opens".to_owned()),
        ..NodeSeals::default()
    });
}

#[test]
fn old_binaries_show_only_their_version_and_the_step() {
    let variants: [fn(&mut RegionStatusResponse); 5] = [
        |_| (),
        |node| (node.newest_feature_level, node.health) = (0, None),
        |node| node.health.as_mut().unwrap().disk_full = true,
        |node| node.incarnation.clear(),
        seal,
    ];
    for change in variants {
        let mut world = World::healthy();
        world.lower(US, OLD_LEVEL);
        world.nodes(US).for_each(change);

        let problem = world.expect_only_upgrade();
        assert!(problem.summary.contains("node 3 runs 0.0.9"), "{problem:?}");
        assert!(problem.advice.contains(&upgrade_step(US)), "{problem:?}");

        let summary = diagnose(&world.0).regions.remove(0);
        assert_eq!((summary.nodes_reachable, summary.nodes_queried), (3, 3));
        assert_eq!(summary.builds[0].version, "0.0.9");
    }
}

#[test]
fn previous_release_at_a_low_level_needs_only_a_raise() {
    let mut world = World::healthy();
    world.lower(US, OLDEST_SERVED_LEVEL);
    assert_eq!(
        world.expect_only_upgrade().advice,
        "Run `kmsctl -c us-east-1 region raise-feature-level`."
    );

    // That command cannot work without one of the members.
    world.context(US).nodes[2].result = Err(NodeError::Unreachable("connection refused".to_owned()));
    let problem = world.expect_only_upgrade();
    assert!(
        problem.summary.contains("No status from https://us-east-1-3"),
        "{problem:?}"
    );
    assert!(problem.advice.contains(&upgrade_step(US)), "{problem:?}");
}

#[test]
fn upgraded_node_among_old_ones_can_be_rolled_back() {
    let mut world = World::healthy();
    world.lower(US, OLD_LEVEL);
    world.nodes(US).take(1).for_each(upgrade_alone);
    let advice = world.expect_only_upgrade().advice;
    assert!(
        advice.contains("Upgrade the other nodes") && advice.contains("roll back node 1"),
        "{advice}"
    );

    // With --endpoint, the old nodes are not queried.
    world.context(US).nodes.truncate(1);
    let advice = world.expect_only_upgrade().advice;
    assert!(
        advice.contains("start the other nodes, or roll back node 1"),
        "{advice}"
    );
}

#[test]
fn sealed_nodes_that_delay_the_raise_are_reported() {
    let mut world = World::healthy();
    world.lower(US, OLD_LEVEL);
    world.nodes(US).for_each(upgrade_alone);
    world.nodes(US).skip(1).for_each(seal);

    world.expect(&[
        (Kind::UpgradeRequired, Failing, US),
        (Kind::NodeSealed, Warning, US),
    ]);
}

#[test]
fn node_without_the_current_level_does_not_lower_its_region() {
    let mut world = World::healthy();
    world.nodes(US).last().unwrap().feature_level = OLD_LEVEL;
    world.expect(&[]);

    world.nodes(US).last().unwrap().incarnation.clear();
    world.expect(&[]);

    world.nodes(US).skip(2).for_each(seal);
    world.expect(&[(Kind::NodeSealed, Warning, US)]);
}

#[test]
fn old_node_in_an_upgraded_region_is_not_called_down() {
    let mut world = World::healthy();
    for node in world.nodes(US) {
        node.members[2].last_heard_ms = None;
    }
    let old = world.nodes(US).last().unwrap();
    (old.feature_level, old.newest_feature_level) = (OLD_LEVEL, OLD_LEVEL);
    old.not_serving_reason = Some("it has no leader".to_owned());

    let report = world.expect(&[(Kind::UpgradeRequired, Failing, US)]);
    assert_eq!(
        report.problems[0].advice,
        "Upgrade node 3 to the release of the other nodes."
    );
    assert_eq!(report.regions[0].quorum, Some(true));
}

#[test]
fn node_that_was_left_behind_does_not_hide_an_outage() {
    let mut world = World::healthy();
    let old = world.nodes(US).last().unwrap();
    (old.feature_level, old.newest_feature_level) = (OLD_LEVEL, OLD_LEVEL);
    old.health.as_mut().unwrap().has_quorum = false;

    for node in &mut world.context(US).nodes[..2] {
        node.result = Err(NodeError::Unreachable("connection refused".to_owned()));
    }
    for peer in [EU, AP] {
        world.silence(peer, US, 250_000);
        world.view(peer, US, |view| view.feature_level = Some(OLDEST_SERVED_LEVEL));
    }

    let report = diagnose(&world.0);
    assert!(
        matches!(report.plan[0].action, crate::Action::FailOver { .. }),
        "{report:#?}"
    );
    let problems = Vec::from_iter(report.problems.iter().map(|problem| problem.code));
    assert!(
        problems.contains(&Kind::UpgradeRequired) && problems.contains(&Kind::RegionUnreachable),
        "{problems:?}"
    );
}

#[test]
fn old_peer_is_named_although_it_cannot_be_queried() {
    let mut world = World::healthy();
    world.lower(US, OLD_LEVEL);
    world.disconnect(US);
    world.expect_only_upgrade();

    world.0.contexts.retain(|context| context.name != US);
    let problem = world.expect_only_upgrade();
    assert!(problem.advice.contains(&upgrade_step(US)), "{problem:?}");

    let links = layout(&world.0).remove(0).links;
    assert!(links.iter().any(|(_, state)| *state == LinkState::BelowFloor));

    // A node of the previous release reports no level, and replicates to the old peer.
    world.view(AP, US, |peer| (peer.feature_level, peer.problem) = (None, None));
    world.expect_only_upgrade();
}

#[test]
fn old_peer_that_has_stopped_can_be_failed_over() {
    let mut world = World::healthy();
    world.lower(US, OLD_LEVEL);
    world.kill(US);

    let report = world.expect(&[(Kind::RegionUnreachable, Failing, US)]);
    assert!(suggests_failover(&report.problems[0]));
}

#[test]
fn old_peer_is_never_declared_lost_with_another_region() {
    let mut world = World::healthy();
    world.lower(US, OLD_LEVEL);
    world.kill(AP);

    let report = world.expect(&[
        (Kind::UpgradeRequired, Failing, US),
        (Kind::RegionUnreachable, Failing, AP),
    ]);
    assert!(!report.problems.iter().any(suggests_failover), "{report:#?}");
}

#[test]
fn old_partner_that_broke_the_glass_is_upgraded_first() {
    let mut world = World::healthy();
    world.lower(US, OLD_LEVEL);
    world.health(EU, |health| health.superseded_by = Some(US.to_owned()));

    let report = world.expect(&[
        (Kind::SplitBrain, Failing, EU),
        (Kind::UpgradeRequired, Failing, US),
    ]);
    assert!(!report.problems.iter().any(suggests_failover), "{report:#?}");
}

#[test]
fn observer_is_told_to_upgrade_only_for_a_newer_release() {
    for (version, is_newer) in [
        ("1.8.0", false),
        ("1.9.7", false),
        ("1.10.0", true),
        ("2.0.0-rc.1", true),
    ] {
        let mut world = World::healthy();
        world.0.own_version = "1.9.1".to_owned();
        for node in world.nodes(US) {
            node.software_version = version.to_owned();
        }

        if is_newer {
            let report = world.expect(&[(Kind::UpgradeRequired, Warning, US)]);
            assert!(report.problems[0].advice.starts_with("Upgrade kmsctl"));
        } else {
            world.expect(&[]);
        }
    }
}
