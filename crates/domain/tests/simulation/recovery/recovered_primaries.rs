//! Recoveries that no owner decides: multi-Region keys, KMIP objects, and the protected keys of a dismissed site.

use super::failover::{promote, rotate, run_rounds};
use super::kmip_objects::{creation, serves, set_state};
use super::protected_keys::{fail_back, installation, pass_a_month, restore};
use super::recovered_keys::recover;
use super::restored_together::{delete, destroy, lift_all_fences, role, world};
use super::successors::dismiss_owner;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, key_of};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::KmipState;
use kms_domain::{Command, KeyState, State};

/// The key's first primary, its last one, and a region that only ever had a replica.
const FIRST: usize = 0;
const LAST: usize = 1;
const THIRD: usize = 2;

/// Three sites, which have deleted a rotated multi-Region key after its primary moved.
struct Scene {
    world: World,
    key: KeyName,
    /// The states of all sites before the primary moved.
    early: Vec<State>,
    /// The last state of each site that had the key.
    last: Vec<State>,
}

fn backups(world: &World) -> Vec<State> {
    world.regions.iter().map(|region| region.state.clone()).collect()
}

fn key_states(world: &World, key: &KeyName) -> [Option<KeyState>; 3] {
    [0, 1, 2].map(|here| Some(world.regions[here].state.key(key)?.state()))
}

fn primaries(world: &World, key: &KeyName) -> Vec<usize> {
    (0..3)
        .filter(|here| role(world, *here, key) == Some(Role::Primary))
        .collect()
}

/// Sends every message so far again, including the notices of deletions and their receipts.
fn repeat_messages(world: &mut World) {
    for message in world.network.recorded.clone() {
        world.network.send(message);
    }
    world.converge();
}

impl Scene {
    /// Returns before the other sites have the notice of the primary's deletion.
    fn new(seed: u64) -> Self {
        let mut world = world(seed, 3);
        world.network.recorded_percent = 100;
        let key = key_of(&mut world, FIRST);
        let early = backups(&world);
        begin_move(&mut world, &key, FIRST, LAST);
        world.converge();
        rotate(&mut world, LAST, key);
        world.converge();

        let mut last = backups(&world);
        for replica in [FIRST, THIRD] {
            destroy(&mut world, replica, &key);
        }
        world.converge();
        last[LAST] = world.regions[LAST].state.clone();
        destroy(&mut world, LAST, &key);

        Self {
            world,
            key,
            early,
            last,
        }
    }

    fn recover(&mut self, here: usize) -> Result<(), String> {
        recover(&mut self.world, here, &self.key, &self.last[here])
    }

    fn enable_and_replicate(&mut self, primary: usize, replica: usize) {
        let region = self.world.regions[replica].name.clone();
        for command in [
            Command::EnableKey(self.key),
            self.world.replicate_key(self.key, region),
        ] {
            self.world.propose_now(primary, command).unwrap();
        }
    }
}

#[test]
fn only_the_last_primary_recovers_and_late_notices_erase_nothing() {
    for seed in 0..4 {
        let mut scene = Scene::new(seed);
        let key = scene.key;

        // In half of the runs, the notice is still on its way, and a site is down.
        if seed % 2 == 0 {
            scene.world.converge();
        } else {
            scene.world.deliver_due(LAST, FIRST);
            scene.world.regions[THIRD].cut_off = true;
        }
        for replica in [FIRST, THIRD] {
            assert!(scene.recover(replica).unwrap_err().contains("only a replica"));
        }
        scene.recover(LAST).unwrap();
        scene.enable_and_replicate(LAST, FIRST);

        scene.world.network.quality = NetworkQuality::UNRELIABLE;
        run_rounds(&mut scene.world);
        scene.world.heal(NetworkQuality::RELIABLE);
        repeat_messages(&mut scene.world);
        pass_a_month(&mut scene.world);
        scene.world.converge();
        scene.world.assert_converged();

        let enabled = Some(KeyState::Enabled);
        assert_eq!(key_states(&scene.world, &key), [enabled, enabled, None]);
        assert_eq!(primaries(&scene.world, &key), [LAST]);
        assert_eq!(scene.world.regions[FIRST].state.materials_of(key, 0).count(), 2);
        assert!(scene.recover(THIRD).is_err());
    }
}

#[test]
fn recovered_primary_survives_a_restore_of_any_site_from_any_backup() {
    let mut scene = Scene::new(1);
    scene.world.converge();
    let deleted = backups(&scene.world);
    scene.recover(LAST).unwrap();
    scene.enable_and_replicate(LAST, THIRD);
    scene.world.converge();
    let recovered = backups(&scene.world);

    for (stage, backup) in [&scene.early, &scene.last, &deleted, &recovered]
        .iter()
        .enumerate()
    {
        for here in [FIRST, LAST, THIRD] {
            let mut world = scene.world.fork();
            restore(&mut world, here, &backup[here]);
            world.recover_and_converge(&[here]);

            let [primary] = primaries(&world, &scene.key)[..] else {
                panic!("stage {stage}, site {here}: {:?}", key_states(&world, &scene.key));
            };
            let state = &world.regions[primary].state;
            assert_eq!(state.key(&scene.key).unwrap().state(), KeyState::Enabled);
            assert_eq!(state.materials_of(scene.key, 0).count(), 2);
        }
    }
}

