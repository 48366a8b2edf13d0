//! Damaged files of running nodes.

use super::*;

#[test]
fn stuck_follower_is_blamed_on_the_damaged_snapshot() {
    let mut world = World::healthy();
    let leader = world.nodes(US).next().unwrap().health.as_mut().unwrap();
    leader.stalled_members = vec![3];
    leader.snapshot_damage = Some("frame 1 has a wrong checksum".to_owned());
    world.expect(&[(Kind::SnapshotDamaged, Warning, US)]);

    world.health(US, |health| {
        health.snapshot_damage = Some("it is missing".to_owned())
    });
    world.expect(&[(Kind::SnapshotDamaged, Failing, US)]);

    world.health(US, |health| health.snapshot_damage = None);
    world.expect(&[(Kind::LogStalled, Warning, US)]);
}

#[test]
fn failing_snapshot_is_reported_unless_damage_explains_it() {
    let mut world = World::healthy();
    world.health(US, |health| {
        health.snapshot_failure = Some("permission denied".to_owned())
    });
    world.expect(&[(Kind::SnapshotFailing, Warning, US)]);

    world.health(US, |health| {
        health.snapshot_damage = Some("it is missing".to_owned())
    });
    world.expect(&[(Kind::SnapshotDamaged, Failing, US)]);
}
