//! KMIP objects under replication, failover and deletion.

use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::backup::{RecordBackupProgress, RequireBackup};
use kms_domain::model::key::KeyName;
use kms_domain::model::kmip::{
    ChangeKmipObject, CreateKmipObject, DisableKmipCopy, KmipAttribute, KmipContent, KmipObject,
    KmipRevocation, ReplicateKmipObject,
};
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{Incarnation, KeyId, KmipObjectType, KmipState, Timestamp};
use kms_domain::{Command, KmsError, Reply};
use std::collections::BTreeSet;

pub(super) fn council(seed: u64, regions: usize, quality: NetworkQuality) -> World {
    let mut world = World::new(seed, regions, quality);
    world.form_council();
    world
}

fn create(world: &mut World, here: usize, text: &str) -> Result<KeyName, KmsError> {
    let command = creation(world, here, text);
    let name = command.name;
    world
        .propose_now(here, Command::CreateKmipObject(Box::new(command)))
        .and(Ok(name))
}

/// Returns the command for an object with a copy in every region.
pub(super) fn creation(world: &mut World, here: usize, text: &str) -> CreateKmipObject {
    let content = KmipContent {
        object_type: KmipObjectType::SymmetricKey,
        data_type: 0,
        key_format: 1,
        length_bytes: 32,
        is_generated: true,
    };
    let mut object = KmipObject::new("db".parse().unwrap(), content, Timestamp(world.now_ms));
    object.regions = world.regions.iter().map(|region| region.name.clone()).collect();
    object.attributes.push(KmipAttribute {
        name: "Name".into(),
        index: 0,
        value: text.as_bytes().into(),
        object_name: Some(text.into()),
    });
    let name = KeyName {
        account: world.principal.account(),
        key_id: KeyId::multi_region(world.prng.bytes()),
    };
    CreateKmipObject {
        name,
        object,
        incarnation: Incarnation(world.prng.bytes()),
        material: world.material(here),
    }
}

pub(super) fn set_state(
    world: &mut World,
    here: usize,
    name: KeyName,
    state: KmipState,
) -> Result<Reply, KmsError> {
    let (key, object) = world.regions[here].state.kmip_object(&name).unwrap();
    let command = ChangeKmipObject {
        key: name,
        revision: key.revisions.authz,
        object: KmipObject {
            state,
            ..object.clone()
        },
    };
    world.propose_now(here, Command::ChangeKmipObject(Box::new(command)))
}

pub(super) fn serves(world: &World, here: usize, name: KeyName) -> bool {
    let state = &world.regions[here].state;
    state
        .key(&name)
        .is_some_and(|key| key.deletion.is_none() && !state.is_kmip_object_pending(key))
}

fn pass_days(world: &mut World, days: u64) {
    world.converge();
    world.now_ms += days * DAY_MS;
    world.converge();
}

/// Declares region 0 lost, and lets the others take over.
fn fail_over(world: &mut World) {
    world.heal(NetworkQuality::RELIABLE);
    world.regions[0].cut_off = true;
    let survivors: Vec<_> = (1..world.regions.len()).collect();
    world.resolve(&survivors, vec![world.regions[0].name.clone()]);
    for _ in 0..12 {
        world.round();
    }
}

#[test]
fn acknowledged_objects_survive_a_failover_at_any_moment() {
    let mut checked = 0;
    for seed in seeds() {
        let regions = 3 + (seed % 2) as usize;
        let mut world = council(seed, regions, NetworkQuality::UNRELIABLE);
        let mut created = Vec::new();
        for _ in 0..100 + world.prng.below(200) {
            let there = world.prng.below(regions);
            match world.prng.below(20) {
                0 => created.push(create(&mut world, 0, "").unwrap()),
                1..=5 if there != 0 => world.drive(0, there, false),
                1..=12 => world.deliver(),
                _ => world.commit_next(there, true),
            }
        }
        created.retain(|name| serves(&world, 0, *name));
        fail_over(&mut world);
        for name in created {
            let is_taken_over = (1..regions).any(|here| {
                let state = &world.regions[here].state;
                serves(&world, here, name) && state.is_active_primary(state.key(&name).unwrap())
            });
            assert!(is_taken_over, "seed {seed}: {name} was lost");
            assert!(
                (1..regions).all(|here| serves(&world, here, name)),
                "seed {seed}: {name} lacks a copy"
            );
            checked += 1;
        }
    }
    assert!(checked > 0);
}

