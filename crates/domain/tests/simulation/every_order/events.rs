//! The events whose orders are explored, and their effect on the regions.

use super::node::{Node, REGIONS};
use crate::simulation::harness::prng::Prng;
use kms_domain::Command;
use kms_domain::model::command::{AbandonReplicas, ExcludeReplicas, RotateKey, ScheduleKeyDeletion};
use kms_domain::vocabulary::Incarnation;

/// Something that happens once to the key or to its regions. Region 0 starts as the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Event {
    /// The other two regions declare region 0 lost. It keeps running and does not know that.
    Promotion,
    /// A majority declares a region lost again: region 1 if region 0 has returned, else region 0.
    SecondPromotion,
    /// The primary moves its role to the next region.
    Move,
    /// The primary rotates the key.
    Rotation,
    /// The primary excludes the replica two regions after its own from rotations.
    Exclusion,
    /// The lost region starts to learn resolutions again.
    Return,
    /// This region is restored from a backup and paired again. Its readmission is a later step.
    Restore(usize, Backup),
    /// The primary abandons the replica that is this many regions after its own.
    Abandon(usize),
    /// This region schedules the deletion of its copy. The end of the waiting period is a later step.
    Delete(usize),
    /// Every region schedules the deletion of its copy.
    DeleteEverywhere,
}

/// The state from which a region is restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Backup {
    /// Its state before the first event.
    Initial,
    /// Its state at the moment of the restore.
    Latest,
}

use Backup::{Initial, Latest};
use Event::{
    Abandon, Delete, DeleteEverywhere, Exclusion, Move, Promotion, Restore, Return, Rotation, SecondPromotion,
};

/// The events of the default form.
pub(super) const ROLE_EVENTS: [Event; 6] = [Promotion, SecondPromotion, Move, Rotation, Exclusion, Return];

/// The events that the long form adds.
pub(super) const DESTRUCTIVE_EVENTS: [Event; 12] = [
    Abandon(1),
    Abandon(2),
    Delete(0),
    Delete(1),
    Delete(2),
    DeleteEverywhere,
    Restore(0, Initial),
    Restore(1, Initial),
    Restore(2, Initial),
    Restore(0, Latest),
    Restore(1, Latest),
    Restore(2, Latest),
];

impl Node {
    /// Whether the event can happen now. A second restore waits for the first, which needs a majority to
    /// finish.
    pub(super) fn allows(&self, event: Event) -> bool {
        !matches!(event, Restore(..)) || !(0..REGIONS).any(|here| self.is_fenced(here))
    }

    /// Applies an event. An event that the regions refuse has no effect.
    pub(super) fn apply(&mut self, event: Event) {
        match event {
            Return => self.returned = true,
            Promotion => self.declare_lost(0),
            SecondPromotion => self.declare_lost(usize::from(self.knows_all_resolutions(0))),
            Restore(here, backup) => self.restore(here, backup),
            Delete(here) => self.schedule_deletion(here),
            DeleteEverywhere => (0..REGIONS).for_each(|here| self.schedule_deletion(here)),
            Move | Rotation | Exclusion | Abandon(_) => self.send_to_primary(event),
        }
    }

    fn declare_lost(&mut self, lost: usize) {
        if let Some(voters) = self.voters_without(lost) {
            let lost = vec![self.world.regions[lost].name.clone()];
            self.world.resolve(&voters, lost);
        }
    }

    fn restore(&mut self, here: usize, backup: Backup) {
        // Each restore needs an incarnation and a signing key of its own.
        self.world.prng = Prng::new(100 + 2 * here as u64 + backup as u64);
        let backup = match backup {
            Initial => self.initial_states[here].clone(),
            Latest => self.world.regions[here].state.clone(),
        };
        // Messages between the other regions stay in flight.
        let mut network = self.world.network.clone();
        for at in (0..network.in_flight().len()).rev() {
            let (from, to) = network.in_flight()[at].ends();
            if from == here || to == here {
                network.take(at);
                self.fingerprints.forget_message(at);
            }
        }
        self.world.restore(here, &backup);
        self.world.network = network;
        self.world.pair_again(here, &[0, 1, 2]);
        self.returned |= here == 0;
        self.awaits_readmission = Some(here);
    }

    fn schedule_deletion(&mut self, here: usize) {
        let command = Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
            key: self.key,
            pending_window_days: 30,
        });
        // A fenced region refuses every caller.
        if !self.is_fenced(here) && self.world.propose_now(here, command).is_ok() {
            self.may_end[here] = true;
        }
    }

    fn send_to_primary(&mut self, event: Event) {
        let world = &mut self.world;
        let primary = (0..REGIONS).rev().find_map(|here| {
            let state = &world.regions[here].state;
            let key = state.key(&self.key).filter(|key| state.is_active_primary(key))?;
            Some((here, key.clone()))
        });
        let Some((here, key)) = primary else { return };
        let name_after = |steps: usize| world.regions[(here + steps) % REGIONS].name.clone();
        let keys = vec![self.key];
        let command = match event {
            Move => world.update_primary(here, &key, &name_after(1)),
            Exclusion => Some(Command::ExcludeReplicas(ExcludeReplicas {
                region: name_after(2),
                keys,
            })),
            Abandon(steps) => {
                let (there, region) = ((here + steps) % REGIONS, name_after(steps));
                if world.regions[here]
                    .state
                    .check_abandonment(&key, &region)
                    .is_err()
                {
                    return;
                }
                let replica = key
                    .multi_region
                    .as_deref()
                    .unwrap()
                    .replicas
                    .get(&region)
                    .unwrap();
                // A successor does not know the incarnation of the lost primary's copy, and abandons any.
                let held = world.regions[there].state.key(&self.key);
                let incarnation = match held.and_then(|held| held.multi_region.as_deref()) {
                    Some(copy) if replica.incarnation == Incarnation::UNKNOWN => copy.incarnation,
                    _ => replica.incarnation,
                };
                world.regions[there]
                    .abandoned_copies
                    .insert((self.key, incarnation));
                self.may_end[there] = true;
                Some(Command::AbandonReplicas(AbandonReplicas { region, keys }))
            }
            _ => Some(Command::RotateKeyOnDemand(RotateKey {
                key: self.key,
                material: world.material(here),
            })),
        };
        if let Some(command) = command {
            drop(world.propose_now(here, command));
        }
    }
}
