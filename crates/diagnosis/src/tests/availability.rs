//! A region that serves nothing, or cannot commit changes, is never reported as a mere warning.

use super::{Failing, Kind, US, Warning, World};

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