/// The ordinary workload also sends its AWS commands to the objects.
#[test]
fn objects_keep_the_invariants_and_converge_under_all_faults() {
    for seed in seeds() {
        let regions = 2 + (seed % 3) as usize;
        let mut world = council(seed, regions, NetworkQuality::UNRELIABLE);
        let mut never_destroyed = BTreeSet::new();
        for _ in 0..60 {
            (0..25).for_each(|_| world.step(0));
            let here = world.prng.below(regions);
            let held: Vec<_> = world.regions[here]
                .state
                .kmip_objects()
                .map(|(key, _)| key.name)
                .collect();
            match (world.prng.below(8), world.prng.pick(&held).copied()) {
                (0, _) | (_, None) => never_destroyed.extend(create(&mut world, here, "")),
                (1, Some(name)) if serves(&world, here, name) => {
                    never_destroyed.remove(&name);
                    drop(set_state(&mut world, here, name, KmipState::Destroyed));
                }
                (2 | 3, Some(name)) => drop(world.propose_now(here, Command::RecoverKmipObject(name))),
                (_, Some(name)) => drop(set_state(&mut world, here, name, KmipState::Active)),
            }
        }
        world.heal(NetworkQuality::RELIABLE);
        world.converge();
        world.assert_converged();
        world.assert_logs_replay();
        for name in never_destroyed {
            assert!(
                (0..regions).any(|here| serves(&world, here, name)),
                "seed {seed}: no region serves {name}"
            );
        }
    }
}

#[test]
fn destroyed_object_is_recoverable_until_its_last_copy_is_erased() {
    let mut world = council(1, 2, NetworkQuality::RELIABLE);
    let name = create(&mut world, 0, "master").unwrap();
    assert!(!serves(&world, 0, name));
    world.converge();
    let refused = set_state(&mut world, 1, name, KmipState::Destroyed).unwrap_err();
    assert!(
        refused.to_string().ends_with("primary region, us-east-1"),
        "{refused}"
    );
    assert!(matches!(
        create(&mut world, 1, "master"),
        Err(KmsError::AlreadyExists(_))
    ));

    set_state(&mut world, 0, name, KmipState::Destroyed).unwrap();
    create(&mut world, 0, "master").unwrap();
    pass_days(&mut world, 29);
    assert!(!serves(&world, 0, name) && !serves(&world, 1, name));
    world.propose_now(0, Command::RecoverKmipObject(name)).unwrap();
    pass_days(&mut world, 90);
    assert!(serves(&world, 0, name) && serves(&world, 1, name));
    let (_, object) = world.regions[1].state.kmip_object(&name).unwrap();
    assert_eq!(object.state, KmipState::Deactivated);
    assert_eq!(object.names().count(), 0, "another object has taken the name");

    set_state(&mut world, 0, name, KmipState::Destroyed).unwrap();
    for erased in [1, 0] {
        assert!(world.regions[erased].state.key(&name).is_some());
        pass_days(&mut world, 31);
        assert!(world.regions[erased].state.materials_of(name, 0).next().is_none());
    }
}

#[test]
fn concurrent_names_are_reported_until_one_object_is_destroyed() {
    let mut world = council(2, 2, NetworkQuality::RELIABLE);
    let [first, _] = [0, 1].map(|here| create(&mut world, here, "master").unwrap());
    for _ in 0..2 {
        create(&mut world, 0, "Symmetric Key").unwrap();
    }
    world.converge();
    let pairs: Vec<_> = world.regions[0].state.duplicate_kmip_labels().collect();
    assert!(matches!(pairs[..], [pair] if pair.contains(&first)), "{pairs:?}");
    set_state(&mut world, 0, first, KmipState::Destroyed).unwrap();
    assert_eq!(world.regions[0].state.duplicate_kmip_labels().count(), 0);
}

#[test]
fn replica_dropped_by_a_failover_is_requested_again() {
    let mut world = council(3, 3, NetworkQuality::RELIABLE);
    let key = create(&mut world, 0, "master").unwrap();
    world.deliver_due(0, 1);
    assert!(serves(&world, 0, key));
    fail_over(&mut world);
    assert!(serves(&world, 2, key));
}

#[test]
fn replica_erased_before_a_recovery_is_reported_and_can_be_requested() {
    let mut world = council(3, 2, NetworkQuality::RELIABLE);
    let key = create(&mut world, 1, "master").unwrap();
    world.converge();
    set_state(&mut world, 1, key, KmipState::Destroyed).unwrap();
    pass_days(&mut world, 31);
    world.propose_now(1, Command::RecoverKmipObject(key)).unwrap();
    let region = world.regions[0].name.clone();
    let state = &world.regions[1].state;
    assert_eq!(state.missing_kmip_copies(state.key(&key).unwrap()), [&region]);
    let command = ReplicateKmipObject {
        key,
        region,
        incarnation: Incarnation([7; 16]),
    };
    world
        .propose_now(1, Command::ReplicateKmipObject(command))
        .unwrap();
    world.deliver_due(1, 0);
    assert!(serves(&world, 0, key));
}

