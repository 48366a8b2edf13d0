//! One region is restored from a backup and reconciles with peers that kept their state. Each test covers one
//! scenario.

use super::failover::{promote, rotate, run_rounds};
use super::restored_together::{create_account, delete, destroy, lift_all_fences, role, world};
use crate::released_levels::TOMBSTONE_HISTORY_LEVEL;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::model_crypto::wrap;
use crate::simulation::harness::network::NetworkQuality;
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

/// The primary drops the former incarnation's reports, and would consider the material missing.
#[test]
fn restored_replica_reports_its_imports_again() {
    let mut world = world(1, 3);
    let key = imported_everywhere(&mut world);
    let backup = world.regions[1].state.clone();
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    lift_all_fences(&mut world);
    let material = world.regions[0].state.materials_of(key, 0).next().unwrap();
    assert_eq!(material.imported.as_ref().unwrap().imported_in.len(), 2);
    world.assert_converged();
}

/// A restore replaces the signing key, so resolutions must keep the keys of former incarnations.
#[test]
fn missed_move_is_followed_after_its_signer_was_restored() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[0].state.clone();
    hand_over(&mut world, &key, 0, 1);
    restore(&mut world, 0, &backup);
    readmit(&mut world, 0);
    lift_all_fences(&mut world);
    world.assert_converged();
    assert_eq!(copy(&world, 2, &key).epoch.region, world.regions[1].name);
}

#[test]
fn signing_key_of_a_former_incarnation_cannot_move_a_role() {
    let mut world = world(1, 3);
    let former = world.regions[0].clone();
    restore(&mut world, 0, &former.state);
    readmit(&mut world, 0);
    lift_all_fences(&mut world);
    let key = key_of(&mut world, 0);
    world.regions[0].signing_public = former.signing_public;
    hand_over(&mut world, &key, 0, 1);
    assert_eq!(role(&world, 1, &key), Some(Role::Replica));
}

/// A region that may have forgotten its role is notified once. A later primary finds out by itself.
#[test]
fn deletion_notice_stops_when_restored_primary_forgot_its_role() {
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
    lift_all_fences(&mut world);
    assert_eq!(world.regions[0].state.tombstone(&key).unwrap().report_to, None);
    // The former incarnation may have deleted the key. No region knows, so the owner may cancel the deletion.
    assert_eq!(state(&world, 1, &key), KeyState::PendingDeletion);
    world.propose_now(1, Command::CancelKeyDeletion(key)).unwrap();
}

/// A region that deleted a key as its primary reports the deletion, so that no backup revives the key.
#[test]
fn copy_deleted_after_backup_needs_operator_and_owner_to_keep() {
    // Either one replica was deleted, or the whole key, with the restored region holding a replica or the
    // primary. Each case also runs with the copy already pending deletion in the backup.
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
        lift_all_fences(&mut world);
        let refused = world
            .propose_now(here, Command::CancelKeyDeletion(key))
            .unwrap_err();
        assert!(
            refused.to_string().contains("was deleted after the backup"),
            "{refused}"
        );
        assert_eq!(world.regions[here].state.orphans_without(&[], None).count(), 0);
        assert_deleted_again(&mut world.fork(), here, &key);

        world.propose_now(here, Command::ReprieveKey(key)).unwrap();
        assert_eq!(state(&world, here, &key), KeyState::PendingDeletion);
        world.propose_now(here, Command::CancelKeyDeletion(key)).unwrap();
        assert_eq!(state(&world, here, &key), KeyState::Disabled);
    }
}

#[test]
fn discarded_former_primary_does_not_report_the_key_deleted() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[0].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.converge();
    destroy(&mut world, 0, &key);
    world.converge();
    restore(&mut world, 0, &backup);
    readmit(&mut world, 0);
    assert_deleted_again(&mut world, 0, &key);

    let backup = world.regions[2].state.clone();
    restore(&mut world, 2, &backup);
    readmit(&mut world, 2);
    world.deliver_due(2, 0);
    lift_all_fences(&mut world);
    assert_eq!(state(&world, 2, &key), KeyState::Enabled);
}

/// A restored region adopts no record before readmission, because the record may predate the deletion.
#[test]
fn stale_record_does_not_confirm_a_deleted_replica() {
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
    assert_deleted_again(&mut world, 2, &key);
}

/// The region that was offered the role may have removed the replica since.
#[test]
fn outgoing_primary_does_not_confirm_a_deleted_replica() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[2].state.clone();
    hand_over(&mut world, &key, 0, 1);
    destroy(&mut world, 2, &key);
    world.deliver_due(1, 2);
    restore(&mut world, 2, &backup);
    readmit(&mut world, 2);
    world.deliver_due(0, 2);
    assert_deleted_again(&mut world, 2, &key);
}

