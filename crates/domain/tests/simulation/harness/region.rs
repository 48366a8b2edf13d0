//! One simulated region: its state, its log, and the proposals that are not committed yet.

use super::model_crypto::Ciphertext;
use kms_domain::messages::AnyShipment;
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::vocabulary::{Incarnation, RegionName, Timestamp};
use kms_domain::{Applied, Proposal, State};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// A whole Raft group, modelled as a single state machine.
#[derive(Clone)]
pub(crate) struct SimRegion {
    pub(crate) name: RegionName,
    pub(crate) state: State,
    pub(crate) log: Vec<Proposal>,
    /// Entries that were dropped from the start of `log`.
    pub(crate) compacted: u64,
    /// The state after each restore, under the number of log entries before it.
    pub(crate) restores: BTreeMap<usize, State>,
    pub(crate) queue: VecDeque<Queued>,
    /// The stale state of a deposed leader, which still ships records and validates shipments.
    pub(crate) old_leader: Option<State>,
    /// Whether the region is partitioned from all others.
    pub(crate) cut_off: bool,
    /// Whether the region was restored from a backup, and so may have lost what it acknowledged.
    pub(crate) restored: bool,
    /// Whether an entry that counts in [`World::changes`](super::world::World::changes) was applied since this was reset.
    pub(crate) has_changed: bool,
    /// The copies in this region that an operator of another region has abandoned.
    pub(crate) abandoned_copies: BTreeSet<(KeyName, Incarnation)>,
    /// How far the region's clock is ahead of true time, in milliseconds.
    pub(crate) clock_ahead_ms: u64,
    /// The public signing key of the current incarnation.
    pub(crate) signing_public: [u8; 32],
}

/// A proposal that waits to be committed.
#[derive(Clone)]
pub(crate) struct Queued {
    pub(crate) proposal: Proposal,
    /// The shipment that caused the proposal, if its sender still waits for a response.
    pub(crate) awaits_response: Option<Rc<AnyShipment<Ciphertext>>>,
}

impl SimRegion {
    /// A region that starts from its state after the log entry `applied`.
    pub(crate) fn from_snapshot(state: State, applied: u64) -> Self {
        let region = state.region().unwrap();
        Self {
            name: region.name.clone(),
            signing_public: region.signing_public,
            state,
            log: Vec::new(),
            compacted: applied,
            restores: BTreeMap::new(),
            queue: VecDeque::new(),
            old_leader: None,
            cut_off: false,
            restored: false,
            has_changed: false,
            abandoned_copies: BTreeSet::new(),
            clock_ahead_ms: 0,
        }
    }

    pub(crate) fn region(&self) -> &Region {
        self.state.region().unwrap()
    }

    /// Returns the row that another region stores when it pairs with this one.
    pub(crate) fn pinned_form(&self) -> PeerRegion {
        let region = self.region();
        let hpke_key = self.state.hpke_key(region.hpke_key).unwrap();
        PeerRegion {
            name: self.name.clone(),
            incarnation: region.incarnation,
            signing_public: region.signing_public,
            hpke_key: hpke_key.id,
            hpke_public: hpke_key.public.clone(),
            hpke_valid_until: hpke_key.valid_until,
            issuing_ca_spki_sha256: [1; 32],
            endpoints: vec![format!("https://{}.example:7000", self.name)],
            pinned_only: false,
            is_witness: region.is_witness,
        }
    }

    /// Appends the proposal to the log and applies it.
    pub(crate) fn apply(&mut self, proposal: &Proposal) -> Applied {
        self.log.push(proposal.clone());
        self.state.apply(self.compacted + self.log.len() as u64, proposal)
    }

    /// Drops the log, as after a snapshot, so that the region is cheap to clone.
    pub(crate) fn compact_log(&mut self) {
        self.compacted += self.log.len() as u64;
        self.log = Vec::new();
        self.restores.clear();
    }

    /// Rebuilds the state from its rows, as a node does when it starts from its image. Fails if the result
    /// differs.
    pub(crate) fn restart_from_rows(&mut self) -> Result<(), String> {
        let loaded = State::from_rows(self.state.rows());
        if loaded != self.state {
            return Err(format!(
                "the state of {} differs when it is reloaded from its rows",
                self.name
            ));
        }
        self.state = loaded;
        Ok(())
    }

    /// Replays the log on an empty state. Valid only for a region that was never restored.
    pub(crate) fn replayed(&self) -> State {
        let mut state = State::default();
        for (index, proposal) in self.log.iter().enumerate() {
            let _ = state.apply(index as u64 + 1, proposal);
        }
        state
    }

    pub(crate) fn clock(&self, true_time: u64) -> Timestamp {
        Timestamp(true_time + self.clock_ahead_ms)
    }

    /// Whether this region's current copy of the key was abandoned.
    pub(crate) fn is_abandoned(&self, key: &KeyName) -> bool {
        let copy = self.state.key(key).and_then(|key| key.multi_region.as_deref());
        copy.is_some_and(|copy| self.abandoned_copies.contains(&(*key, copy.incarnation)))
    }

    pub(crate) fn has_multi_region(&self, key: &KeyName) -> bool {
        self.state.key(key).is_some_and(|k| k.multi_region.is_some())
    }
}
