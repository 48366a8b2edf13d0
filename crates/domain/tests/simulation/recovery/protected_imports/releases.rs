//! The materials and deletions that only one site knows of when a copy is released or a site is wiped.

use super::{NEXT_SECRET, OWNER, PARTNER, SECRET, bring_back, delete_material, import, imported};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::recovery::failover::{promote, run_rounds};
use crate::simulation::recovery::protected_keys::{fail_back, installation, pass_a_month, recreate, states};
use kms_domain::KeyState::{Enabled, PendingImport};
use kms_domain::model::command::DeleteImportedKeyMaterial;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::MaterialId;
use kms_domain::{Command, Reply};

/// Has the partner take over, rotate to the owner's pending material, and be lost in turn. The owner then manages the key
/// without knowing of that rotation. Returns the material, which expires after 20 days.
fn rotate_unnoticed(world: &mut World, key: KeyName) -> MaterialId {
    import(world, OWNER, key, NEXT_SECRET, Some(20)).unwrap();
    world.converge();
    promote(world, OWNER, [1, 2]);
    import(world, PARTNER, key, SECRET, None).unwrap();
    import(world, PARTNER, key, NEXT_SECRET, Some(20)).unwrap();
    world
        .propose_now(PARTNER, Command::RotateToImportedMaterial(key))
        .unwrap();

    world.regions[OWNER].cut_off = false;
    promote(world, PARTNER, [0, 2]);
    current_material(world, PARTNER, key)
}

#[test]
fn release_keeps_the_id_of_material_that_only_the_partner_used() {
    for (has_returned, expires) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut world, key, _) = imported(None);
        let used = rotate_unnoticed(&mut world, key);
        if has_returned {
            bring_back(&mut world);
        }

        if expires {
            pass_a_month(&mut world);
        } else {
            let delete = DeleteImportedKeyMaterial {
                key,
                material_id: Some(used),
            };
            world
                .propose_now(OWNER, Command::DeleteImportedKeyMaterial(delete))
                .unwrap();
        }
        let has_row = world.regions[OWNER].state.material(&key, &used).is_some();
        assert_eq!(has_row, has_returned);

        world.protect(OWNER, false).unwrap();
        run_rounds(&mut world);
        bring_back(&mut world);
        assert_eq!(states(&world, &key)[PARTNER], None);
        let material = world.regions[OWNER].state.material(&key, &used);
        assert!(material.is_some_and(|material| material.wrapped.is_none()));

        let reply = import(&mut world, OWNER, key, NEXT_SECRET, None).unwrap();
        assert_eq!(reply, Reply::KeyMaterialImported { material_id: used });
        assert_eq!(states(&world, &key)[OWNER], Some(Enabled));
    }
}

#[test]
fn material_that_only_a_wiped_owner_used_gets_its_id_again() {
    let (mut world, key, _) = imported(None);
    import(&mut world, OWNER, key, NEXT_SECRET, None).unwrap();
    world.converge();
    world
        .propose_now(OWNER, Command::RotateToImportedMaterial(key))
        .unwrap();
    let used = current_material(&world, OWNER, key);

    promote(&mut world, OWNER, [1, 2]);
    import(&mut world, PARTNER, key, SECRET, None).unwrap();
    import(&mut world, PARTNER, key, NEXT_SECRET, Some(20)).unwrap();
    pass_a_month(&mut world);
    assert!(world.regions[PARTNER].state.material(&key, &used).is_none());

    let reply = import(&mut world, PARTNER, key, NEXT_SECRET, None).unwrap();
    assert_eq!(reply, Reply::KeyMaterialImported { material_id: used });

    recreate(&mut world, OWNER);
    world.recover_and_converge(&[OWNER]);
    fail_back(&mut world);
    let material = world.regions[OWNER].state.material(&key, &used);
    assert!(material.is_some_and(|material| material.wrapped.is_some()));
}

/// Returns two sites without a witness, and a protected key before its first import.
fn two_sites() -> (World, KeyName) {
    let mut world = installation(1, 2, None);
    world.allows_split_brain = true;
    let key = world.create_external_key(OWNER, OWNER).unwrap();
    world.protect(OWNER, true).unwrap();
    world.converge();
    (world, key)
}

/// Has `here` declare the other site lost, and take over its keys.
fn take_over_alone(world: &mut World, here: usize) {
    world.declare_others_lost(here);
    world.settle_losses(here);
}

fn current_material(world: &World, here: usize, key: KeyName) -> MaterialId {
    let held = world.regions[here].state.key(&key).unwrap();
    held.current_material.unwrap()
}

/// Has the owner release the partner's copy and win the split brain. Panics unless it then has the bytes of `used`.
fn assert_release_keeps(world: &mut World, key: KeyName, used: [MaterialId; 2]) {
    world.protect(OWNER, false).unwrap();
    world.maintain_protection(OWNER);

    // The owner's second resolution ends the epoch that the partner has taken.
    take_over_alone(world, OWNER);
    world.settle_for(OWNER);
    bring_back(world);

    assert_eq!(states(world, &key), [Some(Enabled), None]);
    assert_eq!(current_material(world, OWNER, key), used[OWNER]);
    for id in used {
        let material = world.regions[OWNER].state.material(&key, &id);
        assert!(
            material.is_some_and(|material| material.wrapped.is_some()),
            "{id}"
        );
    }
}

