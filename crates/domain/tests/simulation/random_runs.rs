//! Random runs that mix the workload with all faults, then heal the faults and check convergence.

use super::harness::event_counts::EventCounts;
use super::harness::levels::Levels;
use super::harness::network::NetworkQuality;
use super::harness::region::SimRegion;
use super::harness::world::World;
use super::seeds;

/// The lengths of a run, in steps. Some are short, because further steps can repair a stuck state and hide
/// the bug.
const STEPS: [usize; 5] = [400, 1_500, 3_000, 6_000, 10_000];
/// The limit on operator passes over rolled-back changes. One pass moves the role back, and a later one
/// reapplies the changes.
const SETTLE_ROUNDS_MAX: usize = 5;
/// How often each region is upgraded on average, in a run that starts at the floor.
const UPGRADES_PER_REGION: usize = 1;
/// With at least this many seeds, the test adds seeds until every required event has occurred.
const SEEDS_FOR_COVERAGE: usize = 100;
/// The seed by which every required event must have occurred.
const COVERAGE_SEED_MAX: u64 = 1_000;

/// Some rules have no scripted test, and rely on these runs. An excluded replica is sent all rotation dates.
/// An epoch chain may start at any epoch that may have been held, because an offer may never have been
/// accepted. A replica that is requested where an older copy exists is replaced by that copy. After a
/// failover without a majority, the primary forgets what a lost region holds, because that region may have
/// dropped imported material.
#[test]
fn random_runs_keep_the_invariants_and_converge() {
    let seeds = seeds();
    let mut event_counts = EventCounts::default();
    for seed in &seeds {
        event_counts.add(&run(*seed, Levels::of_seed(*seed)).event_counts);
    }
    if seeds.len() >= SEEDS_FOR_COVERAGE {
        for seed in seeds.len() as u64..COVERAGE_SEED_MAX {
            if event_counts.is_complete() {
                break;
            }
            event_counts.add(&run(seed, Levels::of_seed(seed)).event_counts);
        }
        event_counts.assert_complete();
    }
}

/// Runs one seed until it has converged. A run that upgrades converges twice: with the mixed levels that it
/// has reached, and after all regions were raised to the last level.
pub(super) fn run(seed: u64, levels: Levels) -> World {
    let regions = 2 + (seed % 3) as usize;
    let keys_max = 1 + (seed % 7) as usize;
    let steps = STEPS[(seed % 5) as usize];
    let mut world = World::with_levels(seed, regions, NetworkQuality::UNRELIABLE, levels);
    world.form_council();
    world.allows_split_brain = regions == 2 || seed % 4 == 3;

    for _ in 0..steps {
        world.step(keys_max);
        if levels.has_upgrade() && world.prng.below(steps) < UPGRADES_PER_REGION * regions {
            world.upgrade_one_region();
        }
    }

    world.heal(NetworkQuality::RELIABLE);
    if world.allows_split_brain {
        world.settle_split_brain();
    }
    world.converge();
    world.assert_converged();

    if levels.has_upgrade() {
        world.raise_all(levels.last);
        world.converge();
        world.assert_converged();
    }

    // Reapply the changes that failovers rolled back, where the role can be moved back.
    for _ in 0..SETTLE_ROUNDS_MAX {
        let keeps_any = |region: &SimRegion| region.state.rolled_back_changes().next().is_some();
        if !world.regions.iter().any(keeps_any) {
            break;
        }
        (0..regions).for_each(|here| world.settle_rolled_back(here));
        world.converge();
        world.assert_converged();
    }

    // The council of a split brain is not modelled.
    if !world.allows_split_brain {
        world.give_back_all_accounts();
        world.assert_accounts_are_at_first_home();
    }
    world.assert_logs_replay();
    world
}
