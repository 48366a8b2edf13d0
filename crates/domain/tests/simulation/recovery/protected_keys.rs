//! Protected accounts under conversion, deletion, failover and restore.

use super::failover::{promote, rotate, run_rounds};
use super::recovered_keys::recover;
use super::restored_together::{delete, role};
use super::site_changes::{Coverage, partition_a_site, replace_site};
use crate::released_levels::PARCELS_LEVEL;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::command::{PutKeyPolicy, ScheduleKeyDeletion, SetAlias};
use kms_domain::model::key::KeyName;
use kms_domain::model::lost_revocations::{Revocation, SettleLostRevocation};
use kms_domain::model::multi_region::{Linked, Role};
use kms_domain::model::setting::Value;
use kms_domain::state::Gap;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::{Command, KeyState, State};

const POLICY: &str =
    r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"kms:Decrypt","Resource":"*"}}"#;

pub(super) fn installation(seed: u64, regions: usize, witness: Option<usize>) -> World {
    installation_at(Levels::newest(), seed, regions, witness)
}

pub(super) fn installation_at(levels: Levels, seed: u64, regions: usize, witness: Option<usize>) -> World {
    let mut world = World::with_witness(seed, regions, NetworkQuality::RELIABLE, levels, witness);
    world.records_levels = true;
    world.form_council();
    world
}

/// Returns two sites and a witness, with a converted key of region 0. Also returns that region's state before the key's
/// creation, before its conversion, and now.
pub(super) fn protected() -> (World, KeyName, [State; 3]) {
    let mut world = installation(1, 3, Some(2));
    let empty = world.regions[0].state.clone();
    let key = world.create_ordinary_key(0).unwrap();
    let ordinary = world.regions[0].state.clone();
    world.protect(0, true).unwrap();
    world.converge();
    let converted = world.regions[0].state.clone();
    (world, key, [empty, ordinary, converted])
}

pub(super) fn states(world: &World, key: &KeyName) -> [Option<KeyState>; 2] {
    [0, 1].map(|here| Some(world.regions[here].state.key(key)?.state()))
}

pub(super) fn pass_a_month(world: &mut World) {
    run_rounds(world);
    world.now_ms += 31 * DAY_MS;
    run_rounds(world);
}

pub(super) fn fail_back(world: &mut World) {
    world.heal(NetworkQuality::RELIABLE);
    world.converge();
    (0..world.regions.len()).for_each(|here| world.give_back(here));
    world.converge();
    world.assert_converged();
}

pub(super) fn restore(world: &mut World, here: usize, backup: &State) {
    world.restore(here, backup);
    readmit(world, here);
}

/// Replaces a region with an empty one, which has adopted all resolutions afterwards.
pub(crate) fn recreate(world: &mut World, here: usize) {
    world.recreate(here);
    readmit(world, here);
    for _ in 0..=world.resolutions.len() {
        (0..world.regions.len()).for_each(|region| world.learn_resolution(region));
    }
}

fn readmit(world: &mut World, here: usize) {
    let others: Vec<usize> = (0..world.regions.len()).filter(|other| *other != here).collect();
    world.heal(NetworkQuality::RELIABLE);
    world.pair_again(here, &others);
    world.readmit(here, &others, Vec::new());
}

#[test]
fn partner_erases_its_copy_only_after_the_owner() {
    for is_cancelled in [false, true] {
        let (mut world, key, _) = protected();
        delete(&mut world, 0, &key);
        world.converge();
        world.regions[1].cut_off = true;
        if is_cancelled {
            world.propose_now(0, Command::CancelKeyDeletion(key)).unwrap();
        }
        pass_a_month(&mut world);
        let expected = is_cancelled.then_some(KeyState::Disabled);
        assert_eq!(states(&world, &key), [expected, Some(KeyState::PendingDeletion)]);
        fail_back(&mut world);
        assert_eq!(states(&world, &key), [expected; 2]);
    }
}

