//! The steps by which the server and its operators restore a region from a backup.

use super::losses::member;
use super::network::{Network, NetworkQuality};
use super::world::{World, hpke_key};
use kms_domain::messages::ship_record;
use kms_domain::model::command::LiftFence;
use kms_domain::multi_region::due;
use kms_domain::recovery::{FenceReason, NewIncarnation};
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{Incarnation, RegionName, Timestamp};
use kms_domain::{Command, State};

/// The number of rounds within which restored regions must lift their fences.
const ROUNDS_MAX: usize = 100;

impl World {
    /// Replaces the region's state with the backup, as a new, fenced incarnation.
    pub(crate) fn restore(&mut self, here: usize, backup: &State) {
        let name = &self.regions[here].name;
        let incarnation = NewIncarnation {
            incarnation: Incarnation(self.prng.bytes()),
            signing_public: self.prng.bytes(),
            signing_private_wrapped: [0; 40].into(),
            hpke_key: hpke_key(name, backup.region().unwrap().hpke_key + 1),
            feature_level: self.levels.last,
            time: Timestamp(self.now_ms),
        };
        let region = &mut self.regions[here];
        region.state = backup.clone().restored_as(&incarnation).unwrap();
        region.restores.insert(region.log.len(), region.state.clone());
        region.signing_public = incarnation.signing_public;
        region.queue.clear();
        region.old_leader = None;
        region.restored = true;
        self.end_calls_to_former_incarnation();
        self.assert_silent(here);
    }

    /// Operators no longer pair a former incarnation, and pending calls to it end without a response.
    pub(super) fn end_calls_to_former_incarnation(&mut self) {
        for region in &mut self.regions {
            let is_late =
                |command: &Command| matches!(command, Command::PairRegion(_) | Command::NoteReceipt(_));
            region.queue.retain(|queued| !is_late(&queued.proposal.command));
        }
        self.network = Network::new(NetworkQuality::UNRELIABLE);
    }

    /// Runs random steps, and asserts after each that the restored regions ship nothing.
    pub(crate) fn step_silently(&mut self, steps: usize, restored: &[usize]) {
        for _ in 0..steps {
            self.step(5);
            restored.iter().for_each(|here| self.assert_silent(*here));
        }
    }

    fn assert_silent(&self, here: usize) {
        let state = &self.regions[here].state;
        assert_eq!(state.fence_reason(), Some(FenceReason::Readmission));
        for peer in state.peers() {
            for record in due(state, &peer.name, state.log_time()) {
                let shipment = ship_record(state, peer, &record, &super::model_crypto::ModelCrypto).unwrap();
                assert!(
                    shipment.is_none(),
                    "seed {}: a fenced region sent a shipment",
                    self.seed
                );
            }
        }
    }

    /// Pairs the restored incarnation with each of these regions, in both directions.
    pub(crate) fn pair_again(&mut self, restored: usize, with: &[usize]) {
        for there in with.iter().copied().filter(|there| *there != restored) {
            let restored_peer = self.regions[restored].pinned_form();
            let other = self.regions[there].pinned_form();
            for (here, peer) in [(there, restored_peer), (restored, other)] {
                self.propose_now(here, Command::PairRegion(Box::new(peer)))
                    .unwrap();
            }
        }
    }

    /// Has the regions in `left` pass a resolution that admits the restored incarnation to the council. It
    /// also declares the restored region lost, together with those in `lost`.
    pub(crate) fn readmit(&mut self, restored: usize, left: &[usize], mut lost: Vec<RegionName>) {
        for here in left {
            (0..self.resolutions.len()).for_each(|_| self.learn_resolution(*here));
        }
        lost.push(self.regions[restored].name.clone());
        lost.sort();
        self.resolve(left, lost);
        let present = member(self.regions[restored].region());
        let members = &mut self.resolutions.last_mut().unwrap().motion.members;
        let place = members.iter_mut().find(|before| before.region == present.region);
        *place.unwrap() = present;
        self.learn_resolution(left[0]);
    }

    /// Lifts a restored region's fence if no reachable peer has records left to send to it.
    pub(crate) fn lift_fence(&mut self, here: usize) {
        let restored = &self.regions[here];
        let counts = |name: &RegionName| *name != restored.name && !restored.state.is_lost(name);
        let mut others = self.regions.iter().filter(|region| counts(&region.name));
        let has_sent_all = |region: &super::region::SimRegion| {
            let knows = region.state.generation() == restored.state.generation();
            knows && region.state.pending_record_count(&restored.name) == 0
        };
        let waits = restored.state.fence_reason().is_some();
        if restored.region().fenced && !waits && others.all(has_sent_all) {
            self.event_counts.count("a fence was lifted");
            self.propose_now(here, Command::LiftFence(LiftFence { alone: false }))
                .unwrap();
        }
    }

    /// Heals all faults, and runs until the restored regions lift their fences and unwanted copies are
    /// deleted. Panics unless the regions converge.
    pub(crate) fn recover_and_converge(&mut self, restored: &[usize]) {
        self.heal(NetworkQuality::RELIABLE);
        let is_fenced = |world: &Self, here: &usize| world.regions[*here].region().fenced;
        for _ in 0..ROUNDS_MAX {
            self.round();
            restored.iter().for_each(|here| self.lift_fence(*here));
            if !restored.iter().any(|here| is_fenced(self, here)) {
                break;
            }
        }
        if let Some(waiting) = restored.iter().find(|here| is_fenced(self, here)) {
            let waits_for = self.regions[*waiting].state.fence_reason();
            let name = &self.regions[*waiting].name;
            let pending_records = self
                .regions
                .iter()
                .map(|other| other.state.pending_record_count(name));
            panic!(
                "seed {}: region {waiting} awaits {waits_for:?}; pending records by peer: {:?}\n{}",
                self.seed,
                pending_records.collect::<Vec<_>>(),
                self.describe_pending_work()
            );
        }
        // Unwanted copies are deleted after their waiting period.
        self.now_ms += 31 * DAY_MS;
        self.converge();
        self.now_ms += 31 * DAY_MS;
        self.converge();
        self.assert_converged();
    }
}
