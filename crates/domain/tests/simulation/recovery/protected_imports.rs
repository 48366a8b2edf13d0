//! The imported keys of protected accounts under failover, restore and failback.

use super::failover::{promote, run_rounds};
use super::protected_keys::{
    assert_protected, fail_back, installation, pass_a_month, recreate, restore, run_randomly_with, run_seed,
    run_seeds, states,
};
use super::site_changes::Coverage;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::KeyState::{Disabled, Enabled, PendingImport};
use kms_domain::model::command::{DeleteImportedKeyMaterial, PauseGrants};
use kms_domain::model::key::KeyName;
use kms_domain::state::{Gap, Stranded};
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{KeyOrigin, MaterialId};
use kms_domain::{Command, KmsError, Reply, State};

const OWNER: usize = 0;
const PARTNER: usize = 1;
const SECRET: &[u8] = b"the customer's material";
const NEXT_SECRET: &[u8] = b"the next material";

/// Imports material, which expires after some days or never.
fn import(
    world: &mut World,
    here: usize,
    key: KeyName,
    secret: &[u8],
    days: Option<u32>,
) -> Result<Reply, KmsError> {
    let state = world.regions[here].state.clone();
    let expires = days.map(|days| state.log_time().plus_days(days));
    let [parameters, import] = world.import_commands(here, state.key(&key).unwrap(), secret, expires);

    world.propose_now(here, parameters)?;
    world.propose_now(here, import)
}

fn delete_material(world: &mut World, here: usize, key: KeyName) {
    let material_id = world.regions[here].state.key(&key).unwrap().current_material;
    let delete = DeleteImportedKeyMaterial { key, material_id };
    world
        .propose_now(here, Command::DeleteImportedKeyMaterial(delete))
        .unwrap();
}

/// Returns two sites and a witness, with a converted key that expires after `days`. Also returns the owner's state before
/// the key's creation, its import and its conversion, and now.
fn imported(days: Option<u32>) -> (World, KeyName, [State; 4]) {
    let mut world = installation(1, 3, Some(2));
    let empty = world.regions[OWNER].state.clone();
    let key = world.create_external_key(OWNER, OWNER).unwrap();
    let created = world.regions[OWNER].state.clone();
    import(&mut world, OWNER, key, SECRET, days).unwrap();
    let ordinary = world.regions[OWNER].state.clone();

    for here in [OWNER, PARTNER] {
        world.protect(here, true).unwrap();
    }
    world.converge();
    let converted = world.regions[OWNER].state.clone();
    (world, key, [empty, created, ordinary, converted])
}

fn bring_back(world: &mut World) {
    world.heal(NetworkQuality::RELIABLE);
    world.converge();
}

#[test]
fn partner_has_no_material_and_status_says_so() {
    let (mut world, key, _) = imported(None);
    assert_eq!(states(&world, &key), [Some(Enabled), Some(PendingImport)]);
    assert!(import(&mut world, PARTNER, key, SECRET, None).is_err());

    let state = &world.regions[OWNER].state;
    let forecast = state.outage_forecast(&[world.regions[PARTNER].name.clone()], true);
    assert_eq!(forecast.stopping, [(Gap::Imported, 1)].into());
    assert_eq!(state.stranded(state.key(&key).unwrap()), Some(Stranded::Key));
}

#[test]
fn key_is_not_converted_for_a_partner_of_an_earlier_level() {
    let (mut world, _, _) = imported(None);
    let peer = world.regions[PARTNER].name.clone();
    let pause = |pauses| {
        Command::PauseGrants(PauseGrants {
            peer: peer.clone(),
            pauses,
        })
    };

    world.propose_now(OWNER, pause(true)).unwrap();
    let key = world.create_external_key(OWNER, OWNER).unwrap();
    world.converge();
    assert_eq!(states(&world, &key), [Some(PendingImport), None]);

    world.propose_now(OWNER, pause(false)).unwrap();
    world.converge();
    assert_eq!(states(&world, &key), [Some(PendingImport); 2]);
}

#[test]
fn partner_disables_the_key_and_deletes_its_material() {
    let (mut world, key, _) = imported(None);
    world.propose_now(PARTNER, Command::DisableKey(key)).unwrap();
    world.converge();
    assert_eq!(states(&world, &key)[OWNER], Some(Disabled));

    delete_material(&mut world, PARTNER, key);
    world.converge();
    assert_eq!(states(&world, &key)[OWNER], Some(PendingImport));
}

#[test]
fn released_partner_delivers_its_deletion_first() {
    let (mut world, key, _) = imported(None);
    world.regions[PARTNER].cut_off = true;
    delete_material(&mut world, PARTNER, key);
    world.protect(OWNER, false).unwrap();
    run_rounds(&mut world);

    bring_back(&mut world);
    assert_eq!(states(&world, &key), [Some(PendingImport), None]);
}

