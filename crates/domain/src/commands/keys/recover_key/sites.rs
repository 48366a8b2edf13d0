//! Keeps a recovered key from getting two primaries.
//!
//! Only one site may recover a key: the owner of a protected key, and otherwise its last primary. If that site has left
//! the installation, its successor takes its place. A site that may have missed part of the key's life also asks the
//! others first.

use crate::State;
use crate::model::key::{Key, KeyName};
use crate::multi_region::keys::protection::may_have_copies;
use crate::state::LossStatus;
use crate::vocabulary::{Epoch, Incarnation, RegionName};

impl State {
    /// The epoch of a deleted key's last primary, as far as this region knows. `None` if it never had other copies.
    pub fn last_epoch_of(&self, deleted: &Key) -> Option<Epoch> {
        let stored = &deleted.multi_region.as_ref()?.epoch;
        let noticed = self.tombstone(&deleted.name).map(|ended| &ended.stamp.epoch);
        Some(noticed.map_or(stored, |noticed| noticed.max(stored)).clone())
    }

    /// Whether this region deleted the key as its primary in a later epoch than `counter`. A restored region that
    /// takes itself for the last primary must then leave the recovery to this one.
    pub fn was_last_primary_after(&self, name: &KeyName, counter: u64) -> bool {
        self.tombstone(name)
            .zip(self.region())
            .is_some_and(|(ended, own)| {
                ended.stamp.epoch.region == own.name && ended.stamp.epoch.counter > counter
            })
    }

    /// Whether the key's primary may have made changes that this region's deleted copy never received.
    pub fn may_have_missed_changes(&self, deleted: &Key) -> bool {
        let Some(copy) = deleted.multi_region.as_deref().filter(|_| deleted.is_replica()) else {
            return false;
        };
        // Only the notice of the key's deletion shows the primary's last record.
        self.tombstone(&deleted.name)
            .is_none_or(|ended| ended.incarnation != Incarnation::ALL || ended.stamp > copy.stamp())
    }

    /// The regions that must confirm to the proposer of a recovery that they have no copy of the key. After a
    /// failover or a restore, one of them may be its primary without this region's knowledge.
    pub fn possible_holders_of(&self, deleted: &Key) -> Vec<RegionName> {
        let tombstone = self.tombstone(&deleted.name).zip(self.region());
        let has_told_all = tombstone.is_some_and(|(ended, own)| {
            ended.stamp.epoch.region == own.name && self.ended_by(&ended.stamp.epoch).is_none()
        });

        // An abandoned replica outlasts its notice by a waiting period, which its owner can cancel.
        let has_abandoned_replica = deleted.name.key_id.is_multi_region()
            && deleted
                .multi_region
                .iter()
                .any(|copy| !copy.lost_copies.is_empty());
        let is_certain = has_told_all && !has_abandoned_replica && !may_have_copies(self, deleted);
        if is_certain || !may_be_known_elsewhere(self, deleted) {
            return Vec::new();
        }

        remaining_sites(self).cloned().collect()
    }
}

/// Whether another region may have a copy or a tombstone of the key.
pub(super) fn may_be_known_elsewhere(state: &State, deleted: &Key) -> bool {
    deleted.multi_region.is_some()
        || state.tombstone(&deleted.name).is_some()
        || may_have_copies(state, deleted)
}

/// The one site that may recover the key. `own` is this region.
pub(super) fn recovering_site(state: &State, own: &RegionName, deleted: &Key) -> RegionName {
    let Some(last) = state.last_epoch_of(deleted) else {
        return own.clone();
    };
    if let Some(owner) = deleted.owner()
        && !state.has_dismissed_owner(deleted)
        && !state.had_dismissed_owner(deleted, &last)
    {
        return owner.clone();
    }

    // A site that was created again under the same name has none of its predecessor's backups.
    let mut sites: Vec<&RegionName> = remaining_sites(state).chain([own]).collect();
    sites.retain(|site| **site != last.region || *site == own || !was_dismissed_since(state, &last));

    // Every site must make the same choice, so the last resort is the order of the names.
    let failover_order = state
        .newest_loss()
        .into_iter()
        .flat_map(|loss| &loss.motion.order);
    std::iter::once(&last.region)
        .chain(failover_order)
        .find(|site| sites.contains(site))
        .or(sites.iter().min().copied())
        .unwrap_or(own)
        .clone()
}

/// A region that may still have a copy, because it has not acknowledged the notice that ends it.
pub(super) fn partner_unaware_of_deletion<'a>(state: &'a State, name: &KeyName) -> Option<&'a RegionName> {
    let tombstone = state.tombstone(name)?;

    // The primary of a multi-Region key outlives its replicas, so its notice to all members ends no copy.
    let ends_copy =
        |incarnation: &Incarnation| *incarnation != Incarnation::ALL || !name.key_id.is_multi_region();
    tombstone
        .abandoned
        .iter()
        .filter_map(|(region, incarnation)| ends_copy(incarnation).then_some(region))
        .chain(&tombstone.report_to)
        .find(|region| state.peer(region).is_some())
}

/// The other sites, except those that the council has dismissed after their loss.
fn remaining_sites(state: &State) -> impl Iterator<Item = &RegionName> {
    state
        .sites()
        .map(|peer| &peer.name)
        .filter(|site| state.loss_status(site) != LossStatus::Dismissed)
}

/// Whether the holder of an epoch was lost, and has been a former member at some time since.
fn was_dismissed_since(state: &State, epoch: &Epoch) -> bool {
    state.ended_by(epoch).is_some_and(|loss| {
        (loss..)
            .map_while(|number| state.resolution(number))
            .any(|resolution| resolution.motion.member(&epoch.region).is_none())
    })
}
