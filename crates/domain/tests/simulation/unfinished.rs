//! Runs that were stopped in the middle of a failover, a handover or a restore, under the rules of each release.
//!
//! The simulation does not run below the floor, but an installation can arrive from there with work unfinished.
//! `unfinished/runs/level-NN.lz4` holds the rows of all regions of such runs at level NN. In `mixed-NN.lz4` the
//! regions have different levels, up to NN. Today's rules must finish that work.
//!
//! **If a run does not converge, fix the code, not the files.** [`recording`] adds the files of a release.

mod format;
mod recording;
mod work;

use super::harness::invariants::copy_in;
use super::harness::model_crypto::unwrap;
use super::harness::network::NetworkQuality;
use super::harness::region::SimRegion;
use super::harness::world::World;
use crate::settings::newest_level;
use format::{Series, StoredRun};
use kms_domain::model::key::{Key, KeyName, Material};
use kms_domain::model::multi_region::Role;
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use std::collections::BTreeSet;
use work::{Work, unfinished_work};

/// How often each run is finished. The seed selects the order and the moments of the upgrades.
const SEEDS_PER_RUN: u64 = 4;
/// The most rounds of messages between the upgrades of two regions.
const ROUNDS_BETWEEN_UPGRADES_MAX: usize = 3;

/// The stored series: the last level of each earlier release, and mixed levels. `mixed-14` covers all levels up to 14.
fn released_series() -> impl Iterator<Item = Series> {
    let levels = [1].into_iter().chain(10..=OLDEST_SERVED_LEVEL);
    levels
        .map(Series::Level)
        .chain((14..=OLDEST_SERVED_LEVEL).map(Series::Mixed))
}

#[test]
fn stored_runs_have_every_kind_of_unfinished_work() {
    for series in released_series() {
        let mut found = BTreeSet::new();
        for run in series.read() {
            let world = run.resume(0);
            assert!(series.has_levels_of(&world), "{}", run.source);

            let work = unfinished_work(&world);
            assert!(!work.is_empty(), "{} has no unfinished work", run.source);
            found.extend(work);
        }

        assert_eq!(found, Work::possible_at(series.last_level()), "{series:?}");
    }
}

#[test]
fn stored_runs_converge_once_their_regions_reach_the_floor() {
    let mut failures = Vec::new();
    for run in released_series().flat_map(Series::read) {
        for seed in 0..SEEDS_PER_RUN {
            if std::panic::catch_unwind(|| drop(finish(&run, seed))).is_err() {
                failures.push(format!("{}, finished with seed {seed}", run.source));
            }
        }
    }

    assert!(failures.is_empty(), "these runs failed: {failures:#?}");
}

/// A home region generated a user for an access key, and deleted both. Only the user's deletion reached the successor.
#[test]
fn failover_does_not_generate_a_deleted_user_again() {
    let runs = Series::Mixed(14).read();
    let run = runs.iter().find(|run| run.source == "regression seed 6699");
    let id = "AIDARUZOAWLK3Q7L5NZFA".parse().unwrap();

    for region in &finish(run.unwrap(), 0).regions {
        assert!(region.state.iam_resource(&id).unwrap().deleted);
    }
}

fn finish(run: &StoredRun, seed: u64) -> World {
    let mut world = run.resume(seed);
    let stored = world.regions.clone();
    raise_to_floor(&mut world);

    // Operators complete what they had begun.
    world.heal(NetworkQuality::RELIABLE);
    if world.allows_split_brain {
        world.settle_split_brain();
    }
    let restored = Vec::from_iter((0..stored.len()).filter(|here| stored[*here].restored));
    for here in &restored {
        readmit_if_waiting(&mut world, *here);
    }

    world.recover_and_converge(&restored);
    assert_one_primary_per_key(&world);
    assert_nothing_is_lost(&stored, &world);

    world.raise_all(newest_level());
    world.converge();
    world.assert_converged();
    world
}

/// Raises the regions one after another. A region below the floor does no work, and exchanges no message.
fn raise_to_floor(world: &mut World) {
    let is_below = |here: &usize| world.level(*here) < OLDEST_SERVED_LEVEL;
    let (mut waiting, mut serving): (Vec<usize>, Vec<usize>) = (0..world.regions.len()).partition(is_below);
    waiting
        .iter()
        .for_each(|here| world.regions[*here].cut_off = true);

    while !waiting.is_empty() {
        for _ in 0..world.prng.below(ROUNDS_BETWEEN_UPGRADES_MAX + 1) {
            world.round_among(&serving);
        }

        let here = waiting.swap_remove(world.prng.below(waiting.len()));
        world.raise_level(here, OLDEST_SERVED_LEVEL);
        world.regions[here].cut_off = false;
        serving.push(here);
    }
}

fn readmit_if_waiting(world: &mut World, restored: usize) {
    let incarnation = world.regions[restored].region().incarnation;
    let members = &world.resolutions.last().unwrap().motion.members;
    if members.iter().any(|member| member.incarnation == incarnation) {
        return;
    }

    let others = Vec::from_iter((0..world.regions.len()).filter(|here| *here != restored));
    world.pair_again(restored, &others);
    world.readmit(restored, &others, Vec::new());
}

fn assert_one_primary_per_key(world: &World) {
    let keys = world.regions.iter().flat_map(|region| region.state.keys());
    for key in keys.filter(|key| key.multi_region.is_some()) {
        let copies = world
            .regions
            .iter()
            .filter_map(|region| copy_in(region, &key.name));
        let primaries = copies.filter(|copy| copy.role == Role::Primary).count();
        assert_eq!(primaries, 1, "primaries of {}", key.name);
    }
}

/// Panics unless each stored key remains, with all generated material that may have encrypted something. An
/// invariant checks imported material, which its owner supplies to each region.
fn assert_nothing_is_lost(stored: &[SimRegion], world: &World) {
    for before in stored {
        for key in before.state.keys() {
            let holds = |region: &&SimRegion| region.state.key(&key.name).is_some();
            let holders = Vec::from_iter(world.regions.iter().filter(holds));
            assert!(
                !holders.is_empty() || was_deleted_anywhere(stored, &key.name),
                "{} of {} is lost",
                key.name,
                before.name
            );

            let materials = before.state.materials_of(key.name, 0);
            for material in materials.filter(|row| row.imported.is_none() && was_current(key, row)) {
                for holder in &holders {
                    let held = holder.state.material(&key.name, &material.material_id);
                    assert!(
                        held.is_some_and(|held| secret(holder, held) == secret(before, material)),
                        "{} lacks a material of {} that {} had",
                        holder.name,
                        key.name,
                        before.name
                    );
                }
            }
        }
    }
}

fn was_current(key: &Key, material: &Material) -> bool {
    key.current_material == Some(material.material_id)
        || material.rotation_date.is_some()
        || material.sequence == 0
}

fn secret(region: &SimRegion, material: &Material) -> Vec<u8> {
    unwrap(&region.name, material.wrapped.as_ref().unwrap()).unwrap()
}

/// Whether a caller had deleted a copy of the key, or scheduled its deletion.
fn was_deleted_anywhere(stored: &[SimRegion], name: &KeyName) -> bool {
    stored.iter().any(|region| {
        let is_scheduled = region.state.key(name).is_some_and(|key| key.deletion.is_some());
        is_scheduled || region.state.tombstone(name).is_some()
    })
}
