//! The liveness check: once faults stop, all copies of a key must become equal and all outboxes must empty.

use super::network::NetworkQuality;
use super::region::SimRegion;
use super::world::World;
use crate::released_levels::CANCELLATIONS_LEVEL;
use kms_domain::State;
use kms_domain::model::identity::AccessKeyStatus;
use kms_domain::model::key::{Deletion, DeletionDeadline, Key, KeyName};
use kms_domain::model::multi_region::{RecordId, Role, SharedRecord};
use kms_domain::multi_region::shared_record;
use kms_domain::vocabulary::{Incarnation, MaterialId};
use std::collections::BTreeSet;

/// The number of rounds within which the regions must converge.
const ROUNDS_MAX: usize = 400;
/// The true time that passes in one round, in milliseconds. It exceeds the longest backoff.
const ROUND_MS: u64 = 301_000;
/// Stands for every deletion in a comparison.
const ANY_DELETION: Deletion = Deletion {
    pending_window_days: 0,
    deadline: DeletionDeadline::AwaitingReplicas,
    shown_date: None,
    is_final: false,
};

impl World {
    /// Ends all partitions, removes deposed leaders, and sets the network's quality.
    pub(crate) fn heal(&mut self, quality: NetworkQuality) {
        self.network.quality = quality;
        self.network.broken_links.clear();
        for region in &mut self.regions {
            region.cut_off = false;
            region.old_leader = None;
        }
    }

    /// Runs rounds until no work is pending, and returns their number. Panics after [`ROUNDS_MAX`] rounds.
    pub(crate) fn converge(&mut self) -> usize {
        for round in 0..ROUNDS_MAX {
            if self.round() {
                return round;
            }
        }
        panic!(
            "seed {}: not converged after {ROUNDS_MAX} rounds:\n{}",
            self.seed,
            self.describe_pending_work()
        );
    }

    /// Runs one round: every region applies a pulse, does its leader's background work and sends each due
    /// shipment once, and all messages are delivered. Returns true if no work was pending.
    pub(crate) fn round(&mut self) -> bool {
        self.round_among(&Vec::from_iter(0..self.regions.len()))
    }

    /// Like [`Self::round`], where only the regions in `serving` do anything.
    pub(crate) fn round_among(&mut self, serving: &[usize]) -> bool {
        self.now_ms += ROUND_MS;
        let mut idle = true;
        for here in serving.iter().copied() {
            self.pulse(here);
            idle &= self.regions[here].queue.is_empty();
            self.rotate_due(here);
            (0..self.resolutions.len()).for_each(|_| self.learn_resolution(here));
            self.settle_losses(here);
            idle &= !self.maintain_protection(here);
            self.commit_all(here);
            self.exchange_parcels(here);
            for there in serving.iter().copied().filter(|there| *there != here) {
                idle &= self.drive_all(here, there) == 0;
            }
        }
        self.settle_network();
        idle && self.regions.iter().all(|region| {
            region.state.outbox_len() == 0
                && region.state.unreported_tombstones().next().is_none()
                && region.state.orphans_to_claim().next().is_none()
                && region.state.homes_to_take().is_empty()
                && region.state.failbacks_to_complete().next().is_none()
                && region.state.losses().all(|loss| !loss.is_lost)
        })
    }

    /// Sends every shipment that is due from `here` to `there`, and delivers all messages and their
    /// responses.
    pub(crate) fn deliver_due(&mut self, here: usize, there: usize) {
        self.drive_all(here, there);
        self.settle_network();
    }

    /// Delivers or drops every message in flight, and commits the resulting proposals.
    pub(crate) fn settle_network(&mut self) {
        while !self.network.is_empty() {
            self.deliver();
            (0..self.regions.len()).for_each(|here| self.commit_all(here));
        }
    }

    pub(crate) fn commit_all(&mut self, here: usize) {
        while !self.regions[here].queue.is_empty() {
            self.commit_next(here, true);
        }
    }

    /// Panics unless all copies of each key and identity are equal and complete, and no operation is in
    /// progress.
    pub(crate) fn assert_converged(&self) {
        for region in &self.regions {
            assert_eq!(
                region.state.outbox_len(),
                0,
                "seed {}: outbox of {}",
                self.seed,
                region.name
            );
            for key in region.state.keys() {
                self.assert_settled(&region.state, key);
            }
            self.assert_access_keys_have_users(region);
        }
        self.assert_identities_agree(|region| !region.region().is_witness);
        if let Err(violation) = self.invariants.converged(&self.regions) {
            panic!("seed {}: {violation}", self.seed);
        }
    }

    fn assert_settled(&self, state: &State, key: &Key) {
        let Some(copy) = &key.multi_region else {
            return;
        };
        let at = format!(
            "seed {}: {} in {:?}",
            self.seed,
            key.name.key_id,
            state.region().unwrap().name
        );
        assert!(!copy.creating, "{at} is creating");
        assert!(copy.handover.is_none(), "{at} is updating");
        assert!(key.rotation.pending.is_none(), "{at} has a pending rotation");
        let primary = &self.regions[self.index_of(&copy.epoch.region)];
        let primary_key = primary
            .state
            .key(&key.name)
            .unwrap_or_else(|| panic!("{at} has no primary"));
        assert_eq!(
            comparable(state, key),
            comparable(&primary.state, primary_key),
            "{at} differs from its primary"
        );
        assert_eq!(
            material_ids(state, &key.name),
            material_ids(&primary.state, &key.name),
            "{at} has other materials:\n{}",
            self.copies_of(&key.name)
        );
        if copy.role == Role::Primary {
            self.assert_imports_are_known(state, key, &at);
            for (peer, replica) in copy.replicas.iter() {
                let there = &self.regions[self.index_of(peer)];
                let incarnation = there
                    .state
                    .key(&key.name)
                    .and_then(|k| k.multi_region.as_deref())
                    .map(|m| m.incarnation);
                assert_eq!(
                    incarnation,
                    Some(replica.incarnation),
                    "{at}: its replica in {peer}"
                );
            }
        } else {
            let listed = primary_key
                .multi_region
                .as_deref()
                .and_then(|m| m.replicas.get(&state.region().unwrap().name))
                .map(|replica| replica.incarnation);
            assert_eq!(listed, Some(copy.incarnation), "{at} is unknown to its primary");
        }
    }

