//! Failover rolls back the changes that the lost region had not replicated. When that region returns, it
//! saves them so that an operator can reapply them. It does not save replicated changes, even if the
//! successor has overwritten them since.

use super::failover::{promote, rotate, run_rounds};
use super::protected_keys::{fail_back, installation, protected, restore, states};
use super::restored_together::delete;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::begin_move;
use itertools::iproduct;
use kms_domain::model::command::{EnableKeyRotation, RotateKey, SettleAside};
use kms_domain::model::key::KeyName;
use kms_domain::model::recovery::{RolledBackChanges, RotationSetting};
use kms_domain::{Command, KeyState, State};
use std::collections::BTreeMap;

/// The region that is lost. `SUCCESSOR` takes over its keys.
const LOST: usize = 0;
const SUCCESSOR: usize = 1;
const WITNESS: usize = 2;

#[test]
fn replicated_changes_are_not_saved_as_rolled_back() {
    let (mut world, key) = world_with_a_key();
    rotate_every(&mut world, LOST, key, 200);
    world.converge();
    fail_over(&mut world);
    rotate_every(&mut world, SUCCESSOR, key, 300);
    reconnect_lost_region(&mut world);
    assert_eq!(rolled_back(&world), []);
}

#[test]
fn unreplicated_changes_are_saved_and_can_be_reapplied() {
    let (mut world, key) = world_with_a_key();
    world.regions[LOST].cut_off = true;
    rotate_every(&mut world, LOST, key, 200);
    let material = world.material(LOST);
    let rotation = Command::RotateKeyOnDemand(RotateKey { key, material });
    world.propose_now(LOST, rotation).unwrap();
    fail_over(&mut world);
    rotate_every(&mut world, SUCCESSOR, key, 300);
    reconnect_lost_region(&mut world);
    let saved = rolled_back(&world);
    let setting = RotationSetting {
        automatic: true,
        period_days: 200,
    };
    assert_eq!(saved.len(), 1);
    assert_eq!(
        (saved[0].rotation, saved[0].on_demand_rotations),
        (Some(setting), 1)
    );

    let settle = |adopts| {
        let incarnations = BTreeMap::new();
        Command::SettleAside(SettleAside {
            key,
            adopts,
            incarnations,
        })
    };
    let refusal = world.propose_now(LOST, settle(true)).unwrap_err().to_string();
    assert!(refusal.contains("the recorded primary is eu-west-1"), "{refusal}");
    let held = world.regions[SUCCESSOR].state.key(&key).cloned().unwrap();
    assert_eq!(
        held.multi_region.as_deref().unwrap().lost_home,
        Some(world.regions[LOST].name.clone())
    );
    let home = world.regions[LOST].name.clone();
    let back = world.update_primary(SUCCESSOR, &held, &home).unwrap();
    world.propose_now(SUCCESSOR, back).unwrap();
    world.converge();
    world.propose_now(LOST, settle(true)).unwrap();
    world.converge();
    world.assert_converged();
    let held = world.regions[SUCCESSOR].state.key(&key).cloned().unwrap();
    assert_eq!(held.rotation.period_days, 200);
    assert_eq!(held.multi_region.as_deref().unwrap().lost_home, None);
    assert_eq!(rolled_back(&world)[0].rotation, None);
    world.propose_now(LOST, settle(false)).unwrap();
    assert_eq!(rolled_back(&world), []);
}

/// The old settings in a backup are not changes, and applying them again would undo newer ones.
#[test]
fn backup_that_is_older_than_the_takeover_has_nothing_to_roll_back() {
    let (first_loss, protected_key, _) = protected();
    let mut second_loss = first_loss.fork();
    fail_over(&mut second_loss);
    fail_back(&mut second_loss);

    for (mut world, key) in [
        world_with_a_key(),
        (first_loss, protected_key),
        (second_loss, protected_key),
    ] {
        rotate(&mut world, LOST, key);
        rotate_every(&mut world, LOST, key, 200);
        world.converge();
        let backup = world.regions[LOST].state.clone();

        rotate(&mut world, LOST, key);
        rotate_every(&mut world, LOST, key, 300);
        fail_over_and_restore(&mut world, &backup);
        assert_eq!(rolled_back(&world), []);
    }
}

#[test]
fn deletion_that_was_cancelled_after_the_backup_is_not_rolled_back() {
    let (mut world, key, _) = protected();
    delete(&mut world, LOST, &key);
    world.converge();
    let backup = world.regions[LOST].state.clone();

    world.propose_now(LOST, Command::CancelKeyDeletion(key)).unwrap();
    world.propose_now(LOST, Command::EnableKey(key)).unwrap();
    fail_over_and_restore(&mut world, &backup);
    assert_eq!(rolled_back(&world), []);

    fail_back(&mut world);
    assert_eq!(states(&world, &key), [Some(KeyState::Enabled); 2]);
}

