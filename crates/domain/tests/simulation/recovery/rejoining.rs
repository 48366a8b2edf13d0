//! The cost of failing over a protected key that has not changed, and of its return.

use super::failover::{promote, rotate, run_rounds};
use super::protected_keys::{assert_protected, fail_back, installation_at, protected};
use super::restored_together::role;
use crate::released_levels::MANAGEMENT_LEVEL;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::model_crypto::ModelCrypto;
use crate::simulation::harness::network::{Message, NetworkQuality};
use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::messages::{AnyOutcome, AnyShipment, receive_record, ship_record};
use kms_domain::model::command::{PutKeyPolicy, SettleLoss};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{AcceptOutcome, Role, ShipmentBody};

const OWNER: usize = 0;
const SUCCESSOR: usize = 1;
const THIRD: usize = 2;

/// Declares the owner lost, and has the other two adopt that.
fn lose_owner(world: &mut World) {
    let names = [SUCCESSOR, THIRD, OWNER].map(|here| world.regions[here].name.clone());
    world.regions[OWNER].cut_off = true;
    let order = world.resolve(&[SUCCESSOR, THIRD], vec![names[2].clone()]);
    *order = names.into();
    world.learn_resolution(THIRD);
    world.learn_resolution(SUCCESSOR);
}

fn claim(world: &mut World, here: usize, key: KeyName) {
    let command = Command::SettleLoss(SettleLoss { keys: vec![key] });
    world.propose_now(here, command).unwrap();
}

/// Returns a world in which the key has failed over, and its owner has just adopted the resolution.
fn returning() -> (World, KeyName) {
    let (mut world, key, _) = protected();
    promote(&mut world, OWNER, [SUCCESSOR, THIRD]);
    world.regions[OWNER].cut_off = false;
    world.learn_resolution(OWNER);
    while !world.network.is_empty() {
        world.network.take(0);
    }
    (world, key)
}

/// Ships the successor's record, and returns the owner's response without delivering it.
fn ship_to_owner(world: &mut World, key: KeyName) -> Message {
    let state = world.regions[SUCCESSOR].state.clone();
    world.ship_one(&state, SUCCESSOR, OWNER, key.into());
    let shipment = world.network.take(0);
    if let Message::Shipment { shipment, .. } = &shipment
        && let AnyShipment::Key(shipment) = &**shipment
        && let ShipmentBody::Record { materials, .. } = &shipment.body
    {
        assert!(materials.is_empty(), "material was sent again");
    }

    world.arrive(shipment);
    world.commit_next(OWNER, true);
    world.network.take(0)
}

fn exchange(world: &mut World, key: KeyName) {
    let response = ship_to_owner(world, key);
    world.arrive(response);
    world.commit_next(SUCCESSOR, true);
}

fn backlog(world: &World, here: usize, there: usize) -> u64 {
    world.regions[here]
        .state
        .backlog(&world.regions[there].name)
        .records
}

#[test]
fn successor_does_not_ask_a_witness() {
    let (mut world, key, _) = protected();
    lose_owner(&mut world);
    claim(&mut world, SUCCESSOR, key);
    assert_eq!(role(&world, SUCCESSOR, &key), Some(Role::Primary));
    assert_eq!(backlog(&world, SUCCESSOR, THIRD), 0);

    fail_back(&mut world);
    assert_protected(&world);
}

#[test]
fn successor_asks_the_witness_while_it_has_no_exchange_with_the_owner() {
    let mut world = installation_at(Levels::upgrading_from(MANAGEMENT_LEVEL), 1, 3, Some(THIRD));
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.protect(OWNER, true).unwrap();
    world.raise_level(SUCCESSOR, world.levels.last);
    run_rounds(&mut world);

    lose_owner(&mut world);
    claim(&mut world, SUCCESSOR, key);
    assert_eq!(role(&world, SUCCESSOR, &key), Some(Role::Replica));
    assert_eq!(backlog(&world, SUCCESSOR, THIRD), 1);
}

