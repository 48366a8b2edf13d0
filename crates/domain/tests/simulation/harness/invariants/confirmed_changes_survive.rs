//! A change that was confirmed to a caller survives failover: no region takes over the primary role without
//! it, unless every other copy that had the change was destroyed.

use super::{AppliedEntry, Invariant, has_split_brain, is_deleted, key_changes};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{RecordStamp, Replica, ReplicaPhase, Role};
use kms_domain::multi_region::Confirmation;
use kms_domain::vocabulary::{Epoch, Incarnation, RegionName};
use std::collections::BTreeMap;

#[derive(Default, Clone)]
pub(crate) struct ConfirmedChangesSurvive {
    /// For each key, the newest confirmed record and the replicas that acknowledged it.
    confirmed: BTreeMap<KeyName, (RecordStamp, Vec<(RegionName, Incarnation)>)>,
    /// For each key, the epoch of the latest failover and the record that the successor held at that time.
    taken: BTreeMap<KeyName, (Epoch, RecordStamp)>,
}

impl Invariant for ConfirmedChangesSurvive {
    fn memory(&self) -> String {
        format!("{:?}{:?}", self.confirmed, self.taken)
    }

    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for (before, after) in key_changes(entry) {
            let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_deref()?))) else {
                continue;
            };
            // Changes to a protected key succeed without confirmation.
            if copy.role == Role::Replica || key.owner().is_some() {
                continue;
            }
            let was = before.and_then(|key| key.multi_region.as_deref());
            let takes = was.is_some_and(|was| was.failover.is_some() && copy.failover.is_none());
            let confirmed = self.confirmed.get(&key.name);
            // A change that the restored region has forgotten is lost if a region that acknowledged it is
            // lost too.
            let is_lost_too = |(region, _): &(RegionName, Incarnation)| {
                entry.here.restored && entry.here.state.loss(region).is_some()
            };
            // The change is also lost if the resolution leaves out every region that acknowledged it, and
            // either its author was restored or the resolution had no majority.
            let is_out_of_reach = |stamp: &RecordStamp, by: &[(RegionName, Incarnation)]| {
                let author = entry
                    .regions
                    .iter()
                    .find(|there| there.name == stamp.epoch.region);
                let has_forgotten =
                    author.is_some_and(|author| author.region().incarnation != stamp.epoch.incarnation);
                let newest = entry
                    .here
                    .state
                    .newest_loss()
                    .filter(|newest| (has_forgotten || newest.motion.is_break_glass()) && !by.is_empty());
                newest.is_some_and(|newest| by.iter().all(|(region, _)| newest.motion.leaves_out(region)))
            };
            let still_exists = |(region, incarnation): &(RegionName, Incarnation)| {
                let there = entry.regions.iter().find(|there| there.name == *region);
                there.is_some_and(|there| {
                    !is_deleted(there, &key.name, *incarnation) && !there.is_abandoned(&key.name)
                })
            };
            if let (true, Some(was), Some((confirmed, by))) = (takes, was, confirmed)
                && was.stamp() < *confirmed
                && (by.is_empty() || by.iter().any(still_exists))
                && !by.iter().any(is_lost_too)
                && !is_out_of_reach(confirmed, by)
            {
                return Err(format!(
                    "{} takes over {} at {:?}, although {confirmed:?} was confirmed",
                    entry.here.name,
                    key.name.key_id,
                    was.stamp()
                ));
            }
            if let (true, Some(was)) = (takes, was) {
                self.taken.insert(key.name, (copy.epoch.clone(), was.stamp()));
            }
            let stamp = copy.stamp();
            let state = &entry.here.state;
            let has_it =
                |(_, replica): &(&RegionName, &Replica)| replica.acknowledged.as_ref() >= Some(&stamp);
            let by: Vec<_> = copy
                .replicas
                .iter()
                .filter(has_it)
                .map(|(name, r)| (name.clone(), r.incarnation))
                .collect();
            let is_eligible_confirmer = |(name, replica): (&RegionName, &Replica)| {
                let counts = replica.phase == ReplicaPhase::Active && !replica.excluded;
                counts && state.is_member(name) && !state.is_lost(name)
            };
            // A council of two regions guarantees nothing.
            let needs_confirmation =
                state.council().len() > 2 && copy.replicas.iter().any(is_eligible_confirmer);
            // A restored region guarantees nothing until it is readmitted.
            let is_member = state.is_council_member();
            if !needs_confirmation
                || !is_member
                || state.confirmation(&key.name, &stamp) != Confirmation::Safe
            {
                continue;
            }
            let undone = |(epoch, known): &&(Epoch, RecordStamp)| stamp.epoch < *epoch && *known < stamp;
            if let Some((epoch, _)) = self.taken.get(&key.name).filter(undone)
                && !has_split_brain(entry.regions)
            {
                return Err(format!(
                    "{stamp:?} of {} is confirmed, although {} became primary without it",
                    key.name.key_id, epoch.region
                ));
            }
            self.confirmed.insert(key.name, (stamp, by));
        }
        Ok(())
    }
}