/// A lost primary's replica list may predate the deletion, so only the restored region reports its copies.
#[test]
fn unaware_lost_primary_does_not_confirm_a_deleted_replica() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[2].state.clone();
    promote(&mut world, 0, [1, 2]);
    destroy(&mut world, 2, &key);
    world.deliver_due(2, 1);
    restore(&mut world, 2, &backup);
    world.deliver_due(0, 2);
    readmit(&mut world, 2);
    assert_deleted_again(&mut world, 2, &key);
}

/// The first primary has received no response. A decline would make it resume its role, and give the key two
/// primaries in one epoch.
#[test]
fn restored_region_does_not_decline_a_role_it_had_passed_on() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let backup = world.regions[1].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.deliver_due(1, 2);
    hand_over(&mut world, &key, 1, 2);
    restore(&mut world, 1, &backup);
    world.deliver_due(0, 1);
    assert_eq!(state(&world, 0, &key), KeyState::Updating);
    readmit(&mut world, 1);
    lift_all_fences(&mut world);
    world.assert_converged();
    assert_eq!(role(&world, 2, &key), Some(Role::Primary));
}

/// A primary that has offered its role cannot know which replicas its successor has created.
#[test]
fn outgoing_primary_does_not_discard_its_successors_replica() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    destroy(&mut world, 2, &key);
    world.converge();
    hand_over(&mut world, &key, 0, 1);
    let replicate = world.replicate_key(key, world.regions[2].name.clone());
    world.propose_now(1, replicate).unwrap();
    world.deliver_due(1, 2);
    let backup = world.regions[2].state.clone();
    restore(&mut world, 2, &backup);
    readmit(&mut world, 2);
    world.settle_losses(2);
    world.deliver_due(2, 0);
    lift_all_fences(&mut world);
    assert_eq!(state(&world, 2, &key), KeyState::Enabled);
}

/// The replica never claims the role itself, so the key has no primary unless it yields to a copy that proves
/// the move.
#[test]
fn replica_that_missed_a_move_yields_to_the_restored_target() {
    let (mut world, key, _) = move_missed_by_replica(world_without_relays());
    let backup = world.regions[1].state.clone();
    destroy(&mut world, 0, &key);
    world.raise_all(world.levels.last);
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    lift_all_fences(&mut world);
    world.assert_converged();
    assert_eq!(role(&world, 1, &key), Some(Role::Primary));
}

#[test]
fn replica_that_missed_a_move_yields_to_copy_pending_deletion() {
    let (mut world, key, before) = move_missed_by_replica(world(1, 3));
    delete(&mut world, 0, &key);
    restore(&mut world, 1, &before);
    readmit(&mut world, 1);
    lift_all_fences(&mut world);
    world.assert_converged();
    assert_eq!(state(&world, 0, &key), KeyState::PendingReplicaDeletion);
}

#[test]
fn forgotten_move_is_passed_on_by_its_tombstone() {
    let (mut world, key, before) = move_missed_by_replica(world(1, 3));
    destroy(&mut world, 0, &key);
    restore(&mut world, 1, &before);
    readmit(&mut world, 1);
    lift_all_fences(&mut world);
    world.assert_converged();
    assert_eq!(role(&world, 2, &key), Some(Role::Primary));
}

/// If the failover order decided, and its first copy had the older record, each would refuse the other.
#[test]
fn newer_of_two_copies_pending_deletion_becomes_primary() {
    for newer in [1, 2] {
        let mut world = world(1, 3);
        let backup = world.regions[0].state.clone();
        let key = key_of(&mut world, 0);
        rotate(&mut world, 0, key);
        world.deliver_due(0, newer);
        (1..3).for_each(|here| delete(&mut world, here, &key));
        restore(&mut world, 0, &backup);
        readmit(&mut world, 0);
        lift_all_fences(&mut world);
        assert_eq!(role(&world, newer, &key), Some(Role::Primary));
    }
}

#[test]
fn proof_by_former_incarnation_is_relayed_before_readmission() {
    let mut world = world(1, 4);
    let key = key_of(&mut world, 0);
    let backup = world.regions[0].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.deliver_due(1, 2);
    restore(&mut world, 0, &backup);
    world.pair_again(0, &[3]);
    hand_over(&mut world, &key, 1, 2);
    world.readmit(0, &[1, 2, 3], Vec::new());
    lift_all_fences(&mut world);
    world.assert_converged();
    assert_eq!(copy(&world, 3, &key).epoch.region, world.regions[2].name);
}

