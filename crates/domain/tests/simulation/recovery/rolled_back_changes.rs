//! What a lost region had told nobody is undone, kept aside when it returns, and can be asked for again; what others had heard is not
//! kept, whatever the next primary has changed since.

use crate::simulation::harness::network::Weather;
use crate::simulation::harness::world::World;
use kms_domain::Command;
use kms_domain::model::command::{EnableKeyRotation, RotateKey, SettleAside};
use kms_domain::model::key::KeyName;
use kms_domain::model::recovery::{ChangesAside, RotationSetting};
use std::collections::BTreeMap;

/// The region that is lost, and the one that takes its keys.
const LOST: usize = 0;
const NEXT: usize = 1;

#[test]
fn what_others_had_heard_is_not_kept_aside() {
    let (mut world, key) = world_with_a_key();
    rotate_every(&mut world, LOST, key, 200);
    world.converge();
    lose_and_take(&mut world);
    rotate_every(&mut world, NEXT, key, 300);
    return_of_the_lost(&mut world);
    assert_eq!(aside(&world), []);
}

#[test]
fn what_nobody_had_heard_is_kept_and_asked_for_again() {
    let (mut world, key) = world_with_a_key();
    world.regions[LOST].away = true;
    rotate_every(&mut world, LOST, key, 200);
    let material = world.material(LOST);
    let rotation = Command::RotateKeyOnDemand(RotateKey { key, material });
    world.propose_now(LOST, rotation).unwrap();
    lose_and_take(&mut world);
    rotate_every(&mut world, NEXT, key, 300);
    return_of_the_lost(&mut world);
    let kept = aside(&world);
    let setting = RotationSetting {
        automatic: true,
        period_days: 200,
    };
    assert_eq!(kept.len(), 1);
    assert_eq!(
        (kept[0].rotation, kept[0].on_demand_rotations),
        (Some(setting), 1)
    );

    let settle = |adopts| {
        let lives = BTreeMap::new();
        Command::SettleAside(SettleAside { key, adopts, lives })
    };
    let refusal = world.propose_now(LOST, settle(true)).unwrap_err().to_string();
    assert!(refusal.contains("eu-west-1 decides for"), "{refusal}");
    let held = world.regions[NEXT].state.key(&key).cloned().unwrap();
    assert_eq!(
        held.multi_region.as_ref().unwrap().lost_home,
        Some(world.regions[LOST].name.clone())
    );
    let home = world.regions[LOST].name.clone();
    let back = world.update_primary(NEXT, &held, &home).unwrap();
    world.propose_now(NEXT, back).unwrap();
    world.converge();
    world.propose_now(LOST, settle(true)).unwrap();
    world.converge();
    world.assert_converged();
    let held = world.regions[NEXT].state.key(&key).cloned().unwrap();
    assert_eq!(held.rotation.period_days, 200);
    assert_eq!(held.multi_region.as_ref().unwrap().lost_home, None);
    assert_eq!(aside(&world)[0].rotation, None);
    world.propose_now(LOST, settle(false)).unwrap();
    assert_eq!(aside(&world), []);
}

fn world_with_a_key() -> (World, KeyName) {
    let mut world = World::new(1, 3, Weather::FAIR);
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

fn lose_and_take(world: &mut World) {
    world.regions[LOST].away = true;
    let lost = world.regions[LOST].name.clone();
    let order = world.resolve(&[1, 2], vec![lost]);
    // Whoever goes first by chance: the test needs the same one each time.
    order.sort_by_key(|region| (region.as_str() == "us-east-1", region.as_str() != "eu-west-1"));
    for _ in 0..8 {
        world.round();
    }
}

fn return_of_the_lost(world: &mut World) {
    world.regions[LOST].away = false;
    world.converge();
    world.assert_converged();
}

fn aside(world: &World) -> Vec<ChangesAside> {
    world.regions[LOST].state.changes_aside().collect()
}
