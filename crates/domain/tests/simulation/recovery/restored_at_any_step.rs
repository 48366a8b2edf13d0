//! One key is created, replicated, rotated, moved and deleted. After every step of that history, each region
//! is restored to each of its earlier states.

use super::restored_together::{delete, world};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::begin_move;
use kms_domain::model::command::RotateKey;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::{Command, State};

const REGIONS: usize = 3;

#[test]
fn restore_from_any_step_to_any_earlier_step_converges() {
    let steps = key_lifecycle();
    for here in 0..REGIONS {
        let mut backups: Vec<(usize, &State)> = Vec::new();
        for (lost_at, world) in steps.iter().enumerate() {
            let state = &world.regions[here].state;
            if backups.last().is_none_or(|(_, last)| *last != state) {
                backups.push((lost_at, state));
            }
            for (taken_at, backup) in &backups {
                eprintln!("restoring region {here} from step {lost_at} to step {taken_at}");
                restore(world.fork(), here, backup);
            }
        }
    }
}

fn restore(mut world: World, here: usize, backup: &State) {
    let others: Vec<usize> = (0..REGIONS).filter(|other| *other != here).collect();
    world.restore(here, backup);
    world.heal(NetworkQuality::RELIABLE);
    world.pair_again(here, &others);
    others.iter().for_each(|other| world.deliver_due(*other, here));
    world.readmit(here, &others, Vec::new());
    world.recover_and_converge(&[here]);
}

/// Runs the key's lifecycle, and returns a copy of the world after each step.
fn key_lifecycle() -> Vec<World> {
    let mut world = world(1, REGIONS);
    let mut steps = vec![world.fork()];
    let Command::CreateKey(create) = world.create_key(0) else {
        unreachable!("create_key returns CreateKey");
    };
    let key = create.name;
    world.propose_now(0, Command::CreateKey(create)).unwrap();
    replicate_stepwise(&mut world, &mut steps);
    for there in 1..REGIONS {
        let replicate = world.replicate_key(key, world.regions[there].name.clone());
        world.propose_now(0, replicate).unwrap();
        replicate_stepwise(&mut world, &mut steps);
    }
    let material = world.material(0);
    let rotate = Command::RotateKeyOnDemand(RotateKey { key, material });
    world.propose_now(0, rotate).unwrap();
    replicate_stepwise(&mut world, &mut steps);
    begin_move(&mut world, &key, 0, 1);
    replicate_stepwise(&mut world, &mut steps);
    for here in [2, 0, 1] {
        delete(&mut world, here, &key);
        steps.push(world.fork());
        for _ in 0..2 {
            world.now_ms += 31 * DAY_MS;
            world.pulse(here);
            replicate_stepwise(&mut world, &mut steps);
        }
        assert!(world.regions[here].state.key(&key).is_none());
    }
    steps
}

/// Delivers all due shipments, and saves a copy of the world after each message.
fn replicate_stepwise(world: &mut World, steps: &mut Vec<World>) {
    steps.push(world.fork());
    let pairs = || (0..REGIONS).flat_map(|here| (0..REGIONS).map(move |there| (here, there)));
    while pairs().any(|(here, there)| world.drive_all(here, there) > 0) {
        while !world.network.is_empty() {
            world.deliver();
            (0..REGIONS).for_each(|here| world.commit_all(here));
            steps.push(world.fork());
        }
    }
}
