//! A change that a primary's region may call done is there whoever decides later: nobody takes the role of a lost region without
//! the changes that it has told to be done. Unless every other copy that had them was destroyed meanwhile.

use super::{Invariant, Seen, glass_is_broken, has_ended, key_changes};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{RecordStamp, Replica, ReplicaPhase, Role};
use kms_domain::multi_region::Confirmation;
use kms_domain::vocabulary::{Epoch, Incarnation, RegionName};
use std::collections::BTreeMap;

#[derive(Default, Clone)]
pub(crate) struct ConfirmedStays {
    /// The newest record of each key that was confirmed, and by which copies.
    confirmed: BTreeMap<KeyName, (RecordStamp, Vec<(RegionName, Incarnation)>)>,
    /// The newest taking of each key's role after a loss: its epoch, and what was known then.
    taken: BTreeMap<KeyName, (Epoch, RecordStamp)>,
}

impl Invariant for ConfirmedStays {
    fn memory(&self) -> String {
        format!("{:?}{:?}", self.confirmed, self.taken)
    }

    fn observe(&mut self, seen: &Seen<'_>) -> Result<(), String> {
        for (before, after) in key_changes(seen) {
            let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_ref()?))) else {
                continue;
            };
            if copy.role == Role::Replica {
                continue;
            }
            let was = before.and_then(|key| key.multi_region.as_ref());
            let takes = was.is_some_and(|was| was.succession.is_some() && copy.succession.is_none());
            let confirmed = self.confirmed.get(&key.name);
            // What a region has forgotten is lost with the next one that has it.
            let is_lost_too = |(region, _): &(RegionName, Incarnation)| {
                seen.here.restored && seen.here.state.loss(region).is_some()
            };
            // The same where a third region takes the role, or two operators have named a majority lost: none that it may ask has the change.
            let is_out_of_reach = |stamp: &RecordStamp, by: &[(RegionName, Incarnation)]| {
                let maker = seen.regions.iter().find(|there| there.name == stamp.epoch.region);
                let has_forgotten =
                    maker.is_some_and(|maker| maker.region().incarnation != stamp.epoch.incarnation);
                let newest = seen
                    .here
                    .state
                    .newest_loss()
                    .filter(|newest| (has_forgotten || newest.motion.is_unfenced()) && !by.is_empty());
                newest.is_some_and(|newest| by.iter().all(|(region, _)| newest.motion.leaves_out(region)))
            };
            let lives = |(region, life): &(RegionName, Incarnation)| {
                let there = seen.regions.iter().find(|there| there.name == *region);
                there
                    .is_some_and(|there| !has_ended(there, &key.name, *life) && !there.is_given_up(&key.name))
            };
            if let (true, Some(was), Some((confirmed, by))) = (takes, was, confirmed)
                && was.stamp() < *confirmed
                && (by.is_empty() || by.iter().any(lives))
                && !by.iter().any(is_lost_too)
                && !is_out_of_reach(confirmed, by)
            {
                return Err(format!(
                    "{} takes over {} at {:?}, although {confirmed:?} was confirmed",
                    seen.here.name,
                    key.name.key_id,
                    was.stamp()
                ));
            }
            if let (true, Some(was)) = (takes, was) {
                self.taken.insert(key.name, (copy.epoch.clone(), was.stamp()));
            }
            let stamp = copy.stamp();
            let state = &seen.here.state;
            let has_it =
                |(_, replica): &(&RegionName, &Replica)| replica.acknowledged.as_ref() >= Some(&stamp);
            let by: Vec<_> = copy
                .replicas
                .iter()
                .filter(has_it)
                .map(|(name, r)| (name.clone(), r.incarnation))
                .collect();
            let may_ask = |(name, replica): (&RegionName, &Replica)| {
                let counts = replica.phase == ReplicaPhase::Active && !replica.excluded;
                counts && state.is_member(name) && !state.is_away(name)
            };
            // Two regions promise nothing.
            let is_asked = state.council().len() > 2 && copy.replicas.iter().any(may_ask);
            // A restored region promises nothing before it has its place.
            let is_member = state.is_council_member();
            if !is_asked || !is_member || state.confirmation(&key.name, &stamp) != Confirmation::Safe {
                continue;
            }
            let undone = |(epoch, known): &&(Epoch, RecordStamp)| stamp.epoch < *epoch && *known < stamp;
            if let Some((epoch, _)) = self.taken.get(&key.name).filter(undone)
                && !glass_is_broken(seen.regions)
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
