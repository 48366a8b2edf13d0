//! One of three sites misses the deletion of a protected key, and the notice is then lost with the owner.

use super::failover::{declare_lost, promote, run_rounds};
use super::protected_keys::{fail_back, installation, pass_a_month, restore, states};
use super::restored_together::{delete, role};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::KeyState;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;

const OWNER: usize = 0;
/// The partner that learns of the deletion.
const INFORMED: usize = 1;
/// The partner that misses it.
const CUT_OFF: usize = 2;

fn three_sites() -> (World, KeyName) {
    let mut world = installation(1, 3, None);
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.protect(OWNER, true).unwrap();
    world.converge();
    (world, key)
}

#[test]
fn partner_that_yielded_takes_over_after_the_restored_owner_has_deleted_its_copy() {
    let (mut world, key) = three_sites();
    world.regions[CUT_OFF].cut_off = true;
    let enabled = world.regions[OWNER].state.clone();
    delete(&mut world, OWNER, &key);
    let pending = world.regions[OWNER].state.clone();
    pass_a_month(&mut world);
    assert_eq!(states(&world, &key), [None; 2]);

    for backup in [enabled, pending] {
        let mut world = world.fork();
        restore(&mut world, OWNER, &backup);

        // The partner follows the owner in the failover order, and yields before the deletion is reported.
        declare_lost(&mut world, CUT_OFF, [OWNER, INFORMED]);
        world.heal(NetworkQuality::RELIABLE);
        for _ in 0..world.resolutions.len() {
            (0..3).for_each(|here| world.learn_resolution(here));
        }
        world.settle_losses(OWNER);
        world.deliver_due(OWNER, CUT_OFF);

        run_rounds(&mut world);
        world.lift_fence(OWNER);
        run_rounds(&mut world);
        assert!(world.regions[OWNER].state.key(&key).unwrap().was_destroyed());
        assert_eq!(role(&world, CUT_OFF, &key), Some(Role::Replica));

        // One peer's report must not destroy the last copy.
        fail_back(&mut world);
        assert_eq!(states(&world, &key)[OWNER], Some(KeyState::Disabled));
    }
}

#[test]
fn partner_that_also_missed_a_failback_takes_over_from_the_lost_owner() {
    let (mut world, key) = three_sites();
    promote(&mut world, OWNER, [INFORMED, CUT_OFF]);
    world.heal(NetworkQuality::RELIABLE);
    world.converge();

    world.regions[CUT_OFF].cut_off = true;
    world.give_back(INFORMED);
    run_rounds(&mut world);
    delete(&mut world, OWNER, &key);
    pass_a_month(&mut world);
    assert_eq!(states(&world, &key), [None; 2]);

    // The partner still follows the former successor, which has no copy any more.
    world.regions[CUT_OFF].cut_off = false;
    promote(&mut world, OWNER, [INFORMED, CUT_OFF]);
    assert_eq!(role(&world, CUT_OFF, &key), Some(Role::Primary));

    fail_back(&mut world);
    assert_eq!(states(&world, &key)[OWNER], Some(KeyState::Disabled));
}

#[test]
fn key_returns_disabled_if_the_owners_backup_has_the_scheduled_deletion() {
    let (mut world, key) = three_sites();
    world.regions[CUT_OFF].cut_off = true;
    delete(&mut world, OWNER, &key);
    let backup = world.regions[OWNER].state.clone();
    pass_a_month(&mut world);

    restore(&mut world, OWNER, &backup);
    world.recover_and_converge(&[OWNER]);
    fail_back(&mut world);
    assert_eq!(states(&world, &key)[OWNER], Some(KeyState::Disabled));
}
