//! What one region that was restored must settle with those that remember, one thing a test.

use super::failover::{go_on, promote, rotate};
use super::restored_together::{create_account, delete, destroy, role, serve, world};
use crate::simulation::harness::model_reseal::wrap;
use crate::simulation::harness::network::Weather;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, copy, key_of};
use crate::simulation::multi_region::imported_keys::imported_everywhere;
use kms_domain::model::command::CreateAccessKey;
use kms_domain::model::identity::AccessKeyStatus;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::AccessKeyId;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::{Command, KeyState, State};

#[test]
fn a_restored_replica_says_again_which_imported_bytes_it_has() {
    let mut world = world(1, 3);
    let key = imported_everywhere(&mut world);
    let backup = world.regions[1].state.clone();
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    serve(&mut world);
    let material = world.regions[0].state.materials_of(key, 0).next().unwrap();
    assert_eq!(material.imported.as_ref().unwrap().imported_in.len(), 2);
    world.assert_converged();
}

#[test]
fn a_region_that_missed_a_move_follows_it_though_its_signer_was_restored_since() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[0].state.clone();
    hand_over(&mut world, &key, 0, 1);
    restore(&mut world, 0, &backup);
    readmit(&mut world, 0);
    serve(&mut world);
    world.assert_converged();
    assert_eq!(copy(&world, 2, &key).epoch.region, world.regions[1].name);
}

#[test]
fn the_signing_key_of_a_former_life_moves_no_role_of_the_present_one() {
    let mut world = world(1, 3);
    let former = world.regions[0].clone();
    restore(&mut world, 0, &former.state);
    readmit(&mut world, 0);
    serve(&mut world);
    let key = key_of(&mut world, 0);
    world.regions[0].signing_public = former.signing_public;
    hand_over(&mut world, &key, 0, 1);
    assert_eq!(role(&world, 1, &key), Some(Role::Replica));
}

#[test]
fn the_end_of_a_replica_is_not_told_for_ever_to_a_region_that_has_forgotten_its_role() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    destroy(&mut world, 2, &key);
    world.converge();
    let backup = world.regions[1].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.converge();
    destroy(&mut world, 0, &key);
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    serve(&mut world);
    assert_eq!(world.regions[0].state.tombstone(&key).unwrap().tell, None);
    // Nobody knows whether the former life has destroyed the key: its owner may object.
    assert_eq!(state(&world, 1, &key), KeyState::PendingDeletion);
    world.propose_now(1, Command::CancelKeyDeletion(key)).unwrap();
}

#[test]
fn a_copy_that_was_destroyed_after_the_backup_is_had_back_only_by_an_operator_and_its_owner_together() {
    // A replica; and the whole key, of which the restored region had a replica, or the primary. Each also if it was waiting for its end.
    let cases = [(2, &[2][..]), (2, &[2, 1, 0]), (0, &[2, 1, 0])];
    for ((here, destroyed), was_waiting) in cases.into_iter().flat_map(|case| [(case, false), (case, true)]) {
        let mut world = world(1, 3);
        let key = key_of(&mut world, 0);
        if was_waiting {
            delete(&mut world, here, &key);
        }
        let backup = world.regions[here].state.clone();
        if was_waiting {
            world.propose_now(here, Command::CancelKeyDeletion(key)).unwrap();
        }
        for there in destroyed {
            destroy(&mut world, *there, &key);
            world.converge();
        }
        restore(&mut world, here, &backup);
        readmit(&mut world, here);
        serve(&mut world);
        let refused = world
            .propose_now(here, Command::CancelKeyDeletion(key))
            .unwrap_err();
        assert!(
            refused.to_string().contains("was deleted after the backup"),
            "{refused}"
        );
        assert_eq!(world.regions[here].state.orphans_without(&[], None).count(), 0);
        assert_goes_again(&mut world.fork(), here, &key);

        world.propose_now(here, Command::ReprieveKey(key)).unwrap();
        assert_eq!(state(&world, here, &key), KeyState::PendingDeletion);
        world.propose_now(here, Command::CancelKeyDeletion(key)).unwrap();
        assert_eq!(state(&world, here, &key), KeyState::Disabled);
    }
}

#[test]
fn a_former_primary_that_was_let_go_says_nothing_of_the_end_of_its_key() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[0].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.converge();
    destroy(&mut world, 0, &key);
    world.converge();
    restore(&mut world, 0, &backup);
    readmit(&mut world, 0);
    assert_goes_again(&mut world, 0, &key);

    let backup = world.regions[2].state.clone();
    restore(&mut world, 2, &backup);
    readmit(&mut world, 2);
    world.tell(2, 0);
    serve(&mut world);
    assert_eq!(state(&world, 2, &key), KeyState::Enabled);
}

