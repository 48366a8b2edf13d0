//! Protected keys that are recovered after their deletion, under late messages, failovers and restores.

use super::failover::{promote, rotate, run_rounds};
use super::protected_keys::{assert_protected, fail_back, installation, pass_a_month, restore, states};
use super::restored_together::{delete, destroy};
use crate::simulation::harness::network::{Message, NetworkQuality};
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::command::{PutKeyPolicy, SetAlias};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::Incarnation;
use kms_domain::{Command, KeyState, State};

const OWNER: usize = 0;
const PARTNER: usize = 1;
const WITNESS: usize = 2;

const POLICY: &str = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"kms:Sign","Resource":"*"}}"#;

/// Two sites and a witness, with one protected key that has been rotated once.
struct Scene {
    world: World,
    key: KeyName,
    /// The states of both sites at each stage of the key's life.
    backups: Vec<[State; 2]>,
}

impl Scene {
    fn new(seed: u64) -> Self {
        let mut world = installation(seed, 3, Some(WITNESS));
        world.network.recorded_percent = 100;
        let empty = [OWNER, PARTNER].map(|here| world.regions[here].state.clone());
        let key = world.create_ordinary_key(OWNER).unwrap();
        let mut scene = Self {
            world,
            key,
            backups: vec![empty],
        };
        scene.settle();

        scene.world.protect(OWNER, true).unwrap();
        scene.settle();

        let alias = "alias/app".parse().unwrap();
        let policy = POLICY.into();
        scene.run(Command::CreateAlias(SetAlias { alias, key }));
        scene.run(Command::PutKeyPolicy(PutKeyPolicy { key, policy }));
        rotate(&mut scene.world, OWNER, key);
        scene.settle();
        scene
    }

    fn run(&mut self, command: Command) {
        self.world.propose_now(OWNER, command).unwrap();
    }

    /// Takes backups before and after the regions have exchanged their changes.
    fn settle(&mut self) {
        self.back_up();
        self.world.converge();
        self.back_up();
    }

    fn back_up(&mut self) {
        let both = [OWNER, PARTNER].map(|here| self.world.regions[here].state.clone());
        self.backups.push(both);
    }

    /// Deletes the key at both sites, and returns the owner's last state with it.
    fn delete_for_good(&mut self) -> State {
        delete(&mut self.world, OWNER, &self.key);
        self.settle();
        let last = self.world.regions[OWNER].state.clone();

        self.world.regions[PARTNER].cut_off = true;
        pass_a_month(&mut self.world);
        self.assert_refused(&last, "has not acknowledged");

        self.world.regions[PARTNER].cut_off = false;
        self.settle();
        assert_eq!(states(&self.world, &self.key), [None; 2]);
        last
    }

    fn recover(&mut self, last: &State) {
        recover(&mut self.world, OWNER, &self.key, last).unwrap();
    }

    fn assert_refused(&mut self, last: &State, reason: &str) {
        let refusal = recover(&mut self.world, OWNER, &self.key, last).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }

    /// Sends every message so far again, including the notices of deletions and their receipts.
    fn repeat_messages(&mut self) {
        for message in self.world.network.recorded.clone() {
            self.world.network.send(message);
        }
    }
}

/// Does what the node does for an operator, once it has found the key in the state `stored`.
pub(super) fn recover(world: &mut World, here: usize, key: &KeyName, stored: &State) -> Result<(), String> {
    let command = stored.recovery_of(key, Incarnation(world.prng.bytes())).unwrap();
    let state = &world.regions[here].state;
    state
        .check_recovery(&command)
        .map_err(|error| error.to_string())?;

    let last_epoch = state
        .last_epoch_of(&command.key)
        .filter(|_| command.key.owner() != Some(&world.regions[here].name));
    for name in state.possible_holders_of(&command.key) {
        let holder = &world.regions[world.index_of(&name)];
        let has_newer_state = last_epoch
            .as_ref()
            .is_some_and(|epoch| holder.state.was_last_primary_after(key, epoch.counter));
        if holder.cut_off || holder.state.key(key).is_some() || has_newer_state {
            return Err(format!("{name} has not acknowledged the deletion"));
        }
    }

    // A retiring site refuses every new key, although the recovery has passed its own checks.
    match world.propose_now(here, Command::RecoverKey(Box::new(command))) {
        Err(kms_domain::KmsError::DependencyTimeout(reason)) if reason.contains("is being retired") => {
            Err(reason)
        }
        result => {
            result.unwrap();
            Ok(())
        }
    }
}

/// Restores a site, and waits for longer than any waiting period.
fn restore_and_fail_back(world: &mut World, here: usize, backup: &State) {
    restore(world, here, backup);
    world.recover_and_converge(&[here]);
    world.protect(OWNER, true).unwrap();
    pass_a_month(world);
    fail_back(world);
    pass_a_month(world);
}