/// A claim that is validated before its resolution must not enter the log after it. The claimant would appear
/// to have no copy, and two copies would yield to each other.
#[test]
fn claim_arriving_just_before_its_resolution_stays_eligible() {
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
    assert!(copy(&world, 1, &key).failover.unwrap().would_take());
    lift_all_fences(&mut world);
    world.assert_converged();
}

/// No primary lists the copy, so it would repeat the report until it is deleted.
#[test]
fn discarded_copy_does_not_report_its_imports() {
    let mut world = world(1, 3);
    let key = imported_everywhere(&mut world);
    let backup = world.regions[1].state.clone();
    destroy(&mut world, 1, &key);
    world.converge();
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    lift_all_fences(&mut world);
    let everything = Command::MarkAllDirty(world.regions[0].name.clone());
    world.propose_now(1, everything).unwrap();
    assert_deleted_again(&mut world, 1, &key);
}

/// Without the record, the fence waits for the successor, the successor for a claim, and the claim for the
/// fence.
#[test]
fn fenced_primary_ships_its_record_after_another_loss() {
    let (mut world, key, _) = move_missed_by_replica(world_without_relays());
    let backup = world.regions[1].state.clone();
    create_account(&mut world, 0);
    destroy(&mut world, 0, &key);
    world.raise_all(world.levels.last);
    restore(&mut world, 1, &backup);
    readmit(&mut world, 1);
    run_rounds(&mut world);
    assert!(world.regions[1].region().fenced);
    promote(&mut world, 0, [2, 1]);
    assert_eq!(copy(&world, 2, &key).epoch.region, world.regions[1].name);
    world.heal(NetworkQuality::RELIABLE);
    lift_all_fences(&mut world);
    world.assert_converged();
}

/// Moves a key from region 0 to region 1 without region 2 learning of it. Also returns the state of region 1
/// before the move.
fn move_missed_by_replica(mut world: World) -> (World, KeyName, State) {
    let key = key_of(&mut world, 0);
    let before = world.regions[1].state.clone();
    hand_over(&mut world, &key, 0, 1);
    world.deliver_due(1, 0);
    (world, key, before)
}

/// Delivers the offer of the primary role to `to`, which has not shipped its own record yet when this
/// returns.
fn hand_over(world: &mut World, key: &KeyName, from: usize, to: usize) {
    begin_move(world, key, from, to);
    world.deliver_due(from, to);
}

/// Restores the region from the backup, and pairs it with the others.
fn restore(world: &mut World, here: usize, backup: &State) {
    world.restore(here, backup);
    world.heal(NetworkQuality::RELIABLE);
    world.pair_again(here, &[0, 1, 2]);
}

/// Readmits the restored region, and has every region adopt the resolution.
fn readmit(world: &mut World, here: usize) {
    world.readmit(here, &[(here + 1) % 3, (here + 2) % 3], Vec::new());
    for _ in 0..=world.resolutions.len() {
        (0..3).for_each(|region| world.learn_resolution(region));
    }
}

#[test]
fn access_key_unknown_to_peers_is_restored_as_inactive() {
    let mut world = world(1, 3);
    let account = create_account(&mut world, 0);
    let [replicated, unreplicated] = [1, 2].map(|number| {
        world.converge();
        let id = AccessKeyId::from_random([number; 10]);
        let create = CreateAccessKey {
            id,
            principal: format!("arn:aws:iam::{account}:user/app{number}")
                .parse()
                .unwrap(),
            secret: wrap(world.regions[0].region(), &[number; 40]),
            user: None,
            creator: None,
        };
        world
            .propose_now(0, Command::CreateAccessKey(Box::new(create)))
            .unwrap();
        id
    });
    let backup = world.regions[0].state.clone();
    restore(&mut world, 0, &backup);
    readmit(&mut world, 0);
    lift_all_fences(&mut world);
    let status = |id| world.regions[0].state.access_key(id).unwrap().status;
    assert_eq!(status(&replicated), AccessKeyStatus::Active);
    assert_eq!(status(&unreplicated), AccessKeyStatus::Inactive);
}

fn assert_deleted_again(world: &mut World, here: usize, key: &KeyName) {
    lift_all_fences(world);
    assert_eq!(state(world, here, key), KeyState::PendingDeletion);
    world.now_ms += 31 * DAY_MS;
    world.converge();
    world.assert_converged();
    assert_eq!(role(world, here, key), None);
}

fn state(world: &World, here: usize, key: &KeyName) -> KeyState {
    world.regions[here].state.key(key).unwrap().state()
}

/// Returns regions at a level whose tombstones do not pass on a move, even after an upgrade.
fn world_without_relays() -> World {
    let levels = Levels::upgrading_from(TOMBSTONE_HISTORY_LEVEL - 1);
    let mut world = World::with_levels(1, 3, NetworkQuality::RELIABLE, levels);
    world.form_council();
    world
}
