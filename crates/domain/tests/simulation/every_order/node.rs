//! One state of the search, and the steps that lead from it to the next states.

use super::events::Event;
use super::fingerprint::Fingerprints;
use crate::simulation::harness::network::{Message, NetworkQuality};
use crate::simulation::harness::prng::Prng;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::key_of;
use kms_domain::State;
use kms_domain::model::key::{DeletionDeadline, KeyName};
use kms_domain::multi_region::due;
use kms_domain::vocabulary::Timestamp;
use kms_domain::vocabulary::time::DAY_MS;
use std::collections::BTreeSet;
use std::rc::Rc;

pub(super) const REGIONS: usize = 3;

/// How a message and its response travel. A delayed message may never arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Delivery {
    InTime,
    Delayed,
    ResponseDelayed,
    Twice,
}

use Delivery::{Delayed, InTime, ResponseDelayed, Twice};

/// One transition. Regions are given by their index.
#[derive(Debug, Clone, Copy)]
enum Step {
    Happen(Event),
    /// The message at this position in the network arrives late.
    Arrive(usize),
    LearnResolution(usize),
    SettleLosses(usize),
    Ship {
        from: usize,
        to: usize,
        delivery: Delivery,
    },
    Readmit(usize),
    LiftFence(usize),
    EndWaitingPeriod(usize),
    /// All faults end, a restored region is readmitted, and every region sends what is due once.
    Heal,
    /// The regions run until nothing is due, and must then agree.
    Converge,
}

/// The steps that led to a state, newest first.
struct Path {
    step: Step,
    before: Option<Rc<Self>>,
}

/// Prints the path if its last step fails.
struct PathOnPanic(Rc<Path>);

impl Drop for PathOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let newest_first = std::iter::successors(Some(&self.0), |path| path.before.as_ref());
            let steps: Vec<Step> = newest_first.map(|path| path.step).collect();
            steps.iter().rev().for_each(|step| eprintln!("  {step:?}"));
        }
    }
}

/// A state of all regions and of the network.
pub(super) struct Node {
    pub(super) world: World,
    pub(super) key: KeyName,
    pub(super) initial_states: Rc<[State]>,
    /// Whether region 0 learns resolutions. Until then it does not know that it was declared lost.
    pub(super) returned: bool,
    pub(super) awaits_readmission: Option<usize>,
    /// For each region, whether its copy was deleted or abandoned on purpose.
    pub(super) may_end: [bool; REGIONS],
    pub(super) fingerprints: Fingerprints,
    /// The events that are still to happen.
    events: Vec<Event>,
    /// How many messages may still be delayed, lost or repeated.
    late_messages: usize,
    path: Option<Rc<Path>>,
}

impl Node {
    /// A council at the newest feature level, and a key of region 0 with a replica in both other regions.
    pub(super) fn first(events: &[Event], late_messages: usize) -> Self {
        let mut world = World::new(1, REGIONS, NetworkQuality::RELIABLE);
        world.form_council();
        let key = key_of(&mut world, 0);
        let mut fingerprints = Fingerprints::default();
        fingerprints.update(&mut world, key);
        Self {
            initial_states: world.regions.iter().map(|region| region.state.clone()).collect(),
            world,
            key,
            returned: false,
            awaits_readmission: None,
            may_end: [false; REGIONS],
            fingerprints,
            events: events.to_vec(),
            late_messages,
            path: None,
        }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let council = (
            self.returned,
            self.awaits_readmission,
            self.world.resolutions.len(),
        );
        let rest = (&self.events, self.late_messages, self.may_end, council);
        self.fingerprints.combined_with(rest)
    }

    /// The state after each step that is possible now.
    pub(super) fn successors(&self) -> impl Iterator<Item = Self> {
        self.steps().into_iter().map(|step| self.after(step))
    }

