//! Scripted moves of the primary role (UpdatePrimaryRegion) in which the order of messages matters.

use crate::simulation::harness::network::{Network, NetworkQuality};
use crate::simulation::harness::world::World;
use crate::simulation::recovery::restored_together::{destroy, world};
use kms_domain::model::command::AbandonReplicas;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::{MultiRegion, Role};
use kms_domain::{Command, KeyState};
use std::sync::Arc;

#[test]
fn declined_move_cannot_be_accepted_later() {
    let mut world = World::new(1, 2, NetworkQuality::RELIABLE);
    let name = replicated_key(&mut world);
    world.propose_now(1, Command::DisableKey(name)).unwrap();
    begin_move(&mut world, &name, 0, 1);
    world.drive_all(0, 1);
    let offer = world.network.clone();
    arrive_at(&mut world, 1);
    assert_eq!(copy(&world, 1, &name).role, Role::Replica);
    let decline = std::mem::replace(&mut world.network, offer);

    world.propose_now(1, Command::EnableKey(name)).unwrap();
    arrive_at(&mut world, 1);
    assert_eq!(
        copy(&world, 1, &name).role,
        Role::Replica,
        "the replica accepted an epoch that it had declined"
    );
    world.network = decline;
    world.settle_network();
    assert_eq!(copy(&world, 0, &name).epoch.counter, 3);
    world.converge();
    world.assert_converged();
}

#[test]
fn role_can_move_back_before_the_first_move_is_acknowledged() {
    let mut world = World::new(2, 2, NetworkQuality::RELIABLE);
    let name = replicated_key(&mut world);
    begin_move(&mut world, &name, 0, 1);
    world.drive_all(0, 1);
    arrive_at(&mut world, 1);
    assert_eq!(copy(&world, 1, &name).role, Role::Primary);
    // Drop all messages to the old primary, so that it stays Updating.
    world.network = Network::new(NetworkQuality::RELIABLE);
    assert_eq!(key(&world, 0, &name).state(), KeyState::Updating);
    begin_move(&mut world, &name, 1, 0);
    world.converge();
    world.assert_converged();
    let back = copy(&world, 0, &name);
    assert_eq!((back.role, back.epoch.counter), (Role::Primary, 3));
}

#[test]
fn old_primary_declines_a_repeated_offer_of_the_role() {
    let mut world = World::new(4, 2, NetworkQuality::RELIABLE);
    let name = replicated_key(&mut world);
    begin_move(&mut world, &name, 0, 1);
    world.drive_all(0, 1);
    arrive_at(&mut world, 1);
    world.network = Network::new(NetworkQuality::RELIABLE);
    // The old primary's copy is disabled before it learns that its move succeeded.
    world.now_ms += 60_000;
    world.pulse(0);
    world.propose_now(0, Command::DisableKey(name)).unwrap();
    begin_move(&mut world, &name, 1, 0);
    world.drive_all(1, 0);
    arrive_at(&mut world, 0);
    let declined = copy(&world, 0, &name);
    assert_eq!(
        (declined.role, declined.epoch.counter, declined.epoch_promised),
        (Role::Replica, 2, 3)
    );
    // The response is lost, so the offer is sent again.
    world.network = Network::new(NetworkQuality::RELIABLE);
    world.converge();
    world.assert_converged();
    assert_eq!(copy(&world, 1, &name).epoch.counter, 4);
}

#[test]
fn region_that_missed_several_moves_follows_their_proofs() {
    let mut world = World::new(3, 4, NetworkQuality::RELIABLE);
    let name = replicated_key(&mut world);
    world.regions[3].cut_off = true;
    for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 2)] {
        begin_move(&mut world, &name, from, to);
        for _ in 0..4 {
            rounds_without(&mut world, 3);
        }
        assert_eq!(copy(&world, to, &name).role, Role::Primary);
    }
    assert_eq!(copy(&world, 3, &name).epoch.counter, 1);
    assert_eq!(copy(&world, 2, &name).proofs.len(), 4);
    world.heal(NetworkQuality::RELIABLE);
    world.converge();
    world.assert_converged();
    assert_eq!(copy(&world, 3, &name).epoch.counter, 5);
    assert!(
        copy(&world, 2, &name).proofs.is_empty(),
        "proofs are dropped once every replica knows the epoch"
    );
}

/// A deleted copy must not decline an offer that it may have accepted, or the key gets two primaries in one
/// epoch.
#[test]
fn move_stands_when_deleted_target_had_passed_the_role_on() {
    let mut world = world(1, 3);
    let name = replicated_key(&mut world);
    for (from, to) in [(0, 1), (1, 2)] {
        world.deliver_due(from, to);
        begin_move(&mut world, &name, from, to);
        world.deliver_due(from, to);
    }
    world.deliver_due(2, 1);
    destroy(&mut world, 1, &name);
    world.deliver_due(0, 1);
    assert_eq!(key(&world, 0, &name).state(), KeyState::Updating);
    world.converge();
    world.assert_converged();
    assert_eq!(copy(&world, 2, &name).role, Role::Primary);
}

/// The abandonment notice must complete the move, or the former primary stays Updating forever.
#[test]
fn primary_abandoned_during_its_move_becomes_a_replica() {
    let mut world = world(1, 2);
    let name = replicated_key(&mut world);
    begin_move(&mut world, &name, 0, 1);
    world.deliver_due(0, 1);
    let incarnation = copy(&world, 0, &name).incarnation;
    world.regions[0].abandoned_copies.insert((name, incarnation));
    let (region, keys) = (world.regions[0].name.clone(), vec![name]);
    let abandon = Command::AbandonReplicas(AbandonReplicas { region, keys });
    world.propose_now(1, abandon).unwrap();
    world.converge();
    assert_eq!(copy(&world, 0, &name).role, Role::Replica);
    assert_eq!(key(&world, 0, &name).state(), KeyState::PendingDeletion);
}

fn replicated_key(world: &mut World) -> KeyName {
    key_of(world, 0)
}

/// Creates a key in `home` with a replica in every other region.
pub(crate) fn key_of(world: &mut World, home: usize) -> KeyName {
    let command = world.create_key(home);
    let Command::CreateKey(create) = &command else {
        unreachable!("create_key returns CreateKey");
    };
    let name = create.name;
    world.propose_now(home, command).unwrap();
    for there in (0..world.regions.len()).filter(|there| *there != home) {
        let region = world.regions[there].name.clone();
        let command = world.replicate_key(name, region);
        world.propose_now(home, command).unwrap();
    }
    world.converge();
    name
}

pub(crate) fn begin_move(world: &mut World, name: &KeyName, from: usize, to: usize) {
    let held = key(world, from, name);
    let target = world.regions[to].name.clone();
    let command = world.update_primary(from, &held, &target).unwrap();
    world.propose_now(from, command).unwrap();
}

fn key(world: &World, at: usize, name: &KeyName) -> Arc<Key> {
    world.regions[at].state.key(name).cloned().unwrap()
}

pub(crate) fn copy(world: &World, at: usize, name: &KeyName) -> MultiRegion {
    *key(world, at, name).multi_region.clone().unwrap()
}

/// Delivers one message and commits the result in region `at`. The response stays in flight.
fn arrive_at(world: &mut World, at: usize) {
    world.deliver();
    world.commit_all(at);
}

fn rounds_without(world: &mut World, cut_off: usize) {
    let present: Vec<usize> = (0..world.regions.len()).filter(|r| *r != cut_off).collect();
    for here in &present {
        for there in present.iter().filter(|there| *there != here) {
            world.drive_all(*here, *there);
        }
    }
    world.settle_network();
}