    /// Panics if an access key has no user. Such a key would administer its account, and no policy could
    /// restrict it.
    fn assert_access_keys_have_users(&self, region: &SimRegion) {
        let state = &region.state;
        let own = state.access_keys().filter(|row| row.home == region.name);
        for row in own.filter(|row| row.status != AccessKeyStatus::Deleted) {
            assert!(
                row.user.is_some(),
                "seed {}: {} has no user in {}",
                self.seed,
                row.id,
                region.name
            );
        }
    }

    /// Panics unless the primary knows exactly which replicas have imported each material.
    fn assert_imports_are_known(&self, state: &State, key: &Key, at: &str) {
        let replicas = key.multi_region.iter().flat_map(|copy| copy.replicas.keys());
        for material in state.materials_of(key.name, 0) {
            let Some(imported) = &material.imported else {
                continue;
            };
            let have = replicas
                .clone()
                .filter(|name| {
                    let there = &self.regions[self.index_of(name)].state;
                    let row = there.material(&key.name, &material.material_id);
                    row.is_some_and(|row| row.wrapped.is_some())
                })
                .cloned()
                .collect();
            assert_eq!(
                imported.imported_in, have,
                "{at} has a wrong record of where its material is imported"
            );
        }
    }

    fn copies_of(&self, key: &KeyName) -> String {
        let copy = |region: &SimRegion| {
            let copy = region
                .state
                .key(key)
                .map(|held| (held.state(), held.multi_region.clone()));
            format!("    {}: {copy:?}\n", region.name)
        };
        self.regions.iter().map(copy).collect()
    }

    pub(crate) fn describe_pending_work(&self) -> String {
        let mut text = String::new();
        for region in &self.regions {
            let to_itself = region.state.outbox_of(&region.name, None);
            to_itself.for_each(|row| {
                text.push_str(&format!(
                    "{} has an outbox row for itself: {row:?}\n",
                    region.name
                ))
            });
            for peer in region.state.peers() {
                for row in region.state.outbox_of(&peer.name, None).take(5) {
                    text.push_str(&format!("{}: {row:?}\n", region.name));
                    if let RecordId::Key(key) = &row.record {
                        text.push_str(&self.copies_of(key));
                    }
                }
            }
            for loss in region.state.losses().filter(|loss| loss.is_lost) {
                text.push_str(&format!("{}: {loss:?}\n", region.name));
            }
            for id in region.state.homes_to_take().iter().take(5) {
                text.push_str(&format!("{} has yet to take over {id:?}\n", region.name));
            }
            for key in region.state.orphans_to_claim().take(5) {
                text.push_str(&format!(
                    "{} claims {}\n{}",
                    region.name,
                    key.name,
                    self.copies_of(&key.name)
                ));
            }
            for tombstone in region.state.unreported_tombstones().take(5) {
                text.push_str(&format!("{}: {tombstone:?}\n", region.name));
                text.push_str(&self.copies_of(&tombstone.key));
            }
        }
        text
    }
}

/// Returns a copy's shared record without the fields that depend on its role or on the feature level at which
/// it adopted the record.
pub(crate) fn comparable(state: &State, key: &Key) -> Option<SharedRecord> {
    let mut record = shared_record(state, key)?;
    record.excluded.clear();
    record.takeovers.clear();
    record.history = None;
    // Each site counts a waiting period itself, so only the fact of a protected key's deletion must agree.
    if let Some(settings) = record
        .linked
        .as_mut()
        .and_then(|linked| linked.protected.as_mut())
    {
        let is_compared = state.region()?.feature_level >= CANCELLATIONS_LEVEL;
        settings.deletion = settings.deletion.filter(|_| is_compared).map(|_| ANY_DELETION);
        settings.scheduled_by.clear();
    }
    record.lost_home = None;
    record.lost_copies.clear();
    record.abandoned.clear();
    // After a failover, one side may have rotated to imported material that the other side deleted while it
    // was still pending there.
    if let Some(import) = record
        .import
        .as_mut()
        .filter(|_| record.stamp.epoch.generation() > 0)
    {
        import.materials.clear();
    }
    record.primary_incarnation = Incarnation([0; 16]);
    Some(record)
}

/// Returns the ids and rotation dates of a copy's materials.
///
/// After a failover, a copy may hold material that was prepared but never used, or have a different rotation
/// date. Only the ids of the generated materials that were used are then returned.
fn material_ids(state: &State, key: &KeyName) -> BTreeSet<(MaterialId, Option<u64>)> {
    let copy = state.key(key).and_then(|key| key.multi_region.as_deref());
    let materials = state.materials_of(*key, 0);
    if copy.is_some_and(|copy| copy.epoch.generation() == 0) {
        return materials
            .map(|m| (m.material_id, m.rotation_date.map(|date| date.0)))
            .collect();
    }

    let used = materials.filter(|m| m.rotation_date.is_some() && m.imported.is_none());
    used.map(|m| (m.material_id, None)).collect()
}
