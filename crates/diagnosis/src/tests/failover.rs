//! When a region that does not respond should be failed over, and when it should not.

use super::*;

#[test]
fn dead_region_gets_one_problem_with_failover_command() {
    let mut world = World::healthy();
    world.kill(US);
    world.view(EU, US, |peer| peer.lag_ms = Some(250_000));
    let report = world.expect(&[(Kind::RegionUnreachable, Failing, US)]);
    let problem = &report.problems[0];
    assert_eq!(
        problem.summary,
        "us-east-1 has been unreachable for 4 minutes. Most changes to 5 keys and 1 account must wait for it, or for a failover."
    );
    assert!(
        problem
            .effect
            .ends_with("eu-west-1 and ap-southeast-1 if they have a copy there. The others are unavailable.")
    );
    assert_eq!(problem.commands, ["kmsctl -c eu-west-1 recover"]);
    assert_eq!(report.regions[0].region, US);
    assert_eq!(report.problems_of_context(AP).len(), 1);
}

#[test]
fn commands_use_context_names_config_and_quoting() {
    let mut world = World::healthy();
    world.kill(US);
    world.context(US).name = "prod-us-east-1".to_owned();
    world.context(AP).name = "it's asia".to_owned();
    world.0.preferred_context = Some("it's asia".to_owned());
    world.0.config_path = Some("/etc/$x.toml".to_owned());
    let report = world.expect(&[(Kind::RegionUnreachable, Failing, US)]);
    assert_eq!(
        report.problems[0].commands,
        [r"kmsctl --config '/etc/$x.toml' -c 'it'\''s asia' recover"]
    );
}

#[test]
fn no_failover_while_any_peer_reaches_the_region() {
    let mut world = World::healthy();
    world.disconnect(US);
    world.expect(&[(Kind::UnreachableFromHere, Warning, US)]);
    world.silence(EU, US, 250_000);
    let expected = [
        (Kind::UnreachableFromHere, Warning, US),
        (Kind::PeerLinkDown, Warning, US),
    ];
    assert!(!world.expect(&expected).problems.iter().any(suggests_failover));
}

#[test]
fn region_that_answers_only_heartbeats_is_failed_over() {
    let mut world = World::healthy();
    world.disconnect(US);
    for from in [EU, AP] {
        world.view(from, US, |peer| peer.outage = Some("its disk hangs".to_owned()));
    }

    let report = world.expect(&[(Kind::RegionUnreachable, Failing, US)]);
    assert!(
        report.problems[0]
            .summary
            .ends_with("serves no call: its disk hangs.")
    );
    assert!(matches!(report.plan[0].action, Action::FailOver { .. }));
}

#[test]
fn no_failover_while_a_follower_reaches_the_region() {
    let mut world = World::healthy();
    world.kill(US);
    *world.nodes(EU).last().unwrap() = healthy_node(EU, 3);
    world.expect(&[
        (Kind::UnreachableFromHere, Warning, US),
        (Kind::PeerLinkDown, Warning, US),
    ]);
}

#[test]
fn no_failover_without_evidence_from_every_peer() {
    let changes: [fn(&mut World); 3] = [
        |world| world.0.contexts.retain(|context| context.name != AP),
        |world| world.silence(AP, US, 2_000),
        |world| {
            [EU, AP]
                .into_iter()
                .for_each(|from| world.view(from, US, |peer| peer.council_member = false))
        },
    ];
    for change in changes {
        let mut world = World::healthy();
        world.kill(US);
        change(&mut world);
        let report = world.expect(&[(Kind::RegionUnreachable, Failing, US)]);
        assert!(!suggests_failover(&report.problems[0]), "{report:#?}");
    }
}

#[test]
fn losing_the_majority_suggests_break_glass() {
    let mut world = World::healthy();
    world.kill(US);
    world.kill(AP);
    let report = world.expect(&[
        (Kind::RegionUnreachable, Failing, US),
        (Kind::RegionUnreachable, Failing, AP),
    ]);
    assert_eq!(report.problems[0].commands, ["kmsctl -c eu-west-1 recover"]);
    assert_eq!(report.plan[0].decision, Some(Decision::BreakGlass));
}

#[test]
fn observer_without_network_fails_without_commands() {
    let mut world = World::healthy();
    [US, EU, AP]
        .into_iter()
        .for_each(|region| world.disconnect(region));
    let report = world.expect(&[US, EU, AP].map(|region| (Kind::RegionUnreachable, Failing, region)));
    assert!(report.problems.iter().all(|problem| problem.commands.is_empty()));
}

#[test]
fn failed_over_region_is_only_a_warning() {
    let mut world = World::healthy();
    world.kill(US);
    world.view(EU, US, |peer| peer.lost = true);
    world.expect(&[(Kind::FailedOver, Warning, US)]);
}

#[test]
fn failed_over_region_fails_while_it_serves_in_isolation() {
    let mut world = World::healthy();
    world.silence(EU, US, 60_000);
    world.silence(AP, US, 60_000);
    world.view(EU, US, |peer| peer.lost = true);
    world.expect(&[(Kind::FailedOver, Failing, US)]);
}

#[test]
fn dead_context_of_another_cluster_is_not_hidden() {
    let mut world = World::healthy();
    world.disconnect(US);
    world.context(US).name = "staging-us-east-1".to_owned();
    world.expect(&[(Kind::RegionUnreachable, Failing, "staging-us-east-1")]);
}

#[test]
fn region_restored_from_before_pairing_is_not_told_to_unfence() {
    let mut world = World::healthy();
    world.restore(US, "NO_PEERS");
    world.health(US, |health| health.peers.clear());
    world.silence(EU, US, 500);
    world.silence(AP, US, 500);
    let report = world.expect(&[(Kind::Fenced, Failing, US)]);
    let actions: Vec<_> = report.plan.iter().map(|step| &step.action).collect();
    assert!(!actions.contains(&&Action::Unfence), "{actions:?}");
    assert!(
        actions
            .iter()
            .any(|action| matches!(action, Action::Readmit { .. }))
    );
}

#[test]
fn isolated_region_fails_without_failover_command() {
    let mut world = World::healthy();
    world.silence(EU, US, 60_000);
    world.silence(AP, US, 60_000);
    assert!(!suggests_failover(
        &world.expect(&[(Kind::PeerLinkDown, Failing, US)]).problems[0]
    ));
}
