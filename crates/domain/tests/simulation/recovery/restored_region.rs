//! A region is restored to an older state amid random faults. It ships nothing until it is readmitted,
//! because it may have forgotten a role that it gave away, an epoch that it promised or a replica that it
//! deleted. It then catches up with its peers.

use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, key_of};
use crate::simulation::multi_region::imported_keys::imported_everywhere;
use crate::simulation::seeds;

/// The number of steps in each phase: before the backup, from the backup to the restore, before readmission,
/// and after readmission.
const STEPS: [usize; 4] = [400, 400, 300, 600];
/// The region that is restored.
const RESTORED: usize = 0;

#[test]
fn restored_region_is_silent_until_readmitted_then_converges() {
    for seed in seeds() {
        run_with_random_keys(seed);
    }
}

/// Few randomly created keys are replicated before the backup, so this test starts with replicated keys.
#[test]
fn restored_region_converges_with_fully_replicated_keys() {
    for seed in seeds() {
        run_with_replicated_keys(seed);
    }
}

/// Seeds beyond the default ones that have found bugs. Their histories are not pinned.
#[test]
fn regression_seeds_converge_after_their_restores() {
    run_with_random_keys(5_560);
    run_with_replicated_keys(6_620);
}

fn run_with_random_keys(seed: u64) {
    let mut world = council(seed);
    restore_amid_random_steps(&mut world);
    world.recover_and_converge(&[RESTORED]);
}

fn run_with_replicated_keys(seed: u64) {
    let mut world = council(seed);
    for home in 0..world.regions.len() {
        key_of(&mut world, home);
    }
    let imported = imported_everywhere(&mut world);
    if world.prng.chance(50) {
        begin_move(&mut world, &imported, RESTORED, 1);
    }
    restore_amid_random_steps(&mut world);
    world.recover_and_converge(&[RESTORED]);
}

fn council(seed: u64) -> World {
    let mut world = World::new(seed, 3 + (seed % 2) as usize, NetworkQuality::RELIABLE);
    world.form_council();
    world
}

fn restore_amid_random_steps(world: &mut World) {
    world.network.quality = NetworkQuality::UNRELIABLE;
    (0..STEPS[0]).for_each(|_| world.step(5));
    let backup = world.regions[RESTORED].state.clone();
    (0..STEPS[1]).for_each(|_| world.step(5));
    world.restore(RESTORED, &backup);
    world.step_silently(STEPS[2], &[RESTORED]);
    let others: Vec<usize> = (0..world.regions.len())
        .filter(|here| *here != RESTORED)
        .collect();
    world.pair_again(RESTORED, &others);
    world.step_silently(STEPS[2], &[RESTORED]);
    world.heal(NetworkQuality::UNRELIABLE);
    world.readmit(RESTORED, &others, Vec::new());
    for _ in 0..STEPS[3] {
        world.step(5);
        world.lift_fence(RESTORED);
    }
}
