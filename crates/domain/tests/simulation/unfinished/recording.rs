//! Stops random runs at random moments, and stores those with unfinished work. Do this before the floor rises:
//!
//! ```sh
//! CONCORD_SIM_LEVEL=16 cargo test -p kms-domain --test main record_unfinished_runs -- --ignored
//! ```

use super::format::{Series, StoredRun};
use super::work::{Work, unfinished_work};
use crate::settings::newest_level;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::key_of;
use crate::simulation::multi_region::imported_keys::imported_everywhere;
use crate::simulation::recovery::protected_keys::run_randomly;
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use std::collections::BTreeMap;

/// How many runs of a series show each kind of work, at least.
const RUNS_PER_KIND: usize = 4;
/// The seed by which a series must be complete.
const SEED_MAX: u64 = 5_000;
/// The most phases before a run stops or a region is restored. A phase has about 200 steps.
const PHASES_MAX: usize = 4;
const KEYS_MAX: usize = 5;

#[test]
#[ignore = "writes the runs of a new feature level; see the documentation of this module"]
fn record_unfinished_runs() {
    record(Series::Level(newest_level()));
    record(Series::Mixed(newest_level()));
}

fn record(series: Series) {
    let kinds = Work::possible_at(series.last_level()).into_iter();
    let mut missing: BTreeMap<Work, usize> = kinds.map(|work| (work, RUNS_PER_KIND)).collect();
    let mut runs = Vec::new();

    let levels = match series {
        Series::Level(level) => Levels::fixed(level),
        Series::Mixed(last) => Levels {
            first: OLDEST_SERVED_LEVEL,
            last,
        },
    };

    for seed in 0..SEED_MAX {
        let run = StoredRun::of(format!("{series:?}, seed {seed}"), &interrupted_run(seed, levels));

        let world = run.resume(seed);
        let work = unfinished_work(&world);
        if series.has_levels_of(&world) && work.iter().any(|work| missing.contains_key(work)) {
            runs.push(run);
            missing.retain(|kind, count| {
                *count -= usize::from(work.contains(kind));
                *count > 0
            });
        }
        if missing.is_empty() {
            eprintln!("{series:?}: selected {} of {} runs", runs.len(), seed + 1);
            return series.write(runs);
        }
    }
    panic!("{series:?} lacks runs with {missing:?}");
}

/// The seeds cycle through two to four regions with multi-Region keys, and two sites with protected keys and a
/// witness.
fn interrupted_run(seed: u64, levels: Levels) -> World {
    let is_protected = seed % 4 == 3;
    let regions = [2, 3, 4, 3][(seed % 4) as usize];
    let witness = is_protected.then_some(2);
    let mut world = World::with_witness(seed, regions, NetworkQuality::RELIABLE, levels, witness);
    world.form_council();
    world.allows_split_brain = regions == 2;

    if is_protected {
        world.protect(0, true).unwrap();
        world.create_ordinary_key(0).unwrap();
        world.converge();
    } else {
        for home in 0..regions {
            key_of(&mut world, home);
        }
        imported_everywhere(&mut world);
    }

    world.network.quality = NetworkQuality::UNRELIABLE;
    let run_phases = |world: &mut World, phases_max: usize| {
        for _ in 0..=world.prng.below(phases_max) {
            if is_protected {
                run_randomly(world);
            } else {
                (0..world.prng.below(400)).for_each(|_| world.step(KEYS_MAX));
            }
            if world.prng.chance(40) {
                world.upgrade_one_region();
            }
            if world.prng.chance(40) {
                world.lose_regions();
            }
        }
    };
    run_phases(&mut world, PHASES_MAX);

    if regions > 2 && world.prng.chance(40) {
        let backup = world.regions[0].state.clone();
        run_phases(&mut world, 1);
        world.restore(0, &backup);

        if world.prng.chance(70) {
            let others = Vec::from_iter(1..regions);
            world.heal(NetworkQuality::UNRELIABLE);
            world.pair_again(0, &others);
            world.readmit(0, &others, Vec::new());
            run_phases(&mut world, 1);
        }
    }

    (0..world.prng.below(150)).for_each(|_| world.step(if is_protected { 0 } else { KEYS_MAX }));
    world
}