/// The successor's backup is from the time when it stood in, and it has given the key back since.
#[test]
fn backup_that_is_older_than_a_failback_has_nothing_to_roll_back() {
    let (mut world, key, _) = protected();
    fail_over(&mut world);
    rotate(&mut world, SUCCESSOR, key);
    rotate_every(&mut world, SUCCESSOR, key, 200);
    let backup = world.regions[SUCCESSOR].state.clone();

    fail_back(&mut world);
    rotate_every(&mut world, LOST, key, 300);
    world.converge();
    promote(&mut world, SUCCESSOR, [LOST, 2]);
    restore(&mut world, SUCCESSOR, &backup);
    world.recover_and_converge(&[SUCCESSOR]);
    assert_eq!(world.regions[SUCCESSOR].state.rolled_back_changes().next(), None);
}

/// Each restore converts the key again, in an epoch that differs only by the site's random incarnation.
#[test]
fn backup_that_is_older_than_the_protection_has_nothing_to_roll_back() {
    for seed in 0..8 {
        let mut world = installation(seed, 3, Some(2));
        let key = world.create_ordinary_key(LOST).unwrap();
        rotate_every(&mut world, LOST, key, 200);
        let backup = world.regions[LOST].state.clone();
        restore(&mut world, LOST, &backup);
        world.recover_and_converge(&[LOST]);

        let backup = world.regions[LOST].state.clone();
        rotate_every(&mut world, LOST, key, 300);
        world.protect(LOST, true).unwrap();
        fail_over_and_restore(&mut world, &backup);
        assert_eq!(rolled_back(&world), [], "seed {seed}");
    }
}

#[test]
fn backup_from_after_an_unconfirmed_failback_has_rolled_back_changes() {
    let (mut world, key, _) = protected();
    fail_over(&mut world);
    fail_back_unconfirmed(&mut world, &key);

    rotate_every(&mut world, LOST, key, 200);
    let backup = world.regions[LOST].state.clone();
    fail_over(&mut world);
    restore(&mut world, LOST, &backup);
    world.recover_and_converge(&[LOST]);

    let periods = rolled_back(&world)
        .into_iter()
        .map(|saved| saved.rotation.map(|setting| setting.period_days));
    assert_eq!(Vec::from_iter(periods), [Some(200)]);
}

#[test]
fn deletion_that_was_cancelled_after_an_unconfirmed_failback_is_not_rolled_back() {
    for is_restored in [false, true] {
        let (mut world, key, _) = protected();
        fail_over(&mut world);
        delete(&mut world, SUCCESSOR, &key);
        fail_back_unconfirmed(&mut world, &key);

        let backup = world.regions[LOST].state.clone();
        fail_over(&mut world);
        world
            .propose_now(SUCCESSOR, Command::CancelKeyDeletion(key))
            .unwrap();
        if is_restored {
            restore(&mut world, LOST, &backup);
            world.recover_and_converge(&[LOST]);
        } else {
            reconnect_lost_region(&mut world);
        }
        assert_eq!(rolled_back(&world), [], "restored: {is_restored}");
        assert_eq!(states(&world, &key), [Some(KeyState::Disabled); 2]);
    }
}

#[test]
fn restored_successor_does_not_list_a_deletion_that_the_owner_has_cancelled() {
    for scheduler in [LOST, SUCCESSOR] {
        let (mut world, key, _) = protected();
        if scheduler == LOST {
            delete(&mut world, LOST, &key);
            world.converge();
        }
        fail_over(&mut world);
        if scheduler == SUCCESSOR {
            delete(&mut world, SUCCESSOR, &key);
        }
        let backup = world.regions[SUCCESSOR].state.clone();

        fail_back(&mut world);
        world.propose_now(LOST, Command::CancelKeyDeletion(key)).unwrap();
        world.converge();
        restore(&mut world, SUCCESSOR, &backup);
        world.recover_and_converge(&[SUCCESSOR]);
        let saved = world.regions[SUCCESSOR].state.rolled_back_changes().next();
        assert_eq!(saved, None, "scheduled at {scheduler}");
    }
}

