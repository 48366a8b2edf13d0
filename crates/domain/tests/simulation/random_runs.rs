//! Random runs: much of everything at once, then heal, converge and compare.

use super::census::Census;
use super::network::Weather;
use super::region::SimRegion;
use super::seeds;
use super::world::World;

/// Steps of a run before it heals: some are short, because what ends them early may be cured by more steps.
const STEPS: [usize; 5] = [400, 1_500, 3_000, 6_000, 10_000];
/// How often operators look after what losses have undone: to ask for the role, then for the changes.
const SETTLINGS_MAX: usize = 5;
/// With so many seeds everything planned must have happened.
const SEEDS_FOR_CENSUS: usize = 100;

#[test]
fn no_seed_breaks_a_safety_property_and_every_one_converges() {
    let seeds = seeds();
    let mut census = Census::default();
    for seed in &seeds {
        census.add(&run(*seed, None));
    }
    if seeds.len() >= SEEDS_FOR_CENSUS {
        census.assert_complete();
    }
}

/// Their recipes are in tests/README.md.
#[test]
fn rare_histories_that_once_did_not_converge_do() {
    for seed in [2_814, 3_589, 5_329, 5_994, 7_942] {
        run(seed, None);
    }
}

/// One run; of one that fails, so many of the last steps are shown.
pub(super) fn run(seed: u64, trace_lines_max: Option<usize>) -> Census {
    let regions = 2 + (seed % 3) as usize;
    let keys_max = 1 + (seed % 7) as usize;
    let mut world = World::new(seed, regions, Weather::FOUL);
    world.trace_lines_max = trace_lines_max.unwrap_or(world.trace_lines_max);
    world.form_council();
    world.glass = regions == 2 || seed % 4 == 3;
    for _ in 0..STEPS[(seed % 5) as usize] {
        world.step(keys_max);
    }
    world.heal(Weather::FAIR);
    if world.glass {
        world.settle_glass();
    }
    world.converge();
    world.assert_converged();
    // What was undone by losses is asked for again, where the role can be given back.
    for _ in 0..SETTLINGS_MAX {
        let keeps_any = |region: &SimRegion| region.state.changes_aside().next().is_some();
        if !world.regions.iter().any(keeps_any) {
            break;
        }
        (0..regions).for_each(|here| world.settle_aside(here));
        world.converge();
        world.assert_converged();
    }
    for region in &world.regions {
        assert!(
            region.replayed() == region.state,
            "seed {seed}: the list of {} gives another state",
            region.name
        );
    }
    world.census.clone()
}