#[test]
fn revocations_hold_at_a_successor_that_missed_the_first_import() {
    let (mut world, _, _) = imported(None);
    let [missed, empty] = [(); 2].map(|()| world.create_external_key(OWNER, OWNER).unwrap());
    world.converge();
    import(&mut world, OWNER, missed, SECRET, None).unwrap();
    promote(&mut world, OWNER, [1, 2]);

    let delete = DeleteImportedKeyMaterial {
        key: missed,
        material_id: None,
    };
    let refusal = world.propose_now(PARTNER, Command::DeleteImportedKeyMaterial(delete));
    assert!(
        matches!(refusal, Err(KmsError::DependencyTimeout(_))),
        "{refusal:?}"
    );
    for key in [missed, empty] {
        world.propose_now(PARTNER, Command::DisableKey(key)).unwrap();
    }

    // This is too early, and must not start a handover that could never finish.
    world.give_back(PARTNER);
    fail_back(&mut world);
    import(&mut world, OWNER, empty, SECRET, None).unwrap();
    for key in [missed, empty] {
        assert_eq!(states(&world, &key)[OWNER], Some(Disabled));
    }
}

#[test]
fn restored_owner_rejoins_with_pending_material_that_was_removed() {
    let mut world = installation(1, 3, Some(2));
    let key = world.create_external_key(OWNER, OWNER).unwrap();
    for secret in [SECRET, NEXT_SECRET] {
        import(&mut world, OWNER, key, secret, None).unwrap();
    }
    let backup = world.regions[OWNER].state.clone();

    let material_id = backup.key(&key).unwrap().imported_pending();
    let delete = DeleteImportedKeyMaterial { key, material_id };
    world
        .propose_now(OWNER, Command::DeleteImportedKeyMaterial(delete))
        .unwrap();
    world.protect(OWNER, true).unwrap();
    world.converge();

    restore(&mut world, OWNER, &backup);
    world.recover_and_converge(&[OWNER]);
    fail_back(&mut world);
    assert_eq!(states(&world, &key)[OWNER], Some(Enabled));
    assert_eq!(
        world.regions[OWNER].state.key(&key).unwrap().imported_pending(),
        None
    );
}

#[test]
fn rotation_waits_only_for_the_partners_commitment() {
    let (mut world, key, _) = imported(None);
    import(&mut world, OWNER, key, NEXT_SECRET, None).unwrap();
    let early = world.propose_now(OWNER, Command::RotateToImportedMaterial(key));
    assert!(matches!(early, Err(KmsError::DependencyTimeout(_))), "{early:?}");

    world.converge();
    world
        .propose_now(OWNER, Command::RotateToImportedMaterial(key))
        .unwrap();
    world.converge();
    promote(&mut world, OWNER, [1, 2]);
    for (secret, expected) in [(SECRET, PendingImport), (NEXT_SECRET, Enabled)] {
        import(&mut world, PARTNER, key, secret, None).unwrap();
        assert_eq!(states(&world, &key)[PARTNER], Some(expected));
    }
}

#[test]
fn failover_and_failback_need_no_import() {
    let (mut world, key, _) = imported(None);
    promote(&mut world, OWNER, [1, 2]);
    fail_back(&mut world);

    assert_protected(&world);
    assert_eq!(states(&world, &key), [Some(Enabled), Some(PendingImport)]);
}

#[test]
fn successors_imports_move_to_the_owner_however_it_returns() {
    let (mut world, old, backups) = imported(None);
    promote(&mut world, OWNER, [1, 2]);
    let new = world.create_external_key(PARTNER, OWNER).unwrap();
    for key in [old, new] {
        import(&mut world, PARTNER, key, SECRET, None).unwrap();
    }

    for way in 0..backups.len() + 2 {
        let mut world = world.fork();
        match backups.get(way) {
            Some(backup) => restore(&mut world, OWNER, backup),
            None if way == backups.len() => recreate(&mut world, OWNER),
            None => {}
        }
        world.recover_and_converge(&[OWNER]);
        for key in [old, new] {
            assert_eq!(states(&world, &key), [Some(Enabled); 2], "way {way}");
        }

        fail_back(&mut world);
        for key in [old, new] {
            assert_eq!(
                states(&world, &key),
                [Some(Enabled), Some(PendingImport)],
                "way {way}"
            );
        }
    }
}

#[test]
fn deletion_at_either_side_wins_until_the_next_import() {
    for deleter in [OWNER, PARTNER] {
        let (mut world, key, _) = imported(None);
        promote(&mut world, OWNER, [1, 2]);
        import(&mut world, PARTNER, key, SECRET, None).unwrap();
        delete_material(&mut world, deleter, key);

        bring_back(&mut world);
        assert_eq!(states(&world, &key), [Some(PendingImport); 2]);
        fail_back(&mut world);
        assert_eq!(states(&world, &key), [Some(PendingImport); 2]);

        import(&mut world, OWNER, key, SECRET, None).unwrap();
        world.converge();
        assert_eq!(states(&world, &key)[OWNER], Some(Enabled));
    }
}

