//! All regions are restored from backups and reconcile with each other. Each test is a regression scenario
//! taken from a random run.

use super::failover::{promote, rotate};
use super::protected_keys;
use super::reformed_council::reform_council;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, copy, key_of};
use kms_domain::model::command::{CreateAccount, ReplicateKey, RotateKey, ScheduleKeyDeletion};
use kms_domain::model::identity::AccountStatus;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::AccountId;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::{Command, KeyState, State};

/// The seeds vary the failover order, among other things.
const SEEDS: std::ops::Range<u64> = 0..12;

/// The number of rounds within which all fences must be lifted.
const ROUNDS: usize = 40;

#[test]
fn last_copy_becomes_primary_even_if_pending_deletion() {
    for seed in SEEDS {
        let mut world = world(seed, 3);
        let before = backups(&world);
        let key = key_of(&mut world, 0);
        delete(&mut world, 1, &key);
        delete(&mut world, 2, &key);
        let after = backups(&world);
        // One or two copies remain, and the region of the second may be restored late.
        let last = if seed % 2 == 0 { &before[2] } else { &after[2] };
        let founders: &[usize] = if seed % 3 == 0 { &[0, 1] } else { &[0, 1, 2] };
        restore(&mut world, &[&before[0], &after[1], last], founders);
        lift_all_fences(&mut world);
        let is_primary = |here: &usize| role(&world, *here, &key) == Some(Role::Primary);
        assert_eq!((0..3).filter(is_primary).count(), 1, "seed {seed}");
    }
}

/// The primary has no material with which to check a proof of possession, so it must recognize the newer copy
/// by its record.
#[test]
fn copy_with_first_import_survives_an_older_primary() {
    for seed in SEEDS {
        let mut world = world(seed, 3);
        let Command::CreateKey(create) = world.create_imported_key(0) else {
            unreachable!("create_imported_key returns CreateKey");
        };
        let key = create.name;
        world.propose_now(0, Command::CreateKey(create)).unwrap();
        let before = backups(&world);
        let held = world.regions[0].state.key(&key).cloned().unwrap();
        for command in world.import_commands(0, &held, &[7; 32], None) {
            world.propose_now(0, command).unwrap();
        }
        let region = world.regions[1].name.clone();
        let replicate = world.replicate_key(key, region);
        world.propose_now(0, replicate).unwrap();
        world.converge();
        let held = world.regions[1].state.key(&key).cloned().unwrap();
        for command in world.import_commands(1, &held, &[7; 32], None) {
            world.propose_now(1, command).unwrap();
        }
        world.converge();
        let after = backups(&world);
        // The newer copy may also be restored after the older one has taken the role again.
        let founders: &[usize] = if seed % 2 == 0 { &[0, 1, 2] } else { &[0, 2] };
        restore(&mut world, &[&before[0], &after[1], &after[2]], founders);
        lift_all_fences(&mut world);
        let state = |here: usize| world.regions[here].state.key(&key).unwrap().state();
        assert_eq!(
            (state(0), state(1)),
            (KeyState::PendingImport, KeyState::Enabled),
            "seed {seed}"
        );
        world.assert_converged();
    }
}

/// A restored copy follows only a primary that has its materials, or deleting the copy would lose them.
#[test]
fn replica_restored_last_contributes_its_unique_material() {
    for seed in SEEDS {
        let mut world = world(seed, 3);
        let key = key_of(&mut world, 0);
        let before = backups(&world);
        let material = world.material(0);
        let id = material.material_id;
        let rotate = RotateKey { key, material };
        world.propose_now(0, Command::RotateKeyOnDemand(rotate)).unwrap();
        world.converge();
        delete(&mut world, 2, &key);
        let after = backups(&world);
        restore(&mut world, &[&before[0], &before[1], &after[2]], &[0, 1]);
        lift_all_fences(&mut world);
        world.now_ms += 31 * DAY_MS;
        world.converge();
        assert_eq!(role(&world, 2, &key), None);
        for here in [0, 1] {
            assert!(
                world.regions[here].state.material(&key, &id).is_some(),
                "seed {seed}"
            );
        }
    }
}

