//! Operators abandon replicas, including some whose regions are running or return later. The keys rotate,
//! move and are deleted without those replicas. Each abandoned copy is eventually notified and deleted, even
//! if its key was deleted long before.

use super::failover::{promote, rotate, run_rounds};
use super::restored_together::{delete, destroy, role, world};
use crate::simulation::harness::event_counts::EventCounts;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{copy, key_of};
use crate::simulation::seeds;
use kms_domain::Command;
use kms_domain::model::command::AbandonReplicas;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::RegionName;
use kms_domain::vocabulary::time::DAY_MS;

/// The number of steps between two attempts to abandon a replica. `TIMES` is the number of attempts.
const STEPS: usize = 60;
const TIMES: usize = 15;

/// The number of rounds in which all unblocked records are delivered.
const ROUNDS: usize = 30;

/// With at least this many seeds, every required event must occur.
const SEEDS_FOR_COVERAGE: usize = 100;

/// The events that the seeds must cover between them.
const REQUIRED_EVENTS: [&str; 3] = [
    "a replica was abandoned",
    "a replica was abandoned while its region was cut off",
    "a key was deleted while an abandoned replica still existed",
];

/// The notice also writes a tombstone where no copy exists, so that a record in flight cannot create the
/// replica. This test does not script that race.
#[test]
fn abandoned_replica_blocks_nothing_and_is_deleted_on_return() {
    let (seeds, mut event_counts) = (seeds(), EventCounts::default());
    for seed in &seeds {
        event_counts.add(&run(*seed));
    }
    if seeds.len() >= SEEDS_FOR_COVERAGE {
        event_counts.assert_has(&REQUIRED_EVENTS);
    }
}

/// The successor abandons the copy of the lost primary. That region returns and acknowledges the notice
/// before its own claim arrives. The claim makes it a replica again, so rotations wait until it follows the
/// successor. The successor must keep its handover proofs while the copy is listed as lost, so that the copy
/// can verify the new epoch.
#[test]
fn abandoned_former_primary_follows_its_successor_on_return() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    promote(&mut world, 0, [2, 1]);
    let (region, keys) = (world.regions[0].name.clone(), vec![key]);
    let abandon = Command::AbandonReplicas(AbandonReplicas { region, keys });
    world.propose_now(2, abandon).unwrap();
    world.heal(NetworkQuality::RELIABLE);
    world.learn_resolution(0);
    world.deliver_due(2, 0);
    world.deliver_due(2, 1);
    run_rounds(&mut world);
    let material = rotate(&mut world, 2, key);
    run_rounds(&mut world);
    let copy_in = |here: usize| world.regions[here].state.key(&key).unwrap();
    assert_eq!(copy_in(2).current_material, Some(material));
    assert_eq!(role(&world, 0, &key), Some(Role::Replica));
    assert!(copy_in(0).deletion.is_some());
}

#[test]
fn abandoned_former_primary_stops_seeking_the_role_of_a_deleted_key() {
    for awaits_replicas in [false, true] {
        let mut world = world(1, 3);
        let key = key_of(&mut world, 0);
        if awaits_replicas {
            delete(&mut world, 0, &key);
        }

        promote(&mut world, 0, [2, 1]);
        let (region, keys) = (world.regions[0].name.clone(), vec![key]);
        let abandon = Command::AbandonReplicas(AbandonReplicas { region, keys });
        world.propose_now(2, abandon).unwrap();
        let incarnation = copy(&world, 0, &key).incarnation;
        world.regions[0].abandoned_copies.insert((key, incarnation));

        for here in [1, 2] {
            destroy(&mut world, here, &key);
            run_rounds(&mut world);
        }

        world.heal(NetworkQuality::RELIABLE);
        run_rounds(&mut world);
        let returned = &world.regions[0].state;
        assert!(returned.has_settled());
        assert!(returned.key(&key).unwrap().deletion.is_some());

        world.now_ms += 31 * DAY_MS;
        world.converge();
        assert_eq!(role(&world, 0, &key), None);
    }
}

fn run(seed: u64) -> EventCounts {
    let mut world = World::new(seed, 2 + (seed % 3) as usize, NetworkQuality::UNRELIABLE);
    for _ in 0..TIMES {
        for _ in 0..STEPS {
            world.step(5);
        }
        abandon(&mut world);
        count_deleted_keys(&mut world);
    }
    world.heal(NetworkQuality::RELIABLE);
    // Abandoned copies are deleted after their waiting periods.
    for _ in 0..4 {
        (0..ROUNDS).for_each(|_| {
            world.round();
        });
        world.now_ms += 31 * DAY_MS;
    }
    world.converge();
    world.assert_converged();
    for region in &world.regions {
        for (key, incarnation) in &region.abandoned_copies {
            let copy = region.state.key(key).and_then(|key| key.multi_region.as_deref());
            let still_exists = copy.is_some_and(|copy| copy.incarnation == *incarnation);
            assert!(
                !still_exists,
                "seed {seed}: {} keeps an abandoned copy of {key}",
                region.name
            );
        }
    }
    world.event_counts.clone()
}

/// Abandons a random replica, favouring those in regions that are cut off.
fn abandon(world: &mut World) {
    let here = world.prng.below(world.regions.len());
    let there = world.prng.below(world.regions.len());
    let (cut_off, name) = (world.regions[there].cut_off, world.regions[there].name.clone());
    if here == there || (!cut_off && world.prng.chance(60)) {
        return;
    }
    let state = world.regions[here].state.clone();
    let keys: Vec<KeyName> = state
        .keys()
        .filter(|key| state.check_abandonment(key, &name).is_ok())
        .map(|key| key.name)
        .collect();
    let Some(key) = world.prng.pick(&keys).copied() else {
        return;
    };
    let copy = state.key(&key).and_then(|key| key.multi_region.as_deref());
    let incarnation = copy.unwrap().replicas.get(&name).unwrap().incarnation;
    world.regions[there].abandoned_copies.insert((key, incarnation));
    world.event_counts.count("a replica was abandoned");
    if cut_off {
        world
            .event_counts
            .count("a replica was abandoned while its region was cut off");
    }
    let command = AbandonReplicas {
        region: name,
        keys: vec![key],
    };
    world
        .propose_now(here, Command::AbandonReplicas(command))
        .unwrap();
}

/// Counts an event if a primary was deleted while an abandoned copy of its key still exists.
fn count_deleted_keys(world: &mut World) {
    let abandoned_elsewhere = |name: &RegionName| {
        let regions = world.regions.iter();
        regions
            .filter(|region| region.name != *name)
            .flat_map(|region| region.abandoned_copies.iter().map(move |(key, _)| (region, key)))
            .filter(|(region, key)| region.has_multi_region(key) && region.is_abandoned(key))
            .map(|(_, key)| *key)
            .collect::<Vec<_>>()
    };
    let mut ended = 0;
    for region in &world.regions {
        for key in abandoned_elsewhere(&region.name) {
            let was_primary = |stamp: &RegionName| *stamp == region.name;
            let tombstone = region.state.tombstone(&key);
            ended += usize::from(tombstone.is_some_and(|t| was_primary(&t.stamp.epoch.region)));
        }
    }
    if ended > 0 {
        world
            .event_counts
            .count("a key was deleted while an abandoned replica still existed");
    }
}