    /// Once all events have happened and no message is in flight, panics unless the regions converge from
    /// here. Most states are the same after one round, so `converged` keeps the fingerprints of those that
    /// were checked.
    pub(super) fn assert_converges(&self, converged: &mut BTreeSet<u64>) {
        if self.events.is_empty() && self.world.network.is_empty() {
            let healed = self.after(Step::Heal);
            if converged.insert(healed.fingerprint()) {
                healed.after(Step::Converge);
            }
        }
    }

    /// The highest shared revision of any copy.
    pub(super) fn revision(&self) -> u64 {
        let keys = self
            .world
            .regions
            .iter()
            .filter_map(|region| region.state.key(&self.key));
        let copies = keys.flat_map(|key| &key.multi_region);
        copies.map(|copy| copy.shared_revision).max().unwrap_or(0)
    }

    pub(super) fn is_fenced(&self, here: usize) -> bool {
        self.world.regions[here].region().fenced
    }

    pub(super) fn knows_all_resolutions(&self, here: usize) -> bool {
        let newest = self.world.regions[here].state.newest_resolution();
        newest.is_some_and(|newest| newest.number == self.world.resolutions.len() as u64)
    }

    /// The two other regions, if both can vote on the next resolution.
    pub(super) fn voters_without(&self, absent: usize) -> Option<Vec<usize>> {
        let may_vote =
            |here: &usize| *here != absent && self.knows_all_resolutions(*here) && !self.is_fenced(*here);
        let voters: Vec<usize> = (0..REGIONS).filter(may_vote).collect();
        (voters.len() == REGIONS - 1).then_some(voters)
    }

    fn steps(&self) -> Vec<Step> {
        let events = self.events.iter().copied().filter(|event| self.allows(*event));
        let mut steps: Vec<Step> = events.map(Step::Happen).collect();
        steps.extend((0..self.world.network.in_flight().len()).map(Step::Arrive));
        let restored = self.awaits_readmission;
        steps.extend(
            restored
                .filter(|here| self.voters_without(*here).is_some())
                .map(Step::Readmit),
        );
        let deliveries: &[Delivery] = match self.late_messages {
            0 => &[InTime],
            _ => &[InTime, Delayed, ResponseDelayed, Twice],
        };
        for (here, region) in self.world.regions.iter().enumerate() {
            let state = &region.state;
            if (here != 0 || self.returned) && !self.knows_all_resolutions(here) {
                steps.push(Step::LearnResolution(here));
            }
            if state.orphans_to_claim().next().is_some()
                || state.keys_blocked_by_loss().next().is_some()
                || state.losses().any(|loss| loss.is_lost)
            {
                steps.push(Step::SettleLosses(here));
            }
            let deletion = state.key(&self.key).and_then(|key| key.deletion);
            if self.is_fenced(here) {
                steps.extend(state.fence_reason().is_none().then_some(Step::LiftFence(here)));
            } else if deletion.is_some_and(|deletion| deletion.deadline != DeletionDeadline::AwaitingReplicas)
            {
                steps.push(Step::EndWaitingPeriod(here));
            }
            for (to, peer) in self.world.regions.iter().enumerate() {
                // The back-off is ignored: a driver may always try again.
                if to != here && due(state, &peer.name, Timestamp(u64::MAX)).next().is_some() {
                    steps.extend(deliveries.iter().map(|delivery| Step::Ship {
                        from: here,
                        to,
                        delivery: *delivery,
                    }));
                }
            }
        }
        steps
    }

    fn after(&self, step: Step) -> Self {
        let path = PathOnPanic(Rc::new(Path {
            step,
            before: self.path.clone(),
        }));
        let mut next = Self {
            world: self.world.fork(),
            initial_states: Rc::clone(&self.initial_states),
            fingerprints: self.fingerprints.clone(),
            events: self.events.clone(),
            path: Some(Rc::clone(&path.0)),
            ..*self
        };
        // A step draws the same random numbers wherever it occurs, so that different orders can reach the
        // same state.
        next.world.prng = Prng::new(7);
        next.take_step(step);
        if !matches!(step, Step::Converge) {
            next.fingerprints.update(&mut next.world, self.key);
        }
        next
    }

