//! Scripted attacks by a compromised region (see docs/internals/threats.md). The random runs mix attacks with
//! all other faults.

use crate::simulation::harness::convergence::comparable;
use crate::simulation::harness::model_crypto::Ciphertext;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::Command;
use kms_domain::model::command::ScheduleKeyDeletion;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{
    AcceptOutcome, Possession, Role, SharedRecord, Shipment, ShipmentBody,
};
use kms_domain::model::recovery::Claim;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{Incarnation, MaterialId};
use std::collections::BTreeMap;
use std::ops::Range;

/// The compromised region.
const ATTACKER: usize = 2;

#[test]
fn compromised_region_cannot_change_keys_of_other_regions() {
    for seed in seeds().into_iter().take(500) {
        let mut world = World::new(seed, 3, NetworkQuality::RELIABLE);
        let name = replicated_key(&mut world);
        let before = records(&world, &name);
        for _ in 0..100 {
            world.attack(ATTACKER);
            world.settle_network();
        }
        assert_eq!(records(&world, &name), before, "seed {seed}");
        world.converge();
        world.assert_converged();
    }
}

#[test]
fn replayed_messages_do_not_recreate_a_deleted_key() {
    for seed in seeds().into_iter().take(500) {
        let mut world = World::new(seed, 3, NetworkQuality::RELIABLE);
        world.network.recorded_percent = 100;
        let name = replicated_key(&mut world);
        delete(&mut world, 1, &name);
        play_back(&mut world);
        assert!(world.regions[1].state.key(&name).is_none(), "seed {seed}");

        let region = world.regions[1].name.clone();
        let again = world.replicate_key(name, region);
        world.propose_now(0, again).unwrap();
        world.converge();
        let recreated = records(&world, &name);
        play_back(&mut world);
        assert_eq!(records(&world, &name), recreated, "seed {seed}");

        for here in [1, ATTACKER, 0] {
            delete(&mut world, here, &name);
        }
        play_back(&mut world);
        for region in &world.regions {
            assert!(region.state.key(&name).is_none(), "seed {seed}: {}", region.name);
        }
    }
}

#[test]
fn claim_from_a_region_without_a_copy_gets_no_yield() {
    for seed in seeds().into_iter().take(500) {
        let mut world = World::new(seed, 3, NetworkQuality::RELIABLE);
        world.form_council();
        let name = key_with_replicas(&mut world, 1..ATTACKER);
        world.regions[0].cut_off = true;
        while world.resolutions.len() < 2 {
            world.lose_regions();
        }
        for here in [ATTACKER, 1] {
            world.learn_resolution(here);
        }
        let state = &world.regions[1].state;
        assert!(state.is_orphan(state.key(&name).unwrap().multi_region.as_deref().unwrap()));
        for forges_proof in [false, true] {
            let claim = claim_without_copy(&mut world, &name, forges_proof);
            let outcome = world.offer(ATTACKER, 1, &claim);
            assert!(
                matches!(outcome, AcceptOutcome::Gone { .. }),
                "seed {seed}: {outcome:?}"
            );
        }
        world.regions[0].cut_off = false;
        world.converge();
        world.assert_converged();
        let copy = world.regions[1].state.key(&name).unwrap().multi_region.as_deref();
        assert_eq!(copy.unwrap().role, Role::Primary, "seed {seed}");
        assert!(world.regions[ATTACKER].state.key(&name).is_none(), "seed {seed}");
    }
}

#[test]
fn claim_is_refused_when_the_primary_is_not_lost() {
    for seed in seeds().into_iter().take(500) {
        let mut world = World::new(seed, 3, NetworkQuality::RELIABLE);
        world.form_council();
        let name = key_of(&mut world, 1, ATTACKER..ATTACKER + 1);
        world.regions[0].cut_off = true;
        while world.resolutions.len() < 2 {
            world.lose_regions();
        }
        for here in [ATTACKER, 1] {
            world.learn_resolution(here);
        }
        // Pretend that the primary has advanced to another epoch of its own.
        let mut claim = claim_without_copy(&mut world, &name, false);
        if let ShipmentBody::Claim(claim) = &mut claim.body {
            claim.stamp.epoch.counter += 1;
        }
        let outcome = world.offer(ATTACKER, 1, &claim);
        let refused = matches!(&outcome, AcceptOutcome::Refused { reason } if reason.contains("is not lost"));
        assert!(refused, "seed {seed}: {outcome:?}");
    }
}

