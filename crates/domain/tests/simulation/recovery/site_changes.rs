//! The episodes of the random protected runs in which a site is cut off, retired or abandoned.

use super::failover::run_rounds;
use super::successors::admit_empty_site;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::model::command::{RecordDismissal, RotateKey, ScheduleKeyDeletion, SetAlias};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{AliasName, KeyReference};
use kms_domain::{Command, State};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of seeds from which every episode must have had its effect.
const COVERING_SEEDS: usize = 50;

/// The number of requests that the two sides of a partition receive.
const PARTITION_STEPS: usize = 16;

/// The number of rounds within which a retiring site must deliver its changes.
const HANDOVER_ROUNDS_MAX: usize = 100;

/// How often the runs have had the effects that they exist for.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    aliases_created_by_both_sides: usize,
    keys_erased_while_cut_off: usize,
    keys_of_retired_sites: usize,
    abandoned_sites: usize,
    keys_of_recreated_sites: usize,
}

impl Coverage {
    pub(super) fn assert_complete(&self, seeds: usize) {
        eprintln!("{seeds} seeds: {self:?}");
        let counts = [
            self.aliases_created_by_both_sides,
            self.keys_erased_while_cut_off,
            self.keys_of_retired_sites,
            self.abandoned_sites,
            self.keys_of_recreated_sites,
        ];
        assert!(seeds < COVERING_SEEDS || !counts.contains(&0), "{self:?}");
    }
}

/// Fails over from a random site that keeps serving its callers, and checks the merge after its return.
pub(super) fn partition_a_site(world: &mut World, coverage: &mut Coverage) {
    let sites = world.sites();
    let owner = *world.prng.pick(&sites).unwrap();
    world.heal(NetworkQuality::RELIABLE);
    for here in sites {
        world.protect(here, true).unwrap();
    }
    world.converge();
    world.create_ordinary_key(owner).unwrap();
    for here in 0..world.regions.len() {
        world.give_back(here);
    }
    world.converge();

    world.regions[owner].cut_off = true;
    let successor = declare_lost(world, owner, false);
    run_rounds(world);

    let shared = keys_of(world, owner, owner);
    let mut aliases = BTreeMap::new();
    for _ in 0..PARTITION_STEPS {
        serve_either_side(world, owner, successor, &mut aliases);
    }
    run_rounds(world);

    let kept = world.regions[successor].state.clone();
    let erased = Vec::from_iter(shared.into_iter().filter(|key| {
        let is_kept = kept.key(key).is_some_and(|key| key.deletion.is_none());
        is_kept && world.regions[owner].state.key(key).is_none()
    }));
    world.heal(NetworkQuality::RELIABLE);
    world.converge();

    for key in &erased {
        assert_returned_disabled(world, owner, key, &kept);
        coverage.keys_erased_while_cut_off += 1;
    }
    for ((alias, here), key) in &aliases {
        if *here == successor && aliases.contains_key(&(alias.clone(), owner)) {
            let reference = KeyReference::Alias(alias.clone());
            let named = world.regions[owner]
                .state
                .resolve_for(key.account, &reference, None);
            assert_eq!(
                named.ok().map(|found| found.name()),
                Some(*key),
                "seed {}: {alias}",
                world.seed
            );
            coverage.aliases_created_by_both_sides += 1;
        }
    }
}

/// Runs a random request at the cut-off owner or at its successor, or lets a waiting period pass. `aliases` records
/// the aliases that each of them has created.
fn serve_either_side(
    world: &mut World,
    owner: usize,
    successor: usize,
    aliases: &mut BTreeMap<(AliasName, usize), KeyName>,
) {
    let here = if world.prng.chance(50) { owner } else { successor };
    let keys = keys_of(world, here, owner);
    let key = world.prng.pick(&keys).copied();

    match (world.prng.below(10), key) {
        (0..=3, Some(key)) => {
            let alias: AliasName = format!("alias/contested-{}", world.prng.below(2))
                .parse()
                .unwrap();
            let create = Command::CreateAlias(SetAlias {
                alias: alias.clone(),
                key,
            });
            if world.propose_now(here, create).is_ok() {
                aliases.insert((alias, here), key);
            }
        }
        (4..=6, Some(key)) if here == owner => {
            let deletion = ScheduleKeyDeletion {
                key,
                pending_window_days: 7,
            };
            drop(world.propose_now(here, Command::ScheduleKeyDeletion(deletion)));
        }
        (4..=6, Some(key)) => {
            let material = world.material(here);
            drop(world.propose_now(here, Command::RotateKeyOnDemand(RotateKey { key, material })));
        }
        (7, _) if here == owner => drop(world.create_ordinary_key(owner)),
        (7, _) => drop(world.create_key_for(successor, owner)),
        _ => {
            world.round();
            world.now_ms += 8 * DAY_MS;
        }
    }
}

/// Panics unless the owner has a disabled copy of the key, with every material that the successor had in `kept`.
fn assert_returned_disabled(world: &World, owner: usize, key: &KeyName, kept: &State) {
    let state = &world.regions[owner].state;
    let seed = world.seed;
    assert_eq!(
        state.key(key).map(|key| key.enabled),
        Some(false),
        "seed {seed}: {key}"
    );

    for material in kept.materials_of(*key, 0) {
        assert!(
            state.material(key, &material.material_id).is_some(),
            "seed {seed}: {key}"
        );
    }
}

