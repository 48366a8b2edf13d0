//! A region is restored to an older state amid random faults. It ships nothing until it is readmitted,
//! because it may have forgotten a role that it gave away, an epoch that it promised or a replica that it
//! deleted. It then catches up with its peers.

use super::failover::run_rounds;
use crate::simulation::harness::levels::{Levels, PINNED_LEVEL};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, key_of};
use crate::simulation::multi_region::imported_keys::imported_everywhere;
use crate::simulation::seeds;
use kms_domain::feature_level::TOMBSTONE_HISTORY_LEVEL;

/// The number of steps in each phase: before the backup, from the backup to the restore, before readmission,
/// and after readmission.
const STEPS: [usize; 4] = [400, 400, 300, 600];
/// The region that is restored.
const RESTORED: usize = 0;

#[test]
fn restored_region_is_silent_until_readmitted_then_converges() {
    for seed in seeds() {
        run_with_random_keys(seed, Levels::newest());
    }
}

/// Few randomly created keys are replicated before the backup, so this test starts with replicated keys.
#[test]
fn restored_region_converges_with_fully_replicated_keys() {
    for seed in seeds() {
        run_with_replicated_keys(seed, Levels::newest());
    }
}

/// Each seed runs at the level that reproduces its history, and at the newest level.
///
/// - 5560: A restored primary adopts a later record that lists it as a replica. It must leave itself out of
///   the list that it ships, or it cannot send its materials and stays fenced.
/// - 6620: A discarded copy must not claim the role when its primary is lost and its imports change.
#[test]
fn regression_seeds_reproduce_their_restores_and_converge() {
    run_with_random_keys(5_560, Levels::fixed(PINNED_LEVEL)).assert_history(0xc5a8_0307_e375_d894);
    run_with_replicated_keys(6_620, Levels::fixed(PINNED_LEVEL)).assert_history(0xc518_99fd_a9e5_f676);
    run_with_random_keys(5_560, Levels::newest());
    run_with_replicated_keys(6_620, Levels::newest());
}

fn run_with_random_keys(seed: u64, levels: Levels) -> World {
    let mut world = council(seed, levels);
    restore_amid_random_steps(&mut world);
    world.recover_and_converge(&[RESTORED]);
    world
}

fn run_with_replicated_keys(seed: u64, levels: Levels) -> World {
    let mut world = council(seed, levels);
    for home in 0..world.regions.len() {
        key_of(&mut world, home);
    }
    let imported = imported_everywhere(&mut world);
    if world.prng.chance(50) {
        begin_move(&mut world, &imported, RESTORED, 1);
    }
    restore_amid_random_steps(&mut world);
    if levels.last() < TOMBSTONE_HISTORY_LEVEL {
        declare_former_primaries_lost(&mut world);
    }
    world.recover_and_converge(&[RESTORED]);
    world
}

fn council(seed: u64, levels: Levels) -> World {
    let mut world = World::with_levels(seed, 3 + (seed % 2) as usize, NetworkQuality::RELIABLE, levels);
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

/// Resolves a case that needs operators below level 13: a role moved to a region that was then lost, the copy that moved it
/// was destroyed, and the other copies know of neither. Operators declare lost the region that those copies
/// still consider their primary.
fn declare_former_primaries_lost(world: &mut World) {
    world.heal(NetworkQuality::RELIABLE);
    run_rounds(world);
    for former in 0..world.regions.len() {
        let (name, state) = (&world.regions[former].name, &world.regions[former].state);
        let copies = || world.regions.iter().flat_map(|region| region.state.keys());
        let is_waited_for = copies().any(|key| {
            let ended = state
                .tombstone(&key.name)
                .filter(|_| state.key(&key.name).is_none());
            key.multi_region
                .as_deref()
                .zip(ended)
                .is_some_and(|(copy, ended)| {
                    let follows = copy.epoch.region == *name
                        && !state.is_orphan(copy)
                        && copy.failover.as_deref().is_none_or(|own| !own.claims);
                    let mut others = copies()
                        .filter(|other| other.name == key.name)
                        .flat_map(|other| &other.multi_region);
                    let is_known = others.any(|other| other.epoch >= ended.stamp.epoch);
                    follows && !is_known && state.ended_by(&ended.stamp.epoch).is_some()
                })
        });
        if is_waited_for {
            eprintln!("seed {}: operators declare {name} lost", world.seed);
            let others: Vec<usize> = (0..world.regions.len()).filter(|here| *here != former).collect();
            world.resolve(&others, vec![name.clone()]);
            run_rounds(world);
        }
    }
}