/// Builds a claim with a very high revision for a key of which the attacker has no copy. With `forges_proof`,
/// it includes a random proof of possession.
fn claim_without_copy(world: &mut World, name: &KeyName, forges_proof: bool) -> Shipment<Ciphertext> {
    let from = world.regions[ATTACKER].region().clone();
    let held = &world.regions[1].state;
    let materials: Vec<MaterialId> = held.materials_of(*name, 0).map(|m| m.material_id).collect();
    let mut stamp = held.key(name).unwrap().multi_region.as_deref().unwrap().stamp();
    stamp.shared_revision += 100;
    let possession = Possession {
        material_id: materials[0],
        tag: world.prng.bytes(),
    };
    Shipment {
        from: from.name,
        from_incarnation: from.incarnation,
        to: world.regions[1].name.clone(),
        key: *name,
        body: ShipmentBody::Claim(Box::new(Claim {
            resolution: 2,
            takes_role: true,
            incarnation: Incarnation(world.prng.bytes()),
            stamp,
            materials,
            replicas: BTreeMap::new(),
            possession: forges_proof.then(|| Box::new(possession)),
            proofs: Vec::new(),
            unconfirmed: false,
        })),
    }
}

/// Creates a key in region 0 with a replica in each other region, and rotates it once.
fn replicated_key(world: &mut World) -> KeyName {
    key_with_replicas(world, 1..3)
}

fn key_with_replicas(world: &mut World, replicas: Range<usize>) -> KeyName {
    key_of(world, 0, replicas)
}

fn key_of(world: &mut World, home: usize, replicas: Range<usize>) -> KeyName {
    let command = world.create_key(home);
    let Command::CreateKey(create) = &command else {
        unreachable!("create_key returns CreateKey");
    };
    let name = create.name;
    world.propose_now(home, command).unwrap();
    for there in replicas {
        let region = world.regions[there].name.clone();
        let command = world.replicate_key(name, region);
        world.propose_now(home, command).unwrap();
    }
    let material = world.material(home);
    let rotate = kms_domain::model::command::RotateKey { key: name, material };
    world
        .propose_now(home, Command::RotateKeyOnDemand(rotate))
        .unwrap();
    world.converge();
    world.assert_converged();
    name
}

fn delete(world: &mut World, here: usize, name: &KeyName) {
    let schedule = ScheduleKeyDeletion {
        key: *name,
        pending_window_days: 7,
    };
    world
        .propose_now(here, Command::ScheduleKeyDeletion(schedule))
        .unwrap();
    world.pulse(here);
    world.now_ms += 8 * DAY_MS;
    world.converge();
    assert!(world.regions[here].state.key(name).is_none());
    assert!(world.regions[here].state.tombstone(name).is_some());
}

/// Resends every recorded message in random order.
fn play_back(world: &mut World) {
    let recorded = world.network.recorded.clone();
    assert!(!recorded.is_empty());
    let recording = std::mem::take(&mut world.network.recorded_percent);
    world.network.quality.reordered = true;
    for message in recorded {
        world.network.send(message);
    }
    world.settle_network();
    world.converge();
    world.network.recorded_percent = recording;
    world.network.quality.reordered = false;
}

fn records(world: &World, name: &KeyName) -> Vec<Option<SharedRecord>> {
    let record = |region: &crate::simulation::harness::region::SimRegion| {
        let key = region.state.key(name)?;
        comparable(&region.state, key)
    };
    world.regions.iter().map(record).collect()
}