/// A later epoch from before the loss counts as newer, because its copy may alone hold the newest material.
#[test]
fn later_primary_is_kept_although_no_founder_knows_it() {
    for seed in SEEDS {
        let mut world = world(seed, 3);
        let (key, before) = key_replicated_after_backups(&mut world);
        begin_move(&mut world, &key, 0, 2);
        world.converge();
        let material = world.material(2);
        let id = material.material_id;
        let rotate = RotateKey { key, material };
        world.propose_now(2, Command::RotateKeyOnDemand(rotate)).unwrap();
        world.converge();
        let after = backups(&world);
        restore(&mut world, &[&before[0], &before[1], &after[2]], &[0, 1]);
        lift_all_fences(&mut world);
        for here in [0, 2] {
            let state = &world.regions[here].state;
            assert_eq!(state.key(&key).unwrap().deletion, None, "seed {seed}");
            assert!(state.material(&key, &id).is_some(), "seed {seed}");
        }
        world.assert_converged();
    }
}

/// The founders have the resolution of the first failover, but no record that lists its successor.
#[test]
fn successor_that_no_founder_knows_contributes_its_material() {
    let mut world = world(1, 3);
    let (key, before) = key_replicated_after_backups(&mut world);
    promote(&mut world, 0, [2, 1]);
    let material = rotate(&mut world, 2, key);
    let after = backups(&world);

    restore(&mut world, &[&before[0], &after[1], &after[2]], &[0, 1]);
    lift_all_fences(&mut world);
    world.recover_and_converge(&[2]);
    assert!(world.regions[0].state.material(&key, &material).is_some());
}

/// The stamps are like those of the previous test, but the primary has known and deleted this replica.
#[test]
fn deleted_replica_of_a_former_successor_does_not_return() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    promote(&mut world, 0, [2, 1]);
    world.regions[0].cut_off = false;
    world.converge();
    let backup = world.regions[2].state.clone();

    begin_move(&mut world, &key, 2, 1);
    world.converge();
    destroy(&mut world, 2, &key);
    world.converge();
    promote(&mut world, 0, [1, 2]);
    world.regions[0].cut_off = false;
    world.converge();
    begin_move(&mut world, &key, 1, 0);
    world.converge();

    protected_keys::restore(&mut world, 2, &backup);
    world.recover_and_converge(&[2]);
    assert_eq!(role(&world, 2, &key), None);
}

#[test]
fn backups_of_three_ages_converge_on_a_move_without_proofs() {
    for seed in SEEDS {
        let mut world = world(seed, 3);
        let key = key_of(&mut world, 0);
        let oldest = backups(&world);
        let days = kms_domain::model::command::EnableKeyRotation {
            key,
            period_days: 200,
        };
        world.propose_now(0, Command::EnableKeyRotation(days)).unwrap();
        world.converge();
        let older = backups(&world);
        begin_move(&mut world, &key, 0, 1);
        world.converge();
        let newest = backups(&world);
        restore(&mut world, &[&older[0], &newest[1], &oldest[2]], &[0, 1, 2]);
        lift_all_fences(&mut world);
        world.assert_converged();
    }
}

#[test]
fn restore_drops_the_claims_of_the_former_incarnation() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    world.regions[0].cut_off = true;
    let lost = vec![world.regions[0].name.clone()];
    world.resolve(&[1, 2], lost);
    // A region can learn the resolution only from a region that already has it.
    [2, 1].iter().for_each(|here| world.learn_resolution(*here));
    world.settle_losses(1);
    assert_ne!(world.regions[1].state.outbox_len(), 0, "the copy claims the role");
    let backup = world.regions[1].state.clone();
    world.restore(1, &backup);
    assert!(world.regions[1].state.key(&key).is_some());
    assert_eq!(world.regions[1].state.outbox_len(), 0);
}

