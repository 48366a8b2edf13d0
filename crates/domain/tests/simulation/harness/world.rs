//! Regions joined by a network, driven by one thread and one seed. Each step is small, so that a crash can
//! fall between any two.

use super::event_counts::EventCounts;
use super::invariants::Invariants;
use super::levels::Levels;
use super::model_crypto::{Ciphertext, ModelCrypto, sign};
use super::network::{Message, Network, NetworkQuality};
use super::parcels::Content;
use super::prng::Prng;
use super::region::{Queued, SimRegion};
use crate::replay::save_candidate;
use crate::settings::{log_directory, trace_lines_max};
use kms_domain::messages::{AnyOutcome, AnyShipment, any_outcome, any_receipt, receive_record, ship_record};
use kms_domain::model::command::{Bootstrap, Pulse};
use kms_domain::model::council::Resolution;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::rows::{HpkeKeyRow, Row, RowChange, WrappingKeyRow};
use kms_domain::multi_region::due;
use kms_domain::vocabulary::{Incarnation, Principal, RegionName, Timestamp};
use kms_domain::{Applied, Command, Guard, KmsError, Proposal, Reply, State};
use kms_encoding::feature_level_of;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// The true time at which a simulation starts, in milliseconds.
const START_MS: u64 = 1_700_000_000_000;
/// The region names. A simulation of `n` regions uses the first `n`.
pub(crate) const NAMES: [&str; 5] = [
    "us-east-1",
    "eu-west-1",
    "ap-southeast-1",
    "sa-east-1",
    "af-south-1",
];

/// The state of a simulation run.
pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) prng: Prng,
    pub(crate) regions: Vec<SimRegion>,
    pub(crate) network: Network,
    pub(crate) invariants: Invariants,
    pub(crate) now_ms: u64,
    pub(crate) principal: Principal,
    pub(crate) event_counts: EventCounts,
    /// All resolutions that the council has passed. A region may not have adopted all of them yet.
    pub(crate) resolutions: Vec<Resolution>,
    /// Whether regions declare each other lost without a majority (break-glass), instead of by a vote.
    pub(crate) allows_split_brain: bool,
    pub(crate) levels: Levels,
    /// The content of every parcel so far. `None` unless the sites are stand-in partners.
    pub(super) parcels: Option<Vec<Rc<Content>>>,
    /// Whether sites that are not partners record each other's feature level, as real ones do.
    pub(crate) records_levels: bool,
    /// The number of log entries that have done more than advance a clock or postpone a shipment.
    pub(crate) changes: u64,
    /// A fork reports nothing when it fails: a search holds thousands of them, and reports the path itself.
    is_fork: bool,
    /// The last steps, printed when the run fails.
    trace: VecDeque<String>,
    trace_lines_max: usize,
}

impl Drop for World {
    fn drop(&mut self) {
        self.save_logs();
        if self.is_fork {
            return;
        }
        if std::thread::panicking() && self.trace_lines_max == 0 {
            eprintln!(
                "--- seed {0} failed; CONCORD_SIM_SEED={0} shows its last steps",
                self.seed
            );
        } else if std::thread::panicking() {
            eprintln!("--- seed {} failed; the last steps were:", self.seed);
            for line in &self.trace {
                eprintln!("{line}");
            }
            eprintln!("--- seed {}", self.seed);
        }
    }
}

impl World {
    /// Bootstrapped regions, each pinned in all others, at the newest feature level.
    pub(crate) fn new(seed: u64, regions: usize, quality: NetworkQuality) -> Self {
        Self::with_levels(seed, regions, quality, Levels::newest())
    }

    /// Like [`Self::new`], at other feature levels.
    pub(crate) fn with_levels(seed: u64, regions: usize, quality: NetworkQuality, levels: Levels) -> Self {
        Self::with_witness(seed, regions, quality, levels, None)
    }

    /// Like [`Self::with_levels`], where one region may be a witness.
    pub(crate) fn with_witness(
        seed: u64,
        regions: usize,
        quality: NetworkQuality,
        levels: Levels,
        witness: Option<usize>,
    ) -> Self {
        let mut world = Self::resume(seed, Vec::new(), quality);
        world.levels = levels;
        for (here, name) in NAMES.iter().take(regions).enumerate() {
            world.bootstrap(name.parse().unwrap(), witness == Some(here));
        }
        for here in 0..regions {
            for there in (0..regions).filter(|there| *there != here) {
                let peer = world.regions[there].pinned_form();
                world
                    .propose_now(here, Command::PairRegion(Box::new(peer)))
                    .unwrap();
            }
            world.pulse(here);
        }
        world
    }