/// Retires or abandons a site, runs the workload without it, and replaces it with an empty one.
pub(super) fn replace_site(
    world: &mut World,
    site: usize,
    workload: &mut impl FnMut(&mut World),
    coverage: &mut Coverage,
) {
    world.heal(NetworkQuality::RELIABLE);
    world.converge();

    if world.prng.chance(50) {
        declare_lost(world, site, true);
        workload(world);

        let handed_over = await_handover(world, site);
        dismiss(world, site);
        assert_keys_remain(world, site, &handed_over);
        coverage.keys_of_retired_sites += handed_over.len();
    } else {
        workload(world);
        world.heal(NetworkQuality::RELIABLE);
        world.round();

        world.regions[site].cut_off = true;
        declare_lost(world, site, false);
        run_rounds(world);
        dismiss(world, site);
        coverage.abandoned_sites += 1;
    }

    // The successor now completes deletions, and chooses the partners.
    workload(world);
    world.now_ms += 8 * DAY_MS;
    workload(world);

    world.heal(NetworkQuality::RELIABLE);
    run_rounds(world);
    let remaining = world.sites().into_iter().find(|here| *here != site).unwrap();
    coverage.keys_of_recreated_sites += keys_of(world, remaining, site).len();
    admit_empty_site(world, site);
}

/// Waits until a retiring site has delivered its changes, and returns the keys that it does not report as stranded.
fn await_handover(world: &mut World, site: usize) -> Vec<Arc<Key>> {
    world.heal(NetworkQuality::RELIABLE);
    run_rounds(world);

    let has_delivered = (0..HANDOVER_ROUNDS_MAX).any(|_| {
        world.round();
        let state = &world.regions[site].state;
        state.undelivered_changes() == 0 && state.orphans_to_claim().next().is_none()
    });
    assert!(
        has_delivered,
        "seed {}: {}",
        world.seed,
        world.describe_pending_work()
    );

    let state = &world.regions[site].state;
    let is_copied = |key: &&Arc<Key>| key.deletion.is_none() && state.stranded(key).is_none();
    state.keys().filter(is_copied).cloned().collect()
}

/// Panics unless another site is the primary of each key, and has its current material.
fn assert_keys_remain(world: &World, site: usize, keys: &[Arc<Key>]) {
    for key in keys {
        let serves = |here: usize| {
            let state = &world.regions[here].state;
            let is_primary = state
                .key(&key.name)
                .is_some_and(|copy| state.is_active_primary(copy));
            is_primary
                && key
                    .current_material
                    .is_none_or(|id| state.material(&key.name, &id).is_some())
        };
        assert!(
            others(world, site).into_iter().any(serves),
            "seed {}: {} left with its site:\n{}",
            world.seed,
            key.name,
            world.describe_pending_work()
        );
    }
}

/// Dismisses a lost site, which then fences itself. As `kmsctl council dismiss` does, this retires the former member
/// if it has become a home or a primary since its failover.
pub(crate) fn dismiss(world: &mut World, site: usize) {
    let name = world.regions[site].name.clone();
    let voters = others(world, site);
    world.resolve(&voters, Vec::new());
    let dismissal = world.resolutions.last_mut().unwrap();
    dismissal.motion.members.retain(|member| member.region != name);

    let resolution = dismissal.number;
    world
        .propose_now(site, Command::RecordDismissal(RecordDismissal { resolution }))
        .unwrap();
    run_rounds(world);

    if voters
        .iter()
        .any(|here| world.regions[*here].state.relies_on(&name))
    {
        declare_lost(world, site, true);
        run_rounds(world);
    }
}

/// Has the other regions declare a site lost, permanently if it `retires`. Returns its successor.
pub(crate) fn declare_lost(world: &mut World, site: usize, retires: bool) -> usize {
    let name = world.regions[site].name.clone();
    let voters = others(world, site);
    let order = world.resolve(&voters, vec![name.clone()]);
    if retires {
        order.retain(|region| *region != name);
    }

    let successor = order[0].clone();
    world.index_of(&successor)
}

fn others(world: &World, site: usize) -> Vec<usize> {
    (0..world.regions.len()).filter(|here| *here != site).collect()
}

/// The protected keys of `owner` that have a copy in `here`.
fn keys_of(world: &World, here: usize, owner: usize) -> Vec<KeyName> {
    let owner = &world.regions[owner].name;
    let keys = world.regions[here].state.keys();
    keys.filter(|key| key.owner() == Some(owner))
        .map(|key| key.name)
        .collect()
}

/// The random runs replace a dismissed site together with its log, so the replay tests record this one.
#[test]
fn dismissed_site_fences_itself() {
    let (mut world, ..) = super::protected_keys::protected();
    world.regions[0].cut_off = true;
    declare_lost(&mut world, 0, false);
    run_rounds(&mut world);
    assert!(!world.regions[0].region().fenced);

    dismiss(&mut world, 0);
    let region = world.regions[0].region();
    assert!(region.fenced);
    assert_eq!(region.dismissed_by, Some(3));
}