#[test]
fn a_record_for_the_former_life_does_not_confirm_a_replica_that_was_deleted() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[2].state.clone();
    let everything = Command::MarkAllDirty(world.regions[2].name.clone());
    world.propose_now(0, everything).unwrap();
    let deposed = world.regions[0].state.clone();
    destroy(&mut world, 2, &key);
    world.converge();
    restore(&mut world, 2, &backup);
    world.ship_one(&deposed, 0, 2, key.into());
    world.settle_network();
    readmit(&mut world, 2);
    assert_goes_again(&mut world, 2, &key);
}

#[test]
fn a_primary_that_has_offered_its_role_does_not_confirm_a_replica_that_was_deleted() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[2].state.clone();
    hand_over(&mut world, &key, 0, 1);
    destroy(&mut world, 2, &key);
    world.tell(1, 2);
    restore(&mut world, 2, &backup);
    readmit(&mut world, 2);
    world.tell(0, 2);
    assert_goes_again(&mut world, 2, &key);
}

#[test]
fn a_lost_primary_that_does_not_know_it_does_not_confirm_a_replica_that_was_deleted() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[2].state.clone();
    promote(&mut world, 0, [1, 2]);
    destroy(&mut world, 2, &key);
    world.tell(2, 1);
    restore(&mut world, 2, &backup);
    world.tell(0, 2);
    readmit(&mut world, 2);
    assert_goes_again(&mut world, 2, &key);
}

#[test]
fn a_restored_region_does_not_decline_a_role_that_its_former_life_has_handed_on() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[1].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.tell(1, 2);
    hand_over(&mut world, &key, 1, 2);
    restore(&mut world, 1, &backup);
    world.tell(0, 1);
    assert_eq!(state(&world, 0, &key), KeyState::Updating);
    readmit(&mut world, 1);
    serve(&mut world);
    world.assert_converged();
    assert_eq!(role(&world, 2, &key), Some(Role::Primary));
}

#[test]
fn a_primary_that_has_offered_its_role_does_not_end_a_replica_that_its_successor_has_made() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    destroy(&mut world, 2, &key);
    world.converge();
    hand_over(&mut world, &key, 0, 1);
    let replicate = world.replicate_key(key, world.regions[2].name.clone());
    world.propose_now(1, replicate).unwrap();
    world.tell(1, 2);
    let backup = world.regions[2].state.clone();
    restore(&mut world, 2, &backup);
    readmit(&mut world, 2);
    world.settle_losses(2);
    world.tell(2, 0);
    serve(&mut world);
    assert_eq!(state(&world, 2, &key), KeyState::Enabled);
}

#[test]
fn a_replica_that_missed_a_move_yields_to_the_restored_region_that_had_got_the_role() {
    let (mut world, key, _) = moved_unseen();
    let backup = world.regions[1].state.clone();
    destroy(&mut world, 0, &key);
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    serve(&mut world);
    world.assert_converged();
    assert_eq!(role(&world, 1, &key), Some(Role::Primary));
}

#[test]
fn a_replica_that_missed_a_move_yields_to_the_only_copy_that_knows_of_it_though_that_is_to_be_deleted() {
    let (mut world, key, before) = moved_unseen();
    delete(&mut world, 0, &key);
    restore(&mut world, 1, &before);
    readmit(&mut world, 1);
    serve(&mut world);
    world.assert_converged();
    assert_eq!(state(&world, 0, &key), KeyState::PendingReplicaDeletion);
}

#[test]
fn where_no_copy_knows_of_a_move_any_more_the_region_that_made_it_is_named_lost_too() {
    let (mut world, key, before) = moved_unseen();
    destroy(&mut world, 0, &key);
    restore(&mut world, 1, &before);
    readmit(&mut world, 1);
    go_on(&mut world);
    promote(&mut world, 0, [2, 1]);
    world.heal(Weather::FAIR);
    serve(&mut world);
    world.assert_converged();
    assert_eq!(role(&world, 2, &key), Some(Role::Primary));
}

#[test]
fn of_two_copies_that_are_to_be_deleted_the_one_that_knows_more_takes_the_role() {
    for newer in [1, 2] {
        let mut world = world(1, 3);
        let backup = world.regions[0].state.clone();
        let key = key_of(&mut world, 0);
        rotate(&mut world, 0, key);
        world.tell(0, newer);
        (1..3).for_each(|here| delete(&mut world, here, &key));
        restore(&mut world, 0, &backup);
        readmit(&mut world, 0);
        serve(&mut world);
        assert_eq!(role(&world, newer, &key), Some(Role::Primary));
    }
}

#[test]
fn a_move_that_a_former_life_signed_is_passed_on_by_who_hears_of_it_before_the_readmission() {
    let mut world = world(1, 4);
    let key = key_of(&mut world, 0);
    let backup = world.regions[0].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.tell(1, 2);
    restore(&mut world, 0, &backup);
    world.pair_again(0, &[3]);
    hand_over(&mut world, &key, 1, 2);
    world.readmit(0, &[1, 2, 3], Vec::new());
    serve(&mut world);
    world.assert_converged();
    assert_eq!(copy(&world, 3, &key).epoch.region, world.regions[2].name);
}