    /// Starts a new simulation from existing regions.
    pub(crate) fn resume(seed: u64, regions: Vec<SimRegion>, quality: NetworkQuality) -> Self {
        let latest = regions.iter().map(|region| region.state.log_time().0).max();
        Self {
            seed,
            prng: Prng::new(seed),
            now_ms: latest.unwrap_or(START_MS),
            regions,
            network: Network::new(quality),
            invariants: Invariants::all(),
            principal: "arn:aws:iam::111122223333:user/sim".parse().unwrap(),
            event_counts: EventCounts::default(),
            resolutions: Vec::new(),
            allows_split_brain: false,
            levels: Levels::newest(),
            parcels: None,
            records_levels: false,
            changes: 0,
            is_fork: false,
            trace: VecDeque::new(),
            trace_lines_max: trace_lines_max(),
        }
    }

    /// Replaces a region with an empty one of the same name, which is paired with no other.
    pub(crate) fn recreate(&mut self, here: usize) {
        let old = &self.regions[here];
        self.bootstrap(old.name.clone(), old.region().is_witness);
        self.regions.swap_remove(here);
        self.regions[here].restored = true;
        self.pulse(here);
        self.end_calls_to_former_incarnation();
    }

    fn bootstrap(&mut self, name: RegionName, is_witness: bool) {
        let signing_public = self.prng.bytes();
        let bootstrap = Bootstrap {
            cluster: "simulation".into(),
            region: name.clone(),
            incarnation: Incarnation(self.prng.bytes()),
            wrapping_key: WrappingKeyRow {
                id: 1,
                root_key_id: [7; 16],
                wrapped: Rc::<[u8]>::from([0; 40]).to_vec().into(),
                retired: false,
            },
            hpke_key: hpke_key(&name, 1),
            signing_public,
            signing_private_wrapped: [0; 40].into(),
            feature_level: self.levels.first,
            is_witness,
        };
        self.regions.push(SimRegion {
            name,
            state: State::default(),
            log: Vec::new(),
            compacted: 0,
            restores: BTreeMap::new(),
            queue: VecDeque::new(),
            old_leader: None,
            cut_off: false,
            restored: false,
            has_changed: false,
            abandoned_copies: BTreeSet::new(),
            clock_ahead_ms: self.prng.next() % 120_000,
            signing_public,
        });
        let here = self.regions.len() - 1;
        self.propose_now(here, Command::Bootstrap(bootstrap)).unwrap();
    }

    /// Returns an independent copy of the world that keeps no trace.
    pub(crate) fn fork(&self) -> Self {
        Self {
            seed: self.seed,
            prng: self.prng.clone(),
            regions: self.regions.clone(),
            network: self.network.clone(),
            invariants: self.invariants.fork(),
            now_ms: self.now_ms,
            principal: self.principal.clone(),
            event_counts: EventCounts::default(),
            resolutions: self.resolutions.clone(),
            allows_split_brain: self.allows_split_brain,
            levels: self.levels,
            parcels: self.parcels.clone(),
            records_levels: self.records_levels,
            changes: self.changes,
            is_fork: true,
            trace: VecDeque::new(),
            trace_lines_max: 0,
        }
    }

    pub(crate) fn trace_step(&mut self, line: impl FnOnce() -> String) {
        if self.trace_lines_max == 0 {
            return;
        }
        self.trace.push_back(line());
        if self.trace.len() > self.trace_lines_max {
            self.trace.pop_front();
        }
    }

    /// Saves every complete log for the replay test, if a directory is set for that.
    fn save_logs(&self) {
        let Some(directory) = log_directory() else {
            return;
        };
        let thread = std::thread::current();
        let test = thread.name().unwrap_or("simulation");
        for region in &self.regions {
            if let Some(Command::Bootstrap(_)) = region.log.first().map(|first| &first.command) {
                let source = format!("{test}, seed {}, {}", self.seed, region.name);
                save_candidate(directory, source, &region.log, &region.restores);
            }
        }
    }

    /// Panics unless each region's log, applied again, gives the region's state.
    pub(crate) fn assert_logs_replay(&self) {
        for region in &self.regions {
            assert!(
                region.replayed() == region.state,
                "seed {}: replaying the log of {} gives a different state",
                self.seed,
                region.name
            );
        }
    }

    /// Panics unless a regression seed has run the history for which it is kept. The fingerprint is the next
    /// random number, which depends on how many the run has drawn.
    pub(crate) fn assert_history(&self, fingerprint: u64) {
        assert_eq!(
            self.prng.clone().next(),
            fingerprint,
            "seed {} no longer reproduces its history: keep the workload unchanged for it, or turn the \
             history into a scripted scenario",
            self.seed
        );
    }