#[test]
fn failover_never_rolls_back_a_cancellation() {
    let (mut world, key, _) = protected();
    delete(&mut world, 0, &key);
    world.converge();
    world.propose_now(0, Command::CancelKeyDeletion(key)).unwrap();
    promote(&mut world, 0, [1, 2]);
    pass_a_month(&mut world);
    fail_back(&mut world);
    pass_a_month(&mut world);
    assert_eq!(states(&world, &key), [Some(KeyState::Disabled); 2]);
}

#[test]
fn owner_erases_nothing_once_it_knows_of_its_loss() {
    let (mut world, key, _) = protected();
    delete(&mut world, 0, &key);
    world.converge();
    promote(&mut world, 0, [1, 2]);

    // The pulse comes before the leader has started any claim.
    world.regions[0].cut_off = false;
    world.learn_resolution(0);
    world.now_ms += 31 * DAY_MS;
    world.pulse(0);
    assert_eq!(states(&world, &key), [Some(KeyState::PendingDeletion); 2]);
}

#[test]
fn repeated_call_ends_its_listing_for_good() {
    let (mut world, key, _) = protected();
    world.propose_now(0, Command::DisableKey(key)).unwrap();
    world.converge();
    promote(&mut world, 0, [1, 2]);
    world.propose_now(0, Command::EnableKey(key)).unwrap();
    fail_back(&mut world);
    assert_eq!(world.regions[0].state.rolled_back_changes().count(), 1);

    let policy = POLICY.into();
    for command in [
        Command::EnableKey(key),
        Command::PutKeyPolicy(PutKeyPolicy { key, policy }),
    ] {
        world.propose_now(0, command).unwrap();
        assert_eq!(world.regions[0].state.rolled_back_changes().count(), 0);
    }
}

#[test]
fn lost_revocation_disables_an_unconverted_key_only_if_it_is_applied() {
    for is_applied in [false, true] {
        let (mut world, key, [_, ordinary, _]) = protected();
        world.restore(0, &ordinary);
        world.regions[0]
            .state
            .store_lost_revocations(vec![(Revocation::Key(key), None)]);
        if is_applied {
            let apply = SettleLostRevocation { id: 1, applies: true };
            world
                .propose_now(0, Command::SettleLostRevocation(apply))
                .unwrap();
        }

        readmit(&mut world, 0);
        world.recover_and_converge(&[0]);
        let expected = if is_applied {
            KeyState::Disabled
        } else {
            KeyState::Enabled
        };
        assert_eq!(states(&world, &key), [Some(expected); 2]);
        let listed = world.regions[0].state.outstanding_revocations(None).count();
        assert_eq!(listed, usize::from(!is_applied));
    }
}

#[test]
fn erased_key_that_neither_state_has_is_a_lost_revocation() {
    let (mut world, key, [empty, ..]) = protected();
    delete(&mut world, 0, &key);
    world.converge();
    pass_a_month(&mut world);
    assert_eq!(states(&world, &key), [None; 2]);

    let later = &world.regions[0].state;
    assert_eq!(empty.revocations_until(later), [Revocation::Key(key)]);
    assert_eq!(later.revocations_until(later), []);
}

#[test]
fn failback_reapplies_a_disable_and_lists_a_policy() {
    for is_restored in [false, true] {
        let (mut world, key, _) = protected();
        world.propose_now(0, Command::DisableKey(key)).unwrap();
        world
            .propose_now(
                0,
                Command::PutKeyPolicy(PutKeyPolicy {
                    key,
                    policy: POLICY.into(),
                }),
            )
            .unwrap();
        let backup = world.regions[0].state.clone();
        assert_eq!(
            backup.gaps(&[world.regions[1].name.clone()]),
            [(Gap::Unconfirmed, 1)].into()
        );
        promote(&mut world, 0, [1, 2]);
        assert_eq!(states(&world, &key)[1], Some(KeyState::Enabled));
        if is_restored {
            restore(&mut world, 0, &backup);
            world.recover_and_converge(&[0]);
        }
        fail_back(&mut world);
        assert_eq!(role(&world, 0, &key), Some(Role::Primary));
        assert_eq!(states(&world, &key), [Some(KeyState::Disabled); 2]);
        let disputes = world.regions[0].state.disputes_of(key.into());
        assert_eq!(disputes[0].value, Some(Value::Policy(POLICY.into())));
    }
}