#[test]
fn a_claim_that_arrives_just_before_its_resolution_is_not_taken_for_one_without_a_copy() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    (1..3).for_each(|here| destroy(&mut world, here, &key));
    world.converge();
    let backup = world.regions[0].state.clone();
    let replicate = world.replicate_key(key, world.regions[1].name.clone());
    world.propose_now(0, replicate).unwrap();
    world.converge();
    restore(&mut world, 0, &backup);
    readmit(&mut world, 0);
    world.resolve(&[1, 2], vec![world.regions[2].name.clone()]);
    [2, 1].iter().for_each(|here| world.learn_resolution(*here));
    world.settle_losses(1);
    world.drive_all(1, 0);
    world.deliver();
    world.learn_resolution(0);
    world.commit_all(0);
    world.settle_network();
    assert!(copy(&world, 1, &key).succession.unwrap().would_take());
    serve(&mut world);
    world.assert_converged();
}

#[test]
fn a_copy_that_was_let_go_tells_nobody_of_its_imported_bytes() {
    let mut world = world(1, 3);
    let key = imported_everywhere(&mut world);
    let backup = world.regions[1].state.clone();
    destroy(&mut world, 1, &key);
    world.converge();
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    serve(&mut world);
    let everything = Command::MarkAllDirty(world.regions[0].name.clone());
    world.propose_now(1, everything).unwrap();
    assert_goes_again(&mut world, 1, &key);
}

#[test]
fn a_role_that_was_taken_behind_the_fence_is_told_when_another_region_is_lost() {
    let (mut world, key, _) = moved_unseen();
    let backup = world.regions[1].state.clone();
    create_account(&mut world, 0);
    destroy(&mut world, 0, &key);
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    go_on(&mut world);
    assert!(world.regions[1].region().fenced);
    promote(&mut world, 0, [2, 1]);
    assert_eq!(copy(&world, 2, &key).epoch.region, world.regions[1].name);
    world.heal(Weather::FAIR);
    serve(&mut world);
    world.assert_converged();
}

/// Region 0 has moved a key to region 1 and follows it; region 2 has heard nothing. With the state of region 1 before the move.
fn moved_unseen() -> (World, KeyName, State) {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let before = world.regions[1].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.tell(1, 0);
    (world, key, before)
}

/// The target is offered the role, and has yet to ship its own record to anybody.
fn hand_over(world: &mut World, key: &KeyName, from: usize, to: usize) {
    begin_move(world, key, from, to);
    world.tell(from, to);
}

/// The region goes on from the backup, and is paired with the others.
fn restore(world: &mut World, here: usize, backup: &State) {
    world.restore(here, backup);
    world.heal(Weather::FAIR);
    world.pair_again(here, &[0, 1, 2]);
}

/// The others readmit it, and all know that.
fn readmit(world: &mut World, here: usize) {
    world.readmit(here, &[(here + 1) % 3, (here + 2) % 3], Vec::new());
    for _ in 0..=world.resolutions.len() {
        (0..3).for_each(|region| world.learn_resolution(region));
    }
}

#[test]
fn an_access_key_for_which_no_other_region_vouches_comes_back_inactive() {
    let mut world = world(1, 3);
    let account = create_account(&mut world, 0);
    let [told, untold] = [1, 2].map(|number| {
        world.converge();
        let id = AccessKeyId::from_random([number; 10]);
        let create = CreateAccessKey {
            id,
            principal: format!("arn:aws:iam::{account}:user/app{number}")
                .parse()
                .unwrap(),
            secret: wrap(world.regions[0].region(), &[number; 40]),
            user: None,
        };
        world
            .propose_now(0, Command::CreateAccessKey(Box::new(create)))
            .unwrap();
        id
    });
    let backup = world.regions[0].state.clone();
    restore(&mut world, 0, &backup);
    readmit(&mut world, 0);
    serve(&mut world);
    let status = |id| world.regions[0].state.access_key(id).unwrap().status;
    assert_eq!(status(&told), AccessKeyStatus::Active);
    assert_eq!(status(&untold), AccessKeyStatus::Inactive);
}

fn assert_goes_again(world: &mut World, here: usize, key: &KeyName) {
    serve(world);
    assert_eq!(state(world, here, key), KeyState::PendingDeletion);
    world.now_ms += 31 * DAY_MS;
    world.converge();
    world.assert_converged();
    assert_eq!(role(world, here, key), None);
}

fn state(world: &World, here: usize, key: &KeyName) -> KeyState {
    world.regions[here].state.key(key).unwrap().state()
}