    pub(crate) fn index_of(&self, name: &RegionName) -> usize {
        self.regions.iter().position(|r| r.name == *name).unwrap()
    }

    /// Builds a proposal from a node of `here`, without a principal or a guard.
    pub(crate) fn proposal(&self, here: usize, command: Command) -> Proposal {
        Proposal {
            time: self.regions[here].clock(self.now_ms),
            principal: None,
            request: None,
            guard: Guard::default(),
            command,
        }
    }

    /// Proposes and applies a command in one step, bypassing the queue.
    pub(crate) fn propose_now(&mut self, here: usize, command: Command) -> Result<Reply, KmsError> {
        let mut proposal = self.proposal(here, command);
        proposal.principal = Some(self.principal.clone());
        self.apply(here, &proposal).result
    }

    /// Applies one proposal in `here` and checks every invariant on what changed. As in a real node, a
    /// proposal that needs a higher feature level is refused before it enters the log.
    pub(crate) fn apply(&mut self, here: usize, proposal: &Proposal) -> Applied {
        let needed = feature_level_of(proposal);
        let state = &self.regions[here].state;
        let lacks_level = state.region().is_some_and(|region| region.feature_level < needed);
        let refusal =
            lacks_level.then(|| KmsError::UnsupportedOperation(format!("this needs feature level {needed}")));
        if let Some(refusal) = refusal.or_else(|| state.check_may_hold(&proposal.command).err()) {
            return Applied {
                result: Err(refusal),
                effects: Vec::new(),
                changes: Vec::new(),
            };
        }
        let applied = self.regions[here].apply(proposal);
        let name = self.regions[here].name.clone();
        self.trace_step(|| {
            let command: String = format!("{:?}", proposal.command).chars().take(700).collect();
            format!("{name} applies {command} -> {:?}", applied.result)
        });
        if applied.result.is_err() && !applied.changes.is_empty() {
            panic!("a refused command changed rows");
        }
        if applied.changes.iter().any(|change| is_progress(proposal, change)) {
            self.changes += 1;
            self.regions[here].has_changed = true;
        }
        self.event_counts.count_applied(proposal, &applied);
        let checked = self.invariants.observe(&self.regions, here, proposal, &applied);
        if let Err(violation) = checked {
            panic!("seed {}: {violation}", self.seed);
        }
        applied
    }

    /// Advances a region's log time with the clock readings of three nodes, one of which may be a year ahead.
    pub(crate) fn pulse(&mut self, here: usize) {
        let clock = self.regions[here].clock(self.now_ms);
        let wrong = if self.prng.chance(20) { 31_536_000_000 } else { 30 };
        let readings = vec![(1, clock), (2, clock.plus_ms(17)), (3, clock.plus_ms(wrong))];
        let proposal = self.proposal(here, Command::Pulse(Pulse { readings }));
        self.apply(here, &proposal);
    }

    /// Ships one record that is due from `here` to `there`, chosen at random among the first eight.
    pub(crate) fn drive(&mut self, here: usize, there: usize, from_old_state: bool) {
        let state = self.leader_state(here, from_old_state);
        let peer_name = self.regions[there].name.clone();
        let now = state.log_time();
        let candidates: Vec<RecordId> = due(&state, &peer_name, now).take(8).collect();
        if let Some(record) = self.prng.pick(&candidates).copied() {
            self.ship_one(&state, here, there, record);
        }
    }

    /// Ships every record that is due from `here` to `there`, and returns their number.
    pub(crate) fn drive_all(&mut self, here: usize, there: usize) -> usize {
        let state = self.regions[here].state.clone();
        let peer_name = self.regions[there].name.clone();
        let records: Vec<RecordId> = due(&state, &peer_name, state.log_time()).collect();
        for record in &records {
            self.ship_one(&state, here, there, *record);
        }
        records.len()
    }

    pub(crate) fn ship_one(&mut self, state: &State, here: usize, there: usize, record: RecordId) {
        let Some(peer) = state.peer(&self.regions[there].name) else {
            return;
        };
        // A request names the incarnation that it is addressed to, and any other incarnation rejects it.
        if peer.incarnation != self.regions[there].region().incarnation {
            return;
        }
        let shipment = ship_record(state, peer, &record, &ModelCrypto).unwrap();
        if let Some(shipment) = shipment {
            self.trace_step(|| format!("{} ships {record:?} to {}", shipment.sender(), peer.name));
            self.network.send(Message::Shipment {
                from: here,
                to: there,
                shipment: Rc::new(shipment),
            });
        }
    }