#[test]
fn released_partner_delivers_a_first_import_of_its_own() {
    let (mut world, key) = two_sites();
    world.regions[PARTNER].cut_off = true;
    for (here, secret) in [(OWNER, SECRET), (PARTNER, b"other material".as_slice())] {
        take_over_alone(&mut world, here);
        import(&mut world, here, key, secret, None).unwrap();
    }

    let used = [OWNER, PARTNER].map(|here| current_material(&world, here, key));
    assert_release_keeps(&mut world, key, used);
}

#[test]
fn first_import_of_the_primary_has_no_rotation_date_at_any_site() {
    let (mut world, key) = two_sites();
    world.regions[PARTNER].cut_off = true;
    import(&mut world, OWNER, key, NEXT_SECRET, None).unwrap();
    let material_id = current_material(&world, OWNER, key);

    take_over_alone(&mut world, PARTNER);
    import(&mut world, PARTNER, key, SECRET, None).unwrap();
    import(&mut world, PARTNER, key, NEXT_SECRET, None).unwrap();
    world
        .propose_now(PARTNER, Command::RotateToImportedMaterial(key))
        .unwrap();

    // The owner's second resolution ends the epoch that the partner has taken.
    take_over_alone(&mut world, OWNER);
    take_over_alone(&mut world, OWNER);
    world.settle_for(OWNER);
    bring_back(&mut world);

    for here in [OWNER, PARTNER] {
        let material = world.regions[here].state.material(&key, &material_id).unwrap();
        assert_eq!(material.rotation_date, None);
    }
}

#[test]
fn released_orphan_delivers_its_deletion_first() {
    let (mut world, key) = two_sites();
    import(&mut world, OWNER, key, SECRET, None).unwrap();
    world.converge();
    world.regions[PARTNER].cut_off = true;
    world.protect(OWNER, false).unwrap();
    assert!(world.maintain_protection(OWNER));

    take_over_alone(&mut world, PARTNER);
    delete_material(&mut world, PARTNER, key);
    take_over_alone(&mut world, OWNER);
    take_over_alone(&mut world, OWNER);
    world.settle_for(OWNER);

    // The notice arrives before the partner has sent its claim.
    world.heal(NetworkQuality::RELIABLE);
    world.deliver_due(OWNER, PARTNER);
    world.converge();
    assert_eq!(states(&world, &key), [Some(PendingImport), None]);
}

/// The third site still follows the successor, which no longer accepts its report.
#[test]
fn lost_partner_that_missed_a_failback_delivers_its_deletion() {
    let mut world = installation(1, 3, None);
    let key = world.create_external_key(OWNER, OWNER).unwrap();
    import(&mut world, OWNER, key, SECRET, None).unwrap();
    world.protect(OWNER, true).unwrap();
    world.converge();
    promote(&mut world, OWNER, [1, 2]);
    bring_back(&mut world);

    promote(&mut world, 2, [0, 1]);
    delete_material(&mut world, 2, key);
    world.give_back(PARTNER);
    world.protect(OWNER, false).unwrap();
    run_rounds(&mut world);
    assert_eq!(states(&world, &key), [Some(Enabled), None]);

    bring_back(&mut world);
    assert_eq!(states(&world, &key), [Some(PendingImport), None]);
    assert!(world.regions[2].state.key(&key).is_none());
}

#[test]
fn owner_takes_used_material_that_it_knew_only_as_pending() {
    let (mut world, key) = two_sites();
    import(&mut world, OWNER, key, SECRET, None).unwrap();
    world.converge();

    // The partner becomes the primary, and the owner returns as its replica.
    take_over_alone(&mut world, PARTNER);
    world.settle_for(PARTNER);
    world.converge();
    for secret in [SECRET, NEXT_SECRET] {
        import(&mut world, PARTNER, key, secret, None).unwrap();
    }

    // The record with the pending material arrives too late, so the owner keeps only its term.
    take_over_alone(&mut world, OWNER);
    let state = world.regions[PARTNER].state.clone();
    world.ship_one(&state, PARTNER, OWNER, key.into());
    world.deliver();
    world.commit_all(OWNER);
    world.regions[PARTNER].cut_off = true;
    world.settle_network();

    let pending = state.key(&key).unwrap().imported_pending().unwrap();
    let owner = &world.regions[OWNER].state;
    let terms = owner.key(&key).unwrap().import_terms();
    assert!(terms.iter().any(|term| term.material_id == pending));
    assert!(owner.material(&key, &pending).is_none());

    take_over_alone(&mut world, PARTNER);
    world
        .propose_now(PARTNER, Command::RotateToImportedMaterial(key))
        .unwrap();

    let used = [OWNER, PARTNER].map(|here| current_material(&world, here, key));
    assert_release_keeps(&mut world, key, used);
}