/// The primary's backup has the deletion but not the recovery, and the only other copy comes from a backup too.
#[test]
fn forgotten_recovery_does_not_erase_a_restored_replica() {
    let mut scene = Scene::new(1);
    scene.world.converge();
    let deleted = scene.world.regions[LAST].state.clone();
    scene.recover(LAST).unwrap();
    scene.enable_and_replicate(LAST, THIRD);
    scene.world.converge();
    let replicated = scene.world.regions[THIRD].state.clone();

    let world = &mut scene.world;
    restore(world, LAST, &deleted);
    world.recover_and_converge(&[LAST]);
    restore(world, THIRD, &replicated);
    lift_all_fences(world);
    pass_a_month(world);
    assert_eq!(
        key_states(world, &scene.key),
        [None, None, Some(KeyState::Enabled)]
    );
    assert_eq!(primaries(world, &scene.key), [THIRD]);
}

/// Both sites then have a last state in which they are the primary, and neither has a copy.
#[test]
fn restored_former_primary_leaves_the_recovery_to_the_last_one() {
    let mut scene = Scene::new(1);
    scene.world.converge();
    restore(&mut scene.world, FIRST, &scene.early[FIRST]);
    lift_all_fences(&mut scene.world);
    scene.last[FIRST] = scene.world.regions[FIRST].state.clone();
    pass_a_month(&mut scene.world);
    assert_eq!(key_states(&scene.world, &scene.key), [None; 3]);

    assert!(scene.recover(FIRST).is_err());
    scene.recover(LAST).unwrap();
    scene.enable_and_replicate(LAST, FIRST);
    fail_back(&mut scene.world);
    assert_eq!(primaries(&scene.world, &scene.key), [LAST]);
    assert_eq!(
        key_states(&scene.world, &scene.key)[FIRST],
        Some(KeyState::Enabled)
    );
}

#[test]
fn one_successor_recovers_the_key_of_a_dismissed_primary() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 0);
    let last = backups(&world);
    for here in [1, 2, 0] {
        destroy(&mut world, here, &key);
        world.converge();
    }
    promote(&mut world, 0, [2, 1]);
    assert!(
        recover(&mut world, 2, &key, &last[2]).is_err(),
        "a lost site may return"
    );
    dismiss_owner(&mut world);

    let successor = world.index_of(world.regions[1].state.home_successor().unwrap());
    let other = 3 - successor;
    assert!(
        world.regions[successor]
            .state
            .may_have_missed_changes(last[successor].key(&key).unwrap())
    );
    assert!(recover(&mut world, other, &key, &last[other]).is_err());
    recover(&mut world, successor, &key, &last[successor]).unwrap();
    pass_a_month(&mut world);
    assert_eq!(primaries(&world, &key), [successor]);
}

#[test]
fn successor_recovers_a_protected_key_deleted_before_or_after_the_dismissal() {
    for deleting_site in [0, 1] {
        let mut world = installation(1, 3, None);
        world.network.recorded_percent = 100;
        for here in 0..3 {
            world.protect(here, true).unwrap();
        }
        let key = world.create_ordinary_key(0).unwrap();
        world.converge();

        let leave = |world: &mut World| {
            promote(world, 0, [1, 2]);
            dismiss_owner(world);
        };
        if deleting_site == 1 {
            leave(&mut world);
        }
        delete(&mut world, deleting_site, &key);
        run_rounds(&mut world);
        let last = backups(&world);
        pass_a_month(&mut world);
        if deleting_site == 0 {
            leave(&mut world);
        }
        assert_eq!(key_states(&world, &key)[1..], [None; 2]);

        let refusal = recover(&mut world, 2, &key, &last[2]).unwrap_err();
        assert!(refusal.contains("partner's copy"), "{refusal}");
        assert!(
            !world.regions[1]
                .state
                .may_have_missed_changes(last[1].key(&key).unwrap())
        );
        recover(&mut world, 1, &key, &last[1]).unwrap();
        run_rounds(&mut world);
        assert_eq!(key_states(&world, &key)[1..], [Some(KeyState::Disabled); 2]);

        world.propose_now(1, Command::EnableKey(key)).unwrap();
        for message in world.network.recorded.clone() {
            world.network.send(message);
        }
        pass_a_month(&mut world);
        assert_eq!(key_states(&world, &key)[1..], [Some(KeyState::Enabled); 2]);
        let recovered = world.regions[1].state.key(&key).unwrap();
        assert_eq!(recovered.owner(), Some(&world.regions[0].name));
    }
}

#[test]
fn erased_kmip_object_returns_withheld_in_all_its_regions() {
    let mut world = world(1, 3);
    world.network.recorded_percent = 100;
    let create = creation(&mut world, 0, "orders");
    let key = create.name;
    world
        .propose_now(0, Command::CreateKmipObject(Box::new(create)))
        .unwrap();
    world.converge();
    set_state(&mut world, 0, key, KmipState::Destroyed).unwrap();
    pass_a_month(&mut world);
    let last = world.regions[0].state.clone();
    pass_a_month(&mut world);
    assert_eq!(key_states(&world, &key), [None; 3]);

    recover(&mut world, 0, &key, &last).unwrap();
    assert!(!serves(&world, 0, key), "no other region has it yet");
    repeat_messages(&mut world);
    pass_a_month(&mut world);
    for region in &world.regions[..3] {
        let (_, object) = region.state.kmip_object(&key).unwrap();
        assert!(object.is_disabled && object.state == KmipState::Deactivated);
    }

    world.propose_now(0, Command::RecoverKmipObject(key)).unwrap();
    world.converge();
    world.assert_converged();
    for here in 0..3 {
        let (copy, _) = world.regions[here].state.kmip_object(&key).unwrap();
        assert!(serves(&world, here, key) && !copy.is_disabled_kmip_object());
    }
}