#[test]
fn restore_does_not_bring_back_deleted_material() {
    let (mut world, key, backups) = imported(None);
    delete_material(&mut world, OWNER, key);
    world.converge();

    for backup in &backups {
        let mut world = world.fork();
        restore(&mut world, OWNER, backup);
        world.recover_and_converge(&[OWNER]);
        fail_back(&mut world);
        assert_eq!(states(&world, &key), [Some(PendingImport); 2]);
    }
}

#[test]
fn expiry_that_either_side_has_shortened_applies_to_both() {
    for (owners, successors) in [(Some(20), None), (None, Some(20))] {
        let (mut world, key, _) = imported(Some(300));
        promote(&mut world, OWNER, [1, 2]);
        import(&mut world, OWNER, key, SECRET, owners).unwrap();
        import(&mut world, PARTNER, key, SECRET, successors).unwrap();

        bring_back(&mut world);
        assert_eq!(states(&world, &key), [Some(Enabled); 2]);
        pass_a_month(&mut world);
        assert_eq!(states(&world, &key), [Some(PendingImport); 2]);
    }
}

#[test]
fn successors_import_outlasts_the_expiry_that_it_knew() {
    let (mut world, key, _) = imported(Some(20));
    promote(&mut world, OWNER, [1, 2]);
    import(&mut world, PARTNER, key, SECRET, None).unwrap();
    world.now_ms += 21 * DAY_MS;
    run_rounds(&mut world);
    assert_eq!(states(&world, &key), [Some(PendingImport), Some(Enabled)]);

    fail_back(&mut world);
    pass_a_month(&mut world);
    assert_eq!(states(&world, &key), [Some(Enabled), Some(PendingImport)]);
}

#[test]
fn material_that_only_a_lost_successor_used_reaches_the_owner() {
    let (mut world, key, _) = imported(None);
    promote(&mut world, OWNER, [1, 2]);
    for secret in [SECRET, NEXT_SECRET] {
        import(&mut world, PARTNER, key, secret, None).unwrap();
    }
    world
        .propose_now(PARTNER, Command::RotateToImportedMaterial(key))
        .unwrap();
    let used = world.regions[PARTNER]
        .state
        .key(&key)
        .unwrap()
        .current_material
        .unwrap();

    world.regions[OWNER].cut_off = false;
    promote(&mut world, PARTNER, [0, 2]);
    fail_back(&mut world);

    let material = world.regions[OWNER].state.material(&key, &used);
    assert!(material.is_some_and(|material| material.wrapped.is_some()));
    assert_eq!(states(&world, &key)[OWNER], Some(Enabled));
}

#[test]
fn material_of_a_rolled_back_rotation_can_be_imported_again() {
    let (mut world, key, _) = imported(None);
    import(&mut world, OWNER, key, NEXT_SECRET, None).unwrap();
    world.converge();
    promote(&mut world, OWNER, [1, 2]);
    world
        .propose_now(OWNER, Command::RotateToImportedMaterial(key))
        .unwrap();
    let used = world.regions[OWNER].state.key(&key).unwrap().current_material;
    fail_back(&mut world);

    let delete = DeleteImportedKeyMaterial {
        key,
        material_id: used,
    };
    world
        .propose_now(OWNER, Command::DeleteImportedKeyMaterial(delete))
        .unwrap();
    let reply = import(&mut world, OWNER, key, NEXT_SECRET, None).unwrap();
    assert_eq!(
        reply,
        Reply::KeyMaterialImported {
            material_id: used.unwrap()
        }
    );
}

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

#[test]
fn imported_keys_keep_the_invariants_and_converge() {
    run_seeds(|world| run_randomly_with(world, change_imports));
}

/// These seeds lose or restore a site at rare moments, which the default seeds do not reach.
#[test]
fn sites_converge_in_rare_orders() {
    for seed in [921, 3_854, 3_886, 4_261, 5_420, 5_876] {
        let mut workload = |world: &mut World| run_randomly_with(world, change_imports);
        run_seed(seed, &mut workload, &mut Coverage::default());
    }
}

/// Creates an imported key in `here`, for itself or for another region, or else imports, deletes or rotates material.
fn change_imports(world: &mut World, here: usize) {
    let state = world.regions[here].state.clone();
    if state.check_fence().is_err() {
        return;
    }

    let keys: Vec<_> = state
        .keys()
        .filter(|key| key.origin == KeyOrigin::External)
        .collect();
    if keys.len() < 3 && world.prng.chance(20) {
        let sites = world.sites();
        let owner = *world.prng.pick(&sites).unwrap();
        drop(world.create_external_key(here, owner));
    } else if let Some(key) = world.prng.pick(&keys).copied() {
        world.request_about_imports(here, key);
    }
}