#[test]
fn late_claim_of_deleted_copy_does_not_replace_new_replica() {
    let mut world = world(1, 2);
    let key = key_of(&mut world, 0);
    let all = backups(&world);
    restore(&mut world, &[&all[0], &all[1]], &[0, 1]);
    (0..2).for_each(|here| world.settle_losses(here));
    world.drive_all(1, 0);
    let late = world.network.clone();
    lift_all_fences(&mut world);
    delete(&mut world, 1, &key);
    world.converge();
    world.now_ms += 31 * DAY_MS;
    world.converge();
    assert_eq!(role(&world, 1, &key), None);
    let region = world.regions[1].name.clone();
    let replicate = world.replicate_key(key, region);
    let Command::ReplicateKey(request) = &replicate else {
        unreachable!("replicate_key returns ReplicateKey");
    };
    let ReplicateKey { incarnation, .. } = **request;
    world.propose_now(0, replicate).unwrap();
    world.converge();
    world.network = late;
    world.converge();
    world.assert_converged();
    assert_eq!(copy(&world, 1, &key).incarnation, incarnation);
}

/// Records on their way through the successor count as pending. The region could otherwise recreate an
/// account that it has forgotten.
#[test]
fn fence_stays_until_the_region_has_received_its_accounts() {
    for seed in SEEDS {
        let mut world = world(seed, 3);
        let before = backups(&world);
        let account = create_account(&mut world, 0);
        world.converge();
        let after = backups(&world);
        restore(&mut world, &[&before[0], &after[1], &before[2]], &[0, 1, 2]);
        for _ in 0..ROUNDS {
            for here in 0..3 {
                world.lift_fence(here);
                let is_open = !world.regions[here].region().fenced;
                let knows = world.regions[here].state.account(account).is_some();
                assert!(
                    knows || !is_open,
                    "seed {seed}: region {here} is unfenced without the account"
                );
            }
            world.round();
        }
        lift_all_fences(&mut world);
        world.assert_converged();
    }
}

#[test]
fn fenced_founder_declared_lost_still_reports_its_state() {
    let mut world = world(1, 3);
    let Command::CreateKey(create) = world.create_key(1) else {
        unreachable!("create_key returns CreateKey");
    };
    let key = create.name;
    world.propose_now(1, Command::CreateKey(create)).unwrap();
    let late = world.regions[2].name.clone();
    let replicate = world.replicate_key(key, late.clone());
    world.propose_now(1, replicate).unwrap();
    create_account(&mut world, 1);
    world.converge();
    delete(&mut world, 2, &key);
    let all = backups(&world);
    restore_and_reform(&mut world, &[&all[0], &all[1], &all[2]], &[0, 1]);
    world.pair_again(2, &[0, 1]);
    world.readmit(2, &[0, 1], Vec::new());
    // The next in the order is behind its fence, too.
    let lost = world.regions[1].name.clone();
    let order = world.resolve(&[0, 2], vec![lost.clone()]);
    order.sort_by_key(|region| (*region == lost, *region != late));
    lift_all_fences(&mut world);
    assert_eq!(role(&world, 1, &key), Some(Role::Primary));
    world.assert_converged();
}

/// Unless one account takes precedence, the late region's fence waits forever.
#[test]
fn recreated_account_replaces_the_one_in_a_late_backup() {
    for seed in SEEDS {
        let mut world = world(seed, 3);
        let before = backups(&world);
        let account = create_account(&mut world, 0);
        world.converge();
        if seed % 2 == 0 {
            world.propose_now(0, Command::DeleteAccount(account)).unwrap();
            world.converge();
        }
        let after = backups(&world);
        restore(&mut world, &[&before[0], &before[1], &after[2]], &[0, 1]);
        assert_eq!(create_account(&mut world, 0), account);
        let created = world.regions[0].state.account(account).cloned();
        lift_all_fences(&mut world);
        world.assert_converged();
        for region in &world.regions {
            let held = region.state.account(account).cloned();
            assert_eq!(held, created, "seed {seed}: {}", region.name);
        }
    }
}