#[test]
fn key_that_was_deleted_unnoticed_returns_disabled() {
    let (mut world, key, _) = protected();
    world.regions[0].cut_off = true;
    delete(&mut world, 0, &key);
    pass_a_month(&mut world);
    promote(&mut world, 0, [1, 2]);
    fail_back(&mut world);
    assert_eq!(states(&world, &key), [Some(KeyState::Disabled); 2]);
}

#[test]
fn restored_owner_stays_fenced_until_it_has_its_keys() {
    let (mut world, key, backups) = protected();
    let material = rotate(&mut world, 0, key);
    let alias = SetAlias {
        alias: "alias/app".parse().unwrap(),
        key,
    };
    world.propose_now(0, Command::CreateAlias(alias)).unwrap();
    world.propose_now(0, Command::DisableKey(key)).unwrap();
    world.converge();
    for backup in &backups {
        let mut world = world.fork();
        restore(&mut world, 0, backup);
        let is_lifted = (0..20).any(|_| {
            (0..3).for_each(|here| world.learn_resolution(here));
            world.lift_fence(0);
            let is_fenced = world.regions[0].region().fenced;
            if is_fenced {
                world.round();
            }
            !is_fenced
        });
        let state = &world.regions[0].state;
        let found = state
            .resolve(key.account, &"alias/app".parse().unwrap())
            .unwrap()
            .key;
        assert_eq!(
            (is_lifted, found.current_material, found.enabled),
            (true, Some(material), false)
        );
        fail_back(&mut world);
        assert_eq!(role(&world, 1, &key), Some(Role::Replica));
    }
}

#[test]
fn deleted_key_does_not_return_with_a_backup() {
    let (mut world, key, [_, ordinary, converted]) = protected();
    let partner = world.regions[1].state.clone();
    delete(&mut world, 0, &key);
    pass_a_month(&mut world);
    for (here, backup) in [(0, ordinary), (0, converted), (1, partner)] {
        let mut world = world.fork();
        restore(&mut world, here, &backup);
        world.recover_and_converge(&[here]);
        world.protect(0, true).unwrap();
        pass_a_month(&mut world);
        assert_eq!(states(&world, &key), [None; 2]);
    }
}

#[test]
fn protection_can_be_turned_off_and_on() {
    let (mut world, key, _) = protected();
    for is_on in [false, true] {
        world.protect(0, is_on).unwrap();
        world.converge();
        assert_eq!(
            states(&world, &key),
            [Some(KeyState::Enabled), is_on.then_some(KeyState::Enabled)]
        );
    }
}

#[test]
fn released_partner_delivers_its_disable_first() {
    for is_declared_lost in [false, true] {
        let (mut world, key, _) = protected();
        world.regions[1].cut_off = true;
        world.propose_now(1, Command::DisableKey(key)).unwrap();
        if is_declared_lost {
            promote(&mut world, 1, [0, 2]);
        }
        world.protect(0, false).unwrap();
        run_rounds(&mut world);

        // The notice arrives before the owner has fetched the disable.
        world.heal(NetworkQuality::RELIABLE);
        world.now_ms += DAY_MS;
        world.deliver_due(0, 1);
        assert_eq!(
            states(&world, &key),
            [Some(KeyState::Enabled), Some(KeyState::Disabled)]
        );

        world.converge();
        assert_eq!(states(&world, &key), [Some(KeyState::Disabled), None]);
    }
}