#[test]
fn object_without_replicas_waits_for_a_required_backup() {
    let mut world = World::new(4, 1, NetworkQuality::RELIABLE);
    let earlier = create(&mut world, 0, "").unwrap();
    world
        .propose_now(0, Command::RequireBackup(RequireBackup { required: true }))
        .unwrap();
    let name = create(&mut world, 0, "").unwrap();
    assert!(serves(&world, 0, earlier) && !serves(&world, 0, name));
    let progress = RecordBackupProgress {
        covered_index: world.regions[0].log.len() as u64,
        covered_at: Timestamp(world.now_ms),
    };
    world
        .propose_now(0, Command::RecordBackupProgress(progress))
        .unwrap();
    assert!(serves(&world, 0, name));
}

#[test]
fn reactivation_is_not_a_revocation() {
    let before = creation(&mut council(1, 3, NetworkQuality::RELIABLE), 0, "master").object;
    let revoked = KmipObject {
        revocation: Some(KmipRevocation {
            code: 1,
            message: None,
            occurrence_date: None,
        }),
        ..before.clone()
    };
    assert!(revoked.revokes(&before) && !before.revokes(&revoked));
}

/// Returns three regions that all have an Active object, whose primary is in region 0.
fn replicated_object() -> (World, KeyName) {
    let mut world = council(1, 3, NetworkQuality::RELIABLE);
    let name = create(&mut world, 0, "master").unwrap();
    world.converge();
    set_state(&mut world, 0, name, KmipState::Active).unwrap();
    world.converge();
    (world, name)
}

fn state_in(world: &World, here: usize, name: KeyName) -> KmipState {
    world.regions[here].state.kmip_object(&name).unwrap().1.state
}

fn first_report(world: &World, from: usize, to: usize) -> Option<DisableKmipCopy> {
    world.regions[from]
        .state
        .kmip_disables(&world.regions[to].name, None)
        .next()
}

fn apply_report(world: &mut World, here: usize, report: &DisableKmipCopy) {
    world
        .propose_now(here, Command::DisableKmipCopy(Box::new(report.clone())))
        .unwrap();
}

#[test]
fn reported_destroy_outlasts_older_records_but_not_a_recovery() {
    let (mut world, name) = replicated_object();
    let have_same_checksum = |world: &World| {
        let checksum = |here: usize, there: usize| {
            world.regions[here]
                .state
                .kmip_disables_checksum(&world.regions[there].name)
        };
        checksum(1, 2) == checksum(2, 1)
    };

    set_state(&mut world, 0, name, KmipState::Deactivated).unwrap();
    let older = world.regions[0].state.clone();
    set_state(&mut world, 0, name, KmipState::Destroyed).unwrap();
    world.deliver_due(0, 1);
    assert!(!have_same_checksum(&world));

    let report = first_report(&world, 1, 2).unwrap();
    assert!(
        world.regions[2]
            .state
            .lacks_kmip_disable(&world.regions[1].name, &report)
    );
    apply_report(&mut world, 2, &report);
    assert!(
        !world.regions[2]
            .state
            .lacks_kmip_disable(&world.regions[1].name, &report)
    );

    world.ship_one(&older, 0, 2, name.into());
    world.settle_network();
    assert_eq!(first_report(&world, 2, 1).unwrap().state, KmipState::Deactivated);
    assert_eq!(state_in(&world, 2, name), KmipState::Destroyed);

    world.propose_now(0, Command::RecoverKmipObject(name)).unwrap();
    world.converge();
    apply_report(&mut world, 2, &report);
    assert_eq!(state_in(&world, 2, name), KmipState::Deactivated);
    assert!(have_same_checksum(&world));
    world.assert_logs_replay();
}

#[test]
fn false_report_erases_nothing_even_after_a_failover() {
    let (mut world, name) = replicated_object();
    let key = world.regions[0].state.key(&name).unwrap();
    let mut stamp = key.multi_region.as_ref().unwrap().stamp();
    stamp.shared_revision = u64::MAX;
    let report = DisableKmipCopy {
        key: name,
        stamp,
        state: KmipState::Destroyed,
    };

    for here in 0..3 {
        apply_report(&mut world, here, &report);
    }
    assert_eq!(state_in(&world, 0, name), KmipState::Active);
    assert_eq!(first_report(&world, 2, 1), None);

    pass_days(&mut world, 90);
    fail_over(&mut world);
    for here in [1, 2] {
        assert_eq!(state_in(&world, here, name), KmipState::Destroyed);
        assert!(set_state(&mut world, here, name, KmipState::Destroyed).is_err());
        assert!(world.regions[here].state.key(&name).unwrap().deletion.is_none());

        world.propose_now(here, Command::RecoverKmipObject(name)).unwrap();
        assert_eq!(state_in(&world, here, name), KmipState::Active);
    }
}
