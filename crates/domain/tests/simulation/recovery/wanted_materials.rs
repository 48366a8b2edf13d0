//! A claimant sends its materials only to a region that is known or proven to have a copy.

use super::protected_keys::installation;
use crate::simulation::harness::model_crypto::ModelCrypto;
use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::messages::AnyReceipt;
use kms_domain::model::command::ProtectedAccount;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{AcceptOutcome, Possession, Receipt};
use kms_domain::vocabulary::Incarnation;

const CLAIMANT: usize = 0;
const KNOWN: usize = 1;
const UNKNOWN: usize = 2;

fn request(world: &World, from: usize, key: KeyName) -> AnyReceipt {
    let incarnation = Incarnation([7; 16]);
    AnyReceipt::Key(Receipt {
        from: world.regions[from].name.clone(),
        key,
        stamp: None,
        incarnation,
        materials_held: Vec::new(),
        complete: false,
        outcome: AcceptOutcome::MaterialsWanted { incarnation },
        returned: None,
        cancelled: Vec::new(),
        rejoined: None,
    })
}

fn proof(world: &World, from: usize, key: KeyName) -> Option<Box<Possession>> {
    let claimant = world.regions[CLAIMANT].pinned_form();
    request(world, from, key).prove_possession(&world.regions[from].state, &claimant, &ModelCrypto)
}

#[test]
fn region_without_a_copy_cannot_ask_a_claimant_for_materials() {
    let mut world = installation(1, 3, None);
    let protection = ProtectedAccount {
        account: world.principal.account(),
        partners: [world.regions[KNOWN].name.clone()].into(),
    };
    world
        .propose_now(CLAIMANT, Command::ProtectAccount(protection))
        .unwrap();
    let key = world.create_ordinary_key(CLAIMANT).unwrap();
    world.converge();
    assert_eq!(proof(&world, UNKNOWN, key), None);

    // The third region gets a copy of which this state knows nothing, as after a restore.
    let claimant = world.regions[CLAIMANT].state.clone();
    world.protect(CLAIMANT, true).unwrap();
    world.converge();

    let valid = proof(&world, UNKNOWN, key);
    let mut altered = valid.clone();
    altered.as_mut().unwrap().tag[0] ^= 1;

    for (from, possession, is_refused) in [
        (KNOWN, None, false),
        (UNKNOWN, None, true),
        (UNKNOWN, altered, true),
        (UNKNOWN, valid, false),
    ] {
        let peer = world.regions[from].pinned_form();
        let is_unproven =
            request(&world, from, key).is_unproven_request(&claimant, &peer, &possession, &ModelCrypto);
        assert_eq!(is_unproven, is_refused, "region {from} with {possession:?}");
    }
}