    fn take_step(&mut self, step: Step) {
        match step {
            Step::Happen(event) => {
                self.events.retain(|other| *other != event);
                self.apply(event);
            }
            Step::Arrive(at) => {
                self.fingerprints.forget_message(at);
                let message = self.world.network.take(at);
                self.deliver(message);
                self.deliver_all_after(self.fingerprints.message_count());
            }
            Step::LearnResolution(here) => self.world.learn_resolution(here),
            Step::SettleLosses(here) => self.world.settle_losses(here),
            Step::Ship { from, to, delivery } => self.ship(from, to, delivery),
            Step::Readmit(here) => self.readmit(here),
            Step::LiftFence(here) => self.world.lift_fence(here),
            Step::EndWaitingPeriod(here) => {
                self.world.pulse(here);
                self.world.now_ms += 31 * DAY_MS;
                self.world.pulse(here);
                // More than the clock skew, so that a later resolution also has a later time than the
                // tombstone.
                self.world.now_ms += DAY_MS;
            }
            Step::Heal => self.heal(),
            Step::Converge => self.converge(),
        }
    }

    fn readmit(&mut self, here: usize) {
        let others: Vec<usize> = (0..REGIONS).filter(|other| *other != here).collect();
        self.world.readmit(here, &others, Vec::new());
        self.awaits_readmission = None;
        // Region 0 has voted or was readmitted, so it takes part in the council.
        self.returned = true;
    }

    fn ship(&mut self, from: usize, to: usize, delivery: Delivery) {
        self.late_messages -= usize::from(delivery != InTime);
        let state = self.world.regions[from].state.clone();
        let record = due(&state, &self.world.regions[to].name, Timestamp(u64::MAX)).next();
        let at = self.fingerprints.message_count();
        self.world.ship_one(&state, from, to, record.unwrap());
        if self.world.network.in_flight().len() == at || delivery == Delayed {
            return;
        }
        if delivery == Twice {
            let again = self.world.network.in_flight()[at].clone();
            self.world.network.send(again);
        }
        let shipment = self.world.network.take(at);
        self.deliver(shipment);
        if delivery != ResponseDelayed {
            self.deliver_all_after(at + usize::from(delivery == Twice));
        }
    }

    /// Delivers a message, and commits what the receiver proposes because of it.
    fn deliver(&mut self, message: Message) {
        self.world.arrive(message);
        (0..REGIONS).for_each(|here| self.world.commit_all(here));
    }

    /// Delivers every message but the first `kept`.
    fn deliver_all_after(&mut self, kept: usize) {
        while self.world.network.in_flight().len() > kept {
            let message = self.world.network.take(kept);
            self.deliver(message);
        }
    }

    fn heal(&mut self) {
        if let Some(here) = self.awaits_readmission {
            // The voters may have yet to learn a resolution from each other.
            for _ in 0..=self.world.resolutions.len() {
                (0..REGIONS).for_each(|region| self.world.learn_resolution(region));
            }
            self.readmit(here);
        }
        (self.returned, self.late_messages) = (true, 0);
        self.world.round();
    }

    fn converge(&mut self) {
        if self.may_end.contains(&true) || self.world.regions.iter().any(|region| region.restored) {
            self.world.recover_and_converge(&[0, 1, 2]);
        } else {
            self.world.converge();
            self.world.assert_converged();
        }
        for (region, may_end) in self.world.regions.iter().zip(self.may_end) {
            let is_kept = region
                .state
                .key(&self.key)
                .is_some_and(|key| key.deletion.is_none());
            assert!(
                is_kept || may_end,
                "{} lost its copy, which was neither deleted nor abandoned",
                region.name
            );
        }
    }
}
