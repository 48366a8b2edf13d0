//! Scripted scenarios after the loss of a region, in which the order of messages matters.

use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, copy, key_of};
use kms_domain::Command;
use kms_domain::model::command::EnableKeyRotation;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;

#[test]
fn role_can_move_to_a_region_that_was_once_lost() {
    move_to_formerly_lost_region();
}

#[test]
fn replica_confirms_no_change_from_an_unaware_lost_primary() {
    change_in_unaware_lost_region();
}

/// Creates a key in `home`, and passes a resolution that declares region 0 lost.
fn world_with_a_loss(home: usize) -> (World, KeyName) {
    let mut world = World::new(5, 3, NetworkQuality::RELIABLE);
    world.form_council();
    let name = key_of(&mut world, home);
    let lost = vec![world.regions[0].name.clone()];
    world.resolve(&[1, 2], lost);
    (world, name)
}

pub(crate) fn move_to_formerly_lost_region() {
    let (mut world, name) = world_with_a_loss(1);
    world.converge();
    begin_move(&mut world, &name, 1, 0);
    world.converge();
    world.assert_converged();
    assert_eq!(copy(&world, 0, &name).role, Role::Primary, "the move was undone");
}

pub(crate) fn change_in_unaware_lost_region() {
    let (mut world, name) = world_with_a_loss(0);
    // A region can learn the resolution only from a region that already has it.
    for here in [1, 2, 1] {
        world.learn_resolution(here);
    }
    for here in 1..3 {
        world.settle_losses(here);
    }
    for (here, there) in [(1, 2), (2, 1)] {
        world.drive_all(here, there);
    }
    world.settle_network();
    let successor = (1..3).find(|at| copy(&world, *at, &name).role == Role::Primary);
    // The other replica has not received the successor's record yet.
    let other = 3 - successor.unwrap();
    assert_eq!(copy(&world, other, &name).epoch.generation(), 0);
    let change = Command::EnableKeyRotation(EnableKeyRotation {
        key: name,
        period_days: 200,
    });
    world.propose_now(0, change).unwrap();
    world.drive_all(0, other);
    // The invariants are checked when the lost primary applies the response.
    world.settle_network();
    world.converge();
    world.assert_converged();
}
