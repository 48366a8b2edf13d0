//! Hashes of what later steps depend on, by which the search recognizes a state that it has visited.

use super::node::REGIONS;
use crate::simulation::harness::network::Message;
use crate::simulation::harness::world::World;
use kms_domain::State;
use kms_domain::model::key::{DeletionDeadline, KeyName};
use std::fmt::{Debug, Write};
use std::hash::{DefaultHasher, Hash, Hasher};

/// The hashes of the parts of a search state. Each is recomputed only when its part has changed.
#[derive(Clone, Default)]
pub(super) struct Fingerprints {
    regions: [Option<u64>; REGIONS],
    invariants: u64,
    /// One for each message in flight, in the network's order.
    messages: Vec<u64>,
}

impl Fingerprints {
    /// Updates the hashes after a step. Empties the regions' logs, so that a non-empty log marks a changed
    /// region.
    pub(super) fn update(&mut self, world: &mut World, key: KeyName) {
        let mut has_changed = false;
        for (region, fingerprint) in world.regions.iter_mut().zip(&mut self.regions) {
            if fingerprint.is_none() || !region.log.is_empty() {
                *fingerprint = Some(hash_of(&relevant_state(&region.state, key)));
                region.compact_log();
                has_changed = true;
            }
        }
        if has_changed {
            self.invariants = hash_of(&format_args!("{}", world.invariants.memory()));
        }
        let new = &world.network.in_flight()[self.messages.len()..];
        self.messages.extend(new.iter().map(|message| match message {
            Message::Shipment { from, to, shipment } => hash_of(&(from, to, shipment)),
            Message::Response { from, to, receipt } => hash_of(&(from, to, receipt)),
        }));
    }

    /// The number of messages that were in flight before the current step, and still are.
    pub(super) fn message_count(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn forget_message(&mut self, at: usize) {
        self.messages.remove(at);
    }

    /// Combines all parts and `rest` into one hash, ignoring the order of the messages.
    pub(super) fn combined_with(&self, rest: impl Hash) -> u64 {
        let mut messages = self.messages.clone();
        messages.sort_unstable();
        let mut hasher = DefaultHasher::new();
        (self.regions, self.invariants, messages, rest).hash(&mut hasher);
        hasher.finish()
    }
}

/// What a region knows of the key and of the council, without revision counters and retry times.
fn relevant_state(state: &State, name: KeyName) -> impl Debug {
    let key = state.key(&name).map(|key| {
        let deletion = key.deletion.map(|deletion| {
            let awaits_replicas = deletion.deadline == DeletionDeadline::AwaitingReplicas;
            (awaits_replicas, deletion.is_final)
        });
        (
            &key.multi_region,
            &key.rotation,
            key.current_material,
            key.state(),
            deletion,
        )
    });
    let materials = state.materials_of(name, 0);
    let materials: Vec<_> = materials.map(|m| (m.material_id, &m.held_by)).collect();
    let due = state.peers().flat_map(|peer| state.outbox_of(&peer.name, None));
    let due: Vec<_> = due.map(|row| (&row.peer, row.record)).collect();
    let losses: Vec<_> = state.losses().collect();
    let resolutions = (1..).map_while(|number| state.resolution(number));
    let resolutions: Vec<_> = resolutions.map(|r| (r.motion.time, &r.motion.order)).collect();
    let region = state.region().map(|region| (region.fenced, region.incarnation));
    (
        key,
        state.tombstone(&name),
        materials,
        due,
        losses,
        resolutions,
        region,
    )
}

fn hash_of(value: &impl Debug) -> u64 {
    // Hashing the text in one piece is several times faster than hashing each piece as it is written.
    let mut text = String::with_capacity(4_096);
    write!(text, "{value:?}").unwrap();
    let mut hasher = DefaultHasher::new();
    hasher.write(text.as_bytes());
    hasher.finish()
}