#[test]
fn protected_keys_keep_the_invariants_and_converge() {
    run_seeds(run_randomly);
}

#[test]
fn recovered_keys_keep_the_invariants_and_converge() {
    let mut recoveries = 0;
    run_seeds(|world| {
        run_randomly(world);
        recoveries += delete_and_recover(world);
    });
    assert!(recoveries > 0 || seeds().len() < 10);
}

/// Tries to delete the keys of a random region and to recover them, despite any faults. Returns the number
/// of recoveries.
fn delete_and_recover(world: &mut World) -> usize {
    let here = world.prng.below(world.regions.len());
    let keys: Vec<KeyName> = world.regions[here].state.keys().map(|key| key.name).collect();
    for key in &keys {
        let deletion = ScheduleKeyDeletion {
            key: *key,
            pending_window_days: 7,
        };
        drop(world.propose_now(here, Command::ScheduleKeyDeletion(deletion)));
    }

    world.round();
    let stored = world.regions[here].state.clone();
    world.now_ms += 8 * DAY_MS;

    let mut recoveries = 0;
    for _ in 0..3 {
        world.round();
        for key in stored.keys() {
            recoveries += usize::from(recover(world, here, &key.name, &stored).is_ok());
        }
    }
    recoveries
}

/// A restored successor has one site's yield. The other site takes the role, gives it to the first, and is released.
#[test]
fn released_site_does_not_yield_a_role_that_it_has_taken() {
    run_seed(
        Levels::fixed(PARCELS_LEVEL),
        5_129,
        &mut run_randomly,
        &mut Coverage::default(),
    )
    .assert_history(0x40c1_d2d6_69f5_660e);
}

/// A primary completes a rotation without a lost region, and hands over to one that has seen that region
/// return.
#[test]
fn rotation_is_not_checked_again_at_the_target_of_a_handover() {
    let mut workload = |world: &mut World| {
        run_randomly(world);
        delete_and_recover(world);
    };
    run_seed(
        Levels::fixed(PARCELS_LEVEL),
        8_129,
        &mut workload,
        &mut Coverage::default(),
    )
    .assert_history(0xab1f_6ae6_91c5_f8ad);
}

pub(super) fn run_seeds(mut workload: impl FnMut(&mut World)) {
    let mut coverage = Coverage::default();
    for seed in seeds() {
        run_seed(Levels::newest(), seed, &mut workload, &mut coverage);
    }
    coverage.assert_complete(seeds().len());
}

/// The seeds cycle through two sites with a witness, three sites, and two sites that break the glass.
pub(super) fn run_seed(
    levels: Levels,
    seed: u64,
    workload: &mut impl FnMut(&mut World),
    coverage: &mut Coverage,
) -> World {
    let (regions, witness) = [(3, Some(2)), (3, None), (3, Some(2)), (2, None)][(seed % 4) as usize];
    let mut world = installation_at(levels, seed, regions, witness);
    world.allows_split_brain = regions == 2;
    let restored = world.prng.below(regions);
    let mut backups = Vec::new();
    for _ in 0..4 {
        backups.push(world.regions[restored].state.clone());
        workload(&mut world);
    }
    if !world.allows_split_brain && world.prng.chance(30) {
        partition_a_site(&mut world, coverage);
    }

    if world.allows_split_brain {
        world.heal(NetworkQuality::RELIABLE);
        world.settle_split_brain();
    } else if witness != Some(restored) && world.prng.chance(35) {
        replace_site(&mut world, restored, workload, coverage);
        workload(&mut world);
    } else if world.prng.chance(70) {
        if world.prng.chance(20) {
            recreate(&mut world, restored);
        } else {
            let backup = world.prng.pick(&backups).unwrap();
            restore(&mut world, restored, backup);
        }
        (0..2).for_each(|_| workload(&mut world));
    }
    world.recover_and_converge(&[restored]);
    for here in world.sites() {
        world.protect(here, true).unwrap();
    }
    fail_back(&mut world);
    pass_a_month(&mut world);
    assert_protected(&world);
    world
}

