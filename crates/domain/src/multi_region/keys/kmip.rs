//! Decides when a KMIP object, or a change to one, would survive the loss of this region.
//!
//! A client encrypts with an object as soon as it is acknowledged. Unlike the rule for KMS keys, this one
//! therefore counts replicas that are still being created, and needs another region even in a council of two.

use super::confirmation::Confirmation;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{RecordStamp, Role};
use crate::vocabulary::RegionName;
use crate::{Changes, State};
use std::sync::Arc;

impl State {
    /// Returns how many of an object's `replicas` must confirm it, and those that can. Lost regions cannot.
    /// Regions outside the council count only if no member does, because they cannot take the primary role.
    pub fn kmip_quorum<'a>(
        &self,
        replicas: impl Iterator<Item = &'a RegionName>,
    ) -> (usize, Vec<RegionName>) {
        let mut regions: Vec<_> = replicas.filter(|region| !self.is_lost(region)).cloned().collect();
        if regions.iter().any(|region| self.is_member(region)) {
            regions.retain(|region| self.is_member(region));
        }
        (self.losses_max().max(1).min(regions.len()), regions)
    }

    /// Whether the record `stamp` of an object, which this region wrote as its primary, would survive a failover.
    pub fn kmip_confirmation(&self, key: &KeyName, stamp: &RecordStamp) -> Confirmation {
        if self.ended_by(&stamp.epoch).is_some() {
            return Confirmation::RolledBack;
        }
        let copy = self.key(key).and_then(|key| key.multi_region.as_deref());
        let Some(copy) = copy.filter(|copy| copy.role == Role::Primary) else {
            return Confirmation::Safe;
        };
        let (needed, regions) = self.kmip_quorum(copy.replicas.keys());
        let (have, lack): (Vec<_>, Vec<_>) = regions.into_iter().partition(|region| {
            copy.replicas
                .get(region)
                .is_some_and(|replica| replica.acknowledged.as_ref() >= Some(stamp))
        });
        match needed.saturating_sub(have.len()) {
            0 => Confirmation::Safe,
            missing => Confirmation::Pending(missing, lack),
        }
    }
}

/// Releases each new object in `changes` that enough regions now hold.
pub(crate) fn release_confirmed_objects(state: &State, changes: &mut Changes) {
    for key in changes.keys_mut() {
        let needed = key.kmip.as_ref().map_or(0, |copy| copy.copies_needed as usize);
        if needed > 0
            && has_copies(state, key, needed)
            && let Some(copy) = &mut Arc::make_mut(key).kmip
        {
            copy.copies_needed = 0;
        }
    }
}

fn has_copies(state: &State, key: &Key, needed: usize) -> bool {
    // If this copy has become a replica, the new primary has the object.
    let Some(copy) = key
        .multi_region
        .as_deref()
        .filter(|copy| copy.role == Role::Primary)
    else {
        return true;
    };
    let (possible, regions) = state.kmip_quorum(copy.replicas.keys());
    // A lost region lowers the requirement. A region that rejects its replica does not.
    let has_lost_any =
        !copy.lost_copies.is_empty() || copy.replicas.keys().any(|region| state.is_lost(region));
    let needed = if has_lost_any {
        needed.min(possible)
    } else {
        needed
    };
    let holders = regions
        .iter()
        .filter_map(|region| copy.replicas.get(region)?.acknowledged.as_ref());
    !state.is_orphan(copy) && holders.count() >= needed
}