#[test]
fn yield_of_a_site_needs_its_signature() {
    let mut world = installation_at(Levels::newest(), 1, 3, None);
    let key = world.create_ordinary_key(OWNER).unwrap();
    world.protect(OWNER, true).unwrap();
    world.converge();
    promote(&mut world, OWNER, [SUCCESSOR, THIRD]);
    world.regions[OWNER].cut_off = false;
    world.learn_resolution(OWNER);

    let [owner, successor] = [OWNER, SUCCESSOR].map(|here| &world.regions[here]);
    let peer = successor.state.peer(&owner.name).unwrap();
    let mut shipment = ship_record(&successor.state, peer, &key.into(), &ModelCrypto)
        .unwrap()
        .unwrap();
    let sender = owner.state.peer(&successor.name).unwrap();
    assert!(receive_record(&owner.state, sender, &shipment, &ModelCrypto).is_ok());

    if let AnyShipment::Key(shipment) = &mut shipment
        && let ShipmentBody::Record { proofs, .. } = &mut shipment.body
    {
        proofs[0].signature = [].into();
    }
    let outcome = receive_record(&owner.state, sender, &shipment, &ModelCrypto).unwrap_err();
    assert!(
        matches!(&outcome, AnyOutcome::Key(AcceptOutcome::Refused { reason }) if reason.contains("no chain")),
        "{outcome:?}"
    );
}

#[test]
fn unchanged_key_rejoins_in_one_exchange() {
    let (mut world, key) = returning();
    let state = &world.regions[OWNER].state;
    assert!(state.can_rejoin_unchanged(state.key(&key).unwrap()));

    exchange(&mut world, key);
    assert_eq!(role(&world, OWNER, &key), Some(Role::Replica));
    assert_eq!(backlog(&world, SUCCESSOR, OWNER), 0);
    assert_eq!(backlog(&world, OWNER, SUCCESSOR), 0);

    world.give_back(SUCCESSOR);
    world.converge();
    assert_eq!(role(&world, OWNER, &key), Some(Role::Primary));
    assert_protected(&world);
}

#[test]
fn key_rejoins_although_the_receipt_is_lost() {
    for rotates_meanwhile in [false, true] {
        let (mut world, key) = returning();
        drop(ship_to_owner(&mut world, key));
        assert_eq!(role(&world, OWNER, &key), Some(Role::Replica));
        if rotates_meanwhile {
            rotate(&mut world, SUCCESSOR, key);
        }

        fail_back(&mut world);
        assert_eq!(role(&world, OWNER, &key), Some(Role::Primary));
        assert_protected(&world);
    }
}

#[test]
fn revocation_applies_although_the_successor_has_no_receipt() {
    let (mut world, key) = returning();
    drop(ship_to_owner(&mut world, key));

    let policy = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"kms:Decrypt","Resource":"*"}}"#;
    let command = Command::PutKeyPolicy(PutKeyPolicy {
        key,
        policy: policy.into(),
    });
    world.propose_now(SUCCESSOR, command).unwrap();
    drop(ship_to_owner(&mut world, key));
    assert_eq!(&*world.regions[OWNER].state.key(&key).unwrap().policy, policy);
}

#[test]
fn key_with_a_change_that_the_successor_lacks_claims_first() {
    let (mut world, key, _) = protected();
    world.regions[OWNER].cut_off = true;
    let material = rotate(&mut world, OWNER, key);
    promote(&mut world, OWNER, [SUCCESSOR, THIRD]);
    world.heal(NetworkQuality::RELIABLE);
    world.learn_resolution(OWNER);

    let state = &world.regions[OWNER].state;
    assert!(!state.can_rejoin_unchanged(state.key(&key).unwrap()));
    exchange(&mut world, key);
    assert_eq!(role(&world, OWNER, &key), Some(Role::Primary));

    fail_back(&mut world);
    assert!(world.regions[SUCCESSOR].state.material(&key, &material).is_some());
}