pub(crate) fn run_randomly(world: &mut World) {
    run_randomly_with(world, |_, _| {});
}

/// Also runs `more` in a random region after each step.
pub(super) fn run_randomly_with(world: &mut World, more: fn(&mut World, usize)) {
    world.network.quality = NetworkQuality::UNRELIABLE;
    for _ in 0..25 {
        for _ in 0..8 {
            world.step(0);
            // A restored site must not create an account again that only the other, lost site remembers.
            for region in world.regions.iter_mut().filter(|region| region.restored) {
                region
                    .queue
                    .retain(|queued| !matches!(queued.proposal.command, Command::CreateAccount(_)));
            }
        }
        let [here, there] = [(); 2].map(|()| world.prng.below(world.regions.len()));
        world.lift_fence(here);
        world.change_grants(here, there);
        more(world, here);
        let keys: Vec<_> = world.regions[here].state.keys().map(|key| key.name).collect();
        let alias = format!("alias/{there}").parse().unwrap();
        match (world.prng.below(24), world.prng.pick(&keys).copied()) {
            (0..=2, _) if keys.len() < 4 => drop(world.create_ordinary_key(here)),
            (3..=5, _) => {
                let is_on = world.prng.chance(80);
                drop(world.protect(here, is_on));
            }
            (6, _) => world.network.broken_links = vec![(here, there)],
            (7, _) => world.lose_regions(),
            (8, _) => world.give_back(here),
            (9, Some(key)) => world.decide(here, None, Command::CreateAlias(SetAlias { alias, key })),
            (10, Some(key)) => world.decide(here, None, Command::UpdateAlias(SetAlias { alias, key })),
            (11, Some(key)) => world.decide(here, None, world.delete_alias(here, key, alias)),
            (14..=17, _) => manage_other_region(world, here),
            (12..=13, _) => drop(world.round()),
            _ => drop(world.maintain_protection(here)),
        }
    }
}

/// Creates a key and an alias for a region that `here` has succeeded. The owner may set the same alias meanwhile.
fn manage_other_region(world: &mut World, here: usize) {
    let state = world.regions[here].state.clone();
    let is_managed = |owner: &usize| state.manages(&world.regions[*owner].name, world.principal.account());
    let Some(owner) = world.sites().into_iter().find(is_managed) else {
        return;
    };

    let mut keys: Vec<KeyName> = state.keys().map(|key| key.name).collect();
    if keys.len() < 6 {
        keys = Vec::from_iter(world.create_key_for(here, owner));
    }
    let Some(key) = world.prng.pick(&keys).copied() else {
        return;
    };

    let alias = format!("alias/{}", world.prng.below(3)).parse().unwrap();
    let command = match world.prng.below(5) {
        0..=1 => Command::CreateAlias(SetAlias { alias, key }),
        2 => Command::UpdateAlias(SetAlias { alias, key }),
        3 => world.delete_alias(here, key, alias),
        _ => Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
            key,
            pending_window_days: 7,
        }),
    };
    world.decide(here, None, command);
}

/// Panics unless every site has every key as its owner does, and the owner is the primary.
pub(super) fn assert_protected(world: &World) {
    for key in world.regions.iter().flat_map(|region| region.state.keys()) {
        let owner = &world.regions[world.index_of(key.owner().unwrap())].state;
        let own = owner.key(&key.name).unwrap();
        assert!(owner.is_active_primary(own));
        for here in world.sites() {
            let state = &world.regions[here].state;
            let copy = state.key(&key.name).unwrap();
            assert_eq!(Linked::of(copy), Linked::of(own));
            assert!(
                copy.state() == own.state() || (own.is_protected_import() && copy.enabled == own.enabled)
            );
            assert!(state.visible_aliases(copy).eq(owner.aliases_of_key(&key.name)));
        }
    }
}
