//! A region that serves nothing, or cannot commit changes, is never reported as a mere warning.

use super::{AP, EU, Failing, Kind, US, Warning, World, diagnose};
use crate::contexts_with_stale_heartbeats;

#[test]
fn only_a_heartbeat_after_the_failed_query_vouches_for_a_region() {
    let stale =
        |world: &World, waited_ms| Vec::from_iter(contexts_with_stale_heartbeats(&world.0, waited_ms));
    let mut world = World::healthy();
    assert!(stale(&world, 0).is_empty());

    // The peers last heard from the region 300 ms ago.
    world.disconnect(US);
    assert_eq!(stale(&world, 200), [AP, EU]);
    assert!(stale(&world, 500).is_empty());

    world.kill(US);
    assert!(stale(&world, 0).is_empty());
}

#[test]
fn nodes_without_quorum_outweigh_the_heartbeats_of_peers() {
    let mut world = World::healthy();
    world.health(US, |health| health.has_quorum = false);
    world.expect(&[(Kind::NoQuorum, Failing, US)]);

    // The two nodes that were not queried may be the majority that the peers reach.
    world.context(US).nodes.truncate(1);
    world.expect(&[(Kind::UnreachableFromHere, Warning, US)]);
}

#[test]
fn nodes_that_do_not_serve_are_failing_once_no_majority_serves() {
    let mut world = World::healthy();
    for (count, severity) in [(1, Warning), (2, Failing), (3, Failing)] {
        for node in world.nodes(US).take(count) {
            node.not_serving_reason = Some("the disk of /data does not complete writes".to_owned());
        }
        world.expect(&[(Kind::NodeNotServing, severity, US)]);
    }
}

/// The effect and the advice of the first problem of this kind.
fn explanation(world: &World, kind: Kind) -> String {
    let problems = diagnose(&world.0).problems;
    let problem = problems.iter().find(|problem| problem.code == kind).unwrap();
    format!("{} {}", problem.effect, problem.advice)
}

#[test]
fn each_stage_of_an_outage_names_the_serving_stand_in() {
    let mut world = World::healthy();
    world.health(EU, |health| {
        health.stand_in_partners.insert(US.to_owned(), true);
        health.standing_in_for = vec![US.to_owned()];
        health.balancer_check_age_ms = Some(400);
    });

    world.restore(US, "NOT_READMITTED");
    assert!(explanation(&world, Kind::Fenced).starts_with("eu-west-1 serves its callers"));

    world.kill(US);
    assert!(explanation(&world, Kind::RegionUnreachable).contains("Fail over only if"));

    world.view(EU, US, |peer| peer.lost = true);
    assert!(explanation(&world, Kind::FailedOver).starts_with("eu-west-1 serves its callers"));
}

#[test]
fn outage_of_a_witness_fails_no_call() {
    let mut world = World::healthy();
    world.health(AP, |health| health.witness = true);

    world.silence(US, AP, 250_000);
    assert!(explanation(&world, Kind::PeerLinkDown).contains("no call fails"));

    world.health(AP, |health| health.has_quorum = false);
    assert!(explanation(&world, Kind::NoQuorum).contains("no call fails"));
}
