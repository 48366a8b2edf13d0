//! One of three sites misses the deletion of a protected key, and the notice is then lost with the owner.

use super::failover::{declare_lost, promote, run_rounds};
use super::protected_keys::{fail_back, installation_at, pass_a_month, protected, restore, states};
use super::restored_together::{delete, role};
use crate::released_levels::MANAGEMENT_LEVEL;
use crate::simulation::harness::invariants::promises_hold::listed_calls;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::model::command::LiftFence;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::{Command, KeyState};
use kms_oracle::{Access, Told};

const OWNER: usize = 0;
/// The partner that learns of the deletion.
const INFORMED: usize = 1;
/// The partner that misses it.
const CUT_OFF: usize = 2;

fn three_sites(levels: Levels) -> (World, KeyName) {
    let mut world = installation_at(levels, 1, 3, None);
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.protect(OWNER, true).unwrap();
    world.converge();
    (world, key)
}

#[test]
fn partner_that_yielded_to_a_discarded_owner_takes_over_at_once() {
    let (mut world, key) = three_sites(Levels::newest());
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
        assert_eq!(role(&world, CUT_OFF, &key), Some(Role::Primary));

        // One peer's report must not destroy the last copy.
        fail_back(&mut world);
        assert_eq!(states(&world, &key), [Some(KeyState::Disabled); 2]);
        let listed = listed_calls(&world.regions[OWNER].state, key);
        assert!(listed.contains(&Told::Revoked(Access::Existence)));
    }
}

/// Only level 14 completes this deletion. A later one waits for the partner.
#[test]
fn partner_that_also_missed_a_failback_takes_over_from_the_lost_owner() {
    let (mut world, key) = three_sites(Levels::upgrading_from(MANAGEMENT_LEVEL));
    promote(&mut world, OWNER, [INFORMED, CUT_OFF]);
    world.heal(NetworkQuality::RELIABLE);
    world.converge();

    world.regions[CUT_OFF].cut_off = true;
    world.give_back(INFORMED);
    run_rounds(&mut world);
    delete(&mut world, OWNER, &key);
    pass_a_month(&mut world);
    assert_eq!(states(&world, &key), [None; 2]);

    world.raise_all(world.levels.last);

    // The partner still follows the former successor, which has no copy any more.
    world.regions[CUT_OFF].cut_off = false;
    promote(&mut world, OWNER, [INFORMED, CUT_OFF]);
    assert_eq!(role(&world, CUT_OFF, &key), Some(Role::Primary));

    fail_back(&mut world);
    assert_eq!(states(&world, &key)[OWNER], Some(KeyState::Disabled));
}

#[test]
fn key_returns_disabled_if_the_owners_backup_has_the_scheduled_deletion() {
    let (mut world, key) = three_sites(Levels::newest());
    world.regions[CUT_OFF].cut_off = true;
    delete(&mut world, OWNER, &key);
    let backup = world.regions[OWNER].state.clone();
    pass_a_month(&mut world);

    restore(&mut world, OWNER, &backup);
    world.recover_and_converge(&[OWNER]);
    fail_back(&mut world);
    assert_eq!(states(&world, &key)[OWNER], Some(KeyState::Disabled));
}

#[test]
fn deletion_waits_for_a_partner_that_missed_a_failback_and_then_waits_in_full() {
    let (mut world, key) = three_sites(Levels::newest());
    promote(&mut world, OWNER, [INFORMED, CUT_OFF]);
    world.heal(NetworkQuality::RELIABLE);
    world.converge();

    world.regions[CUT_OFF].cut_off = true;
    world.give_back(INFORMED);
    run_rounds(&mut world);
    delete(&mut world, OWNER, &key);
    pass_a_month(&mut world);
    let awaited = world.regions[OWNER].state.delayed_deletion();
    assert_eq!(awaited, Some((&key, &world.regions[CUT_OFF].name)));

    world.heal(NetworkQuality::RELIABLE);
    world.converge();
    world.now_ms += 29 * DAY_MS;
    world.converge();
    assert_eq!(states(&world, &key), [Some(KeyState::PendingDeletion); 2]);

    world.now_ms += DAY_MS;
    run_rounds(&mut world);
    assert_eq!(states(&world, &key), [None; 2]);
}

#[test]
fn owner_that_already_serves_a_key_from_its_backup_lists_the_deletion() {
    let (mut world, key, [_, ordinary, _]) = protected();
    delete(&mut world, OWNER, &key);
    pass_a_month(&mut world);

    // The partner is lost right after the readmission, so the fence does not wait for it.
    restore(&mut world, OWNER, &ordinary);
    declare_lost(&mut world, INFORMED, [OWNER, 2]);
    run_rounds(&mut world);
    let lift = Command::LiftFence(LiftFence { alone: false });
    world.propose_now(OWNER, lift).unwrap();

    fail_back(&mut world);
    assert_eq!(states(&world, &key), [Some(KeyState::Enabled), None]);
    let listed = listed_calls(&world.regions[OWNER].state, key);
    assert!(listed.contains(&Told::Revoked(Access::Existence)));
}
