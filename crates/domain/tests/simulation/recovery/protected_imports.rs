//! The imported keys of protected accounts under failover, restore and failback.

mod releases;
mod seeded;

use super::failover::{promote, run_rounds};
use super::protected_keys::{
    assert_protected, fail_back, installation, pass_a_month, recreate, restore, states,
};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::KeyState::{Disabled, Enabled, PendingImport};
use kms_domain::model::command::{DeleteImportedKeyMaterial, PauseGrants};
use kms_domain::model::key::KeyName;
use kms_domain::state::{Gap, Stranded};
use kms_domain::vocabulary::time::DAY_MS;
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
fn former_successor_passes_on_a_deletion_that_it_accepted_during_the_failback() {
    let mut world = installation(1, 3, None);
    for here in [OWNER, PARTNER] {
        world.protect(here, true).unwrap();
    }
    world.converge();

    // A key that the successor has created has no takeover in its record.
    promote(&mut world, OWNER, [1, 2]);
    let key = world.create_external_key(PARTNER, OWNER).unwrap();
    import(&mut world, PARTNER, key, SECRET, None).unwrap();
    bring_back(&mut world);

    // The owner has taken the role, but the third site still reports to the successor, and is then cut off.
    world.give_back(PARTNER);
    world.deliver_due(PARTNER, OWNER);
    delete_material(&mut world, 2, key);
    world.deliver_due(2, PARTNER);
    world.regions[2].cut_off = true;
    assert_eq!(states(&world, &key)[OWNER], Some(Enabled));

    run_rounds(&mut world);
    assert_eq!(states(&world, &key)[OWNER], Some(PendingImport));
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