/// Unless the account's home is notified, the late region's fence waits forever.
#[test]
fn account_deletion_in_a_late_backup_reaches_all_regions() {
    for seed in SEEDS {
        let mut world = world(seed, 3);
        let account = create_account(&mut world, 0);
        world.converge();
        let before = backups(&world);
        world.propose_now(0, Command::DeleteAccount(account)).unwrap();
        world.converge();
        let after = backups(&world);
        restore(&mut world, &[&before[0], &before[1], &after[2]], &[0, 1]);
        lift_all_fences(&mut world);
        world.assert_converged();
        for region in &world.regions {
            let held = region.state.account(account).unwrap();
            assert_eq!(
                held.status,
                AccountStatus::Deleted,
                "seed {seed}: {}",
                region.name
            );
        }
    }
}

/// Creates regions on a reliable network, and forms their council.
pub(crate) fn world(seed: u64, regions: usize) -> World {
    let mut world = World::new(seed, regions, NetworkQuality::RELIABLE);
    world.form_council();
    world
}

/// Creates a key in region 0 and replicates it to region 2. Also returns backups from between these steps.
fn key_replicated_after_backups(world: &mut World) -> (KeyName, Vec<State>) {
    let Command::CreateKey(create) = world.create_key(0) else {
        unreachable!("create_key returns CreateKey");
    };
    let key = create.name;
    world.propose_now(0, Command::CreateKey(create)).unwrap();
    let before = backups(world);

    let replicate = world.replicate_key(key, world.regions[2].name.clone());
    world.propose_now(0, replicate).unwrap();
    world.converge();
    (key, before)
}

fn backups(world: &World) -> Vec<State> {
    world.regions.iter().map(|region| region.state.clone()).collect()
}

/// Restores all regions from these states. Regions that are not founders are readmitted after the founders
/// have lifted their fences.
fn restore(world: &mut World, states: &[&State], founders: &[usize]) {
    restore_and_reform(world, states, founders);
    for late in (0..states.len()).filter(|here| !founders.contains(here)) {
        world.regions[late].cut_off = true;
        lift_fences(world, founders);
        world.regions[late].cut_off = false;
        world.pair_again(late, founders);
        world.readmit(late, founders, Vec::new());
    }
}

fn restore_and_reform(world: &mut World, states: &[&State], founders: &[usize]) {
    world.invariants.forget_history();
    for (here, state) in states.iter().enumerate() {
        world.restore(here, state);
    }
    world.heal(NetworkQuality::RELIABLE);
    founders.iter().for_each(|here| world.pair_again(*here, founders));
    reform_council(world, founders);
}

/// Runs until no region is fenced, and then converges.
pub(crate) fn lift_all_fences(world: &mut World) {
    let all: Vec<usize> = (0..world.regions.len()).collect();
    lift_fences(world, &all);
    world.converge();
}

fn lift_fences(world: &mut World, regions: &[usize]) {
    for _ in 0..ROUNDS {
        world.round();
        regions.iter().for_each(|here| world.lift_fence(*here));
    }
    for here in regions {
        let state = &world.regions[*here].state;
        let seed = world.seed;
        assert!(
            !world.regions[*here].region().fenced,
            "seed {seed}: region {here} is still fenced and awaits {:?}",
            state.fence_reason()
        );
    }
}

pub(crate) fn delete(world: &mut World, here: usize, key: &KeyName) {
    let command = ScheduleKeyDeletion {
        key: *key,
        pending_window_days: 30,
    };
    world
        .propose_now(here, Command::ScheduleKeyDeletion(command))
        .unwrap();
}

/// Deletes the copy and lets its waiting period pass. No other region is notified yet.
pub(crate) fn destroy(world: &mut World, here: usize, key: &KeyName) {
    delete(world, here, key);
    world.pulse(here);
    world.now_ms += 31 * DAY_MS;
    (0..world.regions.len()).for_each(|region| world.pulse(region));
    assert_eq!(role(world, here, key), None);
}

pub(crate) fn create_account(world: &mut World, here: usize) -> AccountId {
    let id: AccountId = "900000000001".parse().unwrap();
    let name = "made".into();
    let create = CreateAccount { id, name };
    world.propose_now(here, Command::CreateAccount(create)).unwrap();
    id
}

pub(crate) fn role(world: &World, here: usize, key: &KeyName) -> Option<Role> {
    let held = world.regions[here].state.key(key)?;
    held.multi_region.as_deref().map(|copy| copy.role)
}