    /// Delivers or drops one message.
    pub(crate) fn deliver(&mut self) {
        if let Some(message) = self.network.next(&mut self.prng) {
            self.arrive(message);
        }
    }

    pub(crate) fn arrive(&mut self, message: Message) {
        let (from, to) = message.ends();
        if self.regions[from].cut_off || self.regions[to].cut_off {
            return;
        }
        match message {
            Message::Shipment { .. } if self.network.broken_links.contains(&(from, to)) => {}
            Message::Shipment { from, to, shipment } => self.receive(from, to, shipment),
            Message::Response { to, receipt, .. } => {
                let proposal = self.proposal(to, (*receipt).clone().into_command());
                self.regions[to].queue.push_back(Queued {
                    proposal,
                    awaits_response: None,
                });
            }
        }
    }

    fn receive(&mut self, from: usize, to: usize, shipment: Rc<AnyShipment<Ciphertext>>) {
        let by_old_leader = self.prng.chance(10);
        let state = self.leader_state(to, by_old_leader);
        let sender = self.regions[from].name.clone();
        let Some(peer) = state.peer(&sender) else {
            return;
        };
        match receive_record(&state, peer, &shipment, &ModelCrypto) {
            Ok(command) => {
                let proposal = self.proposal(to, command);
                self.regions[to].queue.push_back(Queued {
                    proposal,
                    awaits_response: Some(shipment),
                });
            }
            Err(outcome) => self.respond(&state, from, to, &shipment, outcome),
        }
    }

    fn respond(
        &mut self,
        state: &State,
        from: usize,
        to: usize,
        shipment: &AnyShipment<Ciphertext>,
        outcome: AnyOutcome,
    ) {
        self.event_counts.count_outcome(&outcome);
        let receipt = any_receipt(state, shipment, outcome).unwrap();
        let signer = self.regions[to].signing_public;
        let claimant = &self.regions[from].name;
        let receipt = receipt.with_yield_signed(state, claimant, |key, from, to| {
            Ok::<_, String>(sign(&signer, key, from, to).signature)
        });
        let receipt = receipt.unwrap();
        self.trace_step(|| format!("region {to} responds to {:?}: {receipt:?}", shipment.record()));

        // The proof travels beside the receipt, and the claimant's leader checks it before it proposes the receipt.
        let possession = state
            .peer(&self.regions[from].name)
            .and_then(|claimant| receipt.prove_possession(state, claimant, &ModelCrypto));
        let sender = &self.regions[from].state;
        let is_unproven = sender.peer(&self.regions[to].name).is_some_and(|responder| {
            receipt.is_unproven_request(sender, responder, &possession, &ModelCrypto)
        });
        if is_unproven {
            return;
        }

        self.network.send(Message::Response {
            from: to,
            to: from,
            receipt: Rc::new(receipt),
        });
    }

    /// Commits the next queued proposal. If `known`, its proposer learns the outcome and responds to the
    /// shipment that caused it.
    pub(crate) fn commit_next(&mut self, here: usize, known: bool) {
        let Some(queued) = self.regions[here].queue.pop_front() else {
            return;
        };
        let applied = self.apply(here, &queued.proposal);
        let Some(shipment) = queued.awaits_response.filter(|_| known) else {
            return;
        };
        if let Some(outcome) = applied.result.ok().and_then(any_outcome) {
            let state = self.regions[here].state.clone();
            let from = self.index_of(shipment.sender());
            self.respond(&state, from, here, &shipment, outcome);
        }
    }

    /// Returns the state that the current leader sees, or that a deposed leader sees if requested and there
    /// is one.
    fn leader_state(&self, here: usize, by_old_leader: bool) -> State {
        let region = &self.regions[here];
        match &region.old_leader {
            Some(old) if by_old_leader => old.clone(),
            _ => region.state.clone(),
        }
    }
}

fn is_progress(proposal: &Proposal, change: &RowChange) -> bool {
    match (&change.before, &change.after) {
        (Some(Row::Outbox(_)), Some(_)) => false,
        (Some(Row::Region(_)), _) if matches!(proposal.command, Command::Pulse(_)) => false,
        (before, after) => before != after,
    }
}

/// Returns a dummy HPKE key pair that is unique to the region and id.
pub(crate) fn hpke_key(region: &RegionName, id: u64) -> HpkeKeyRow {
    let mut public = vec![0; 1_216];
    let text = format!("{region}/{id}");
    public[..text.len()].copy_from_slice(text.as_bytes());
    HpkeKeyRow {
        id,
        public: public.into(),
        private_wrapped: [0; 40].into(),
        valid_until: Timestamp(u64::MAX),
        signature: [0; 64].into(),
    }
}