fn assert_recovered(world: &World, key: &KeyName, expected: KeyState) {
    assert_eq!(states(world, key), [Some(expected); 2]);
    assert_protected(world);

    for here in [OWNER, PARTNER] {
        let state = &world.regions[here].state;
        let copy = state.key(key).unwrap();
        assert_eq!(state.materials_of(*key, 0).count(), 2);
        assert_eq!(copy.policy.to_string(), POLICY);
        assert_eq!(state.visible_aliases(copy).count(), 0);
        assert!(copy.disputes().is_empty());
    }
}

#[test]
fn recovered_key_survives_late_messages_and_a_restore() {
    for seed in seeds() {
        let mut scene = Scene::new(seed);
        let key = scene.key;
        for _ in 0..=seed % 2 {
            let last = scene.delete_for_good();
            scene.repeat_messages();
            scene.recover(&last);
            scene.world.network.quality = NetworkQuality::UNRELIABLE;
            run_rounds(&mut scene.world);

            scene.world.heal(NetworkQuality::RELIABLE);
            scene.settle();
            scene.repeat_messages();
            scene.settle();
            scene.assert_refused(&last, "in use");
            assert_recovered(&scene.world, &key, KeyState::Disabled);
        }

        for here in [OWNER, PARTNER] {
            let state = &scene.world.regions[here].state;
            let copy = state.key(&key).unwrap().multi_region.as_deref().unwrap();
            let tombstone = state.tombstone(&key).unwrap();
            assert!(copy.stamp() > tombstone.stamp && !tombstone.covers(copy.incarnation));
        }

        let here = scene.world.prng.below(2);
        let backup = scene.world.prng.pick(&scene.backups).unwrap();
        restore_and_fail_back(&mut scene.world, here, &backup[here]);
        assert_recovered(&scene.world, &key, KeyState::Disabled);
    }
}

#[test]
fn enabled_key_survives_a_restore_of_either_site_from_any_backup() {
    let mut scene = Scene::new(1);
    let last = scene.delete_for_good();
    scene.recover(&last);
    scene.settle();
    scene.run(Command::EnableKey(scene.key));
    scene.settle();

    for backup in &scene.backups {
        for here in [OWNER, PARTNER] {
            let mut world = scene.world.fork();
            restore_and_fail_back(&mut world, here, &backup[here]);
            assert_recovered(&world, &scene.key, KeyState::Enabled);
        }
    }
}

/// The restored site has forgotten its tombstone, or has an older one than the other site.
#[test]
fn key_can_be_recovered_after_a_restore_of_either_site() {
    let mut scene = Scene::new(1);
    let last = scene.delete_for_good();

    for backup in &scene.backups {
        for here in [OWNER, PARTNER] {
            let mut world = scene.world.fork();
            restore_and_fail_back(&mut world, here, &backup[here]);
            recover(&mut world, OWNER, &scene.key, &last).unwrap();
            fail_back(&mut world);
            pass_a_month(&mut world);
            assert_recovered(&world, &scene.key, KeyState::Disabled);
        }
    }
}

#[test]
fn recovery_that_the_partner_missed_survives_a_failover() {
    let mut scene = Scene::new(1);
    let last = scene.delete_for_good();
    scene.recover(&last);

    promote(&mut scene.world, OWNER, [PARTNER, WITNESS]);
    fail_back(&mut scene.world);
    pass_a_month(&mut scene.world);
    assert_recovered(&scene.world, &scene.key, KeyState::Disabled);
}

#[test]
fn late_receipt_does_not_acknowledge_a_second_deletion() {
    let mut scene = Scene::new(1);
    let last = scene.delete_for_good();
    scene.recover(&last);
    scene.settle();

    destroy(&mut scene.world, OWNER, &scene.key);
    let recorded = &mut scene.world.network.recorded;
    recorded.retain(|message| matches!(message, Message::Response { .. }));
    scene.repeat_messages();
    scene.world.settle_network();
    scene.assert_refused(&last, "has not acknowledged");

    scene.settle();
    assert_eq!(states(&scene.world, &scene.key), [None; 2]);
}

#[test]
fn neither_a_partner_nor_a_fenced_owner_recovers_a_key() {
    let mut scene = Scene::new(1);
    let copy = scene.world.regions[PARTNER].state.clone();
    let last = scene.delete_for_good();

    let refusal = recover(&mut scene.world, PARTNER, &scene.key, &copy).unwrap_err();
    assert!(refusal.contains("partner's copy"), "{refusal}");

    let backup = scene.world.regions[OWNER].state.clone();
    scene.world.restore(OWNER, &backup);
    scene.assert_refused(&last, "fenced");
}