#[test]
fn deletion_that_the_owner_cancelled_after_an_interrupted_failback_is_not_rolled_back() {
    let (mut world, key, _) = protected();
    delete(&mut world, LOST, &key);
    world.converge();
    fail_over(&mut world);
    reconnect_lost_region(&mut world);

    world.regions[SUCCESSOR].cut_off = true;
    begin_move(&mut world, &key, SUCCESSOR, LOST);
    promote(&mut world, SUCCESSOR, [LOST, WITNESS]);
    world.propose_now(LOST, Command::CancelKeyDeletion(key)).unwrap();
    world.regions[SUCCESSOR].cut_off = false;
    world.converge();
    assert_eq!(world.regions[SUCCESSOR].state.rolled_back_changes().next(), None);
}

/// A later disable of the restored site does not show that it knew of the deletion.
#[test]
fn deletion_that_a_restored_site_has_forgotten_is_listed() {
    let (at_owner, key, [_, unprotected, converted]) = protected();
    let mut standing_in = at_owner.fork();
    fail_over(&mut standing_in);
    reconnect_lost_region(&mut standing_in);

    let restores = [
        (&at_owner, LOST, &unprotected),
        (&at_owner, LOST, &converted),
        (&standing_in, SUCCESSOR, &standing_in.regions[SUCCESSOR].state),
    ];
    for ((case, (world, restored, backup)), has_failed_over, disables) in
        iproduct!(restores.into_iter().enumerate(), [false, true], [false, true])
    {
        let (mut world, partner) = (world.fork(), 1 - restored);
        delete(&mut world, restored, &key);
        world.converge();
        if has_failed_over {
            promote(&mut world, restored, [partner, WITNESS]);
        }

        restore_and_lose_partner(&mut world, restored, backup);
        assert_eq!(states(&world, &key)[restored], Some(KeyState::Enabled));
        if disables {
            world.propose_now(restored, Command::DisableKey(key)).unwrap();
        }
        world.regions[partner].cut_off = false;
        world.converge();

        let state = &world.regions[partner].state;
        let saved = state.rolled_back_changes_of(&key);
        assert_eq!(
            saved.map(|saved| state.rolled_back_settings(&saved)),
            Some(vec!["scheduled deletion"]),
            "case {case}, failed over: {has_failed_over}, disables: {disables}"
        );
        assert_eq!(states(&world, &key), [Some(KeyState::Disabled); 2]);
    }
}

/// The partner votes for the readmission, and is lost before it has sent anything.
fn restore_and_lose_partner(world: &mut World, restored: usize, backup: &State) {
    let partner = 1 - restored;
    restore(world, restored, backup);
    world.regions[partner].cut_off = true;
    world.learn_resolution(WITNESS);
    run_rounds(world);

    promote(world, partner, [restored, WITNESS]);
    world.lift_fence(restored);
}

fn world_with_a_key() -> (World, KeyName) {
    let mut world = World::new(1, 3, NetworkQuality::RELIABLE);
    world.form_council();
    let command = world.create_key(LOST);
    let Command::CreateKey(create) = &command else {
        unreachable!("create_key returns CreateKey");
    };
    let key = create.name;
    world.propose_now(LOST, command).unwrap();
    for other in 1..3 {
        let region = world.regions[other].name.clone();
        let command = world.replicate_key(key, region);
        world.propose_now(LOST, command).unwrap();
    }
    world.converge();
    (world, key)
}

fn rotate_every(world: &mut World, here: usize, key: KeyName, period_days: u32) {
    let command = EnableKeyRotation { key, period_days };
    world
        .propose_now(here, Command::EnableKeyRotation(command))
        .unwrap();
}

fn fail_over(world: &mut World) {
    world.regions[LOST].cut_off = true;
    let lost = world.regions[LOST].name.clone();
    let order = world.resolve(&[1, 2], vec![lost]);
    // The failover order is random, but these tests need a fixed successor.
    order.sort_by_key(|region| (region.as_str() == "us-east-1", region.as_str() != "eu-west-1"));
    for _ in 0..8 {
        world.round();
    }
}

/// The successor never learns that the owner has accepted the key, so it next takes over an earlier epoch.
fn fail_back_unconfirmed(world: &mut World, key: &KeyName) {
    world.regions[LOST].cut_off = false;
    world.converge();
    begin_move(world, key, SUCCESSOR, LOST);
    world.drive_all(SUCCESSOR, LOST);
    world.deliver();
    world.commit_next(LOST, false);
}

/// Replicates every change, loses the region, and restores it after the failover.
fn fail_over_and_restore(world: &mut World, backup: &State) {
    world.converge();
    fail_over(world);
    restore(world, LOST, backup);
    world.recover_and_converge(&[LOST]);
}

fn reconnect_lost_region(world: &mut World) {
    world.regions[LOST].cut_off = false;
    world.converge();
    world.assert_converged();
}

fn rolled_back(world: &World) -> Vec<RolledBackChanges> {
    world.regions[LOST].state.rolled_back_changes().collect()
}
