//! Queries about the replicated grants of protected keys.

use crate::State;
use crate::feature_level::SHARED_GRANTS_LEVEL;
use crate::model::grant::{EndedGrants, Grant};
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::RecordId;
use crate::model::rows::OutboxRow;
use crate::vocabulary::{GrantId, RegionName};
use itertools::Itertools;
use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

impl State {
    /// The ranges of a protected key's revoked and retired grants, in order.
    pub fn ended_grants(&self, key: KeyName) -> impl Iterator<Item = EndedGrants> {
        self.ended_grants_until(key, GrantId::LAST)
    }

    /// The number of [`State::ended_grants`].
    pub(crate) fn ended_range_count(&self, key: &KeyName) -> u64 {
        self.derived.ended_ranges_per_key.get(key).copied().unwrap_or(0)
    }

    /// Those of [`State::ended_grants`] that begin at or before `id`.
    pub(crate) fn ended_grants_until(
        &self,
        key: KeyName,
        id: GrantId,
    ) -> impl DoubleEndedIterator<Item = EndedGrants> {
        let rows = self.ended_grants.range((key, GrantId::FIRST)..=(key, id));
        rows.map(|(_, range)| **range)
    }

    /// The range that contains a grant, if its revocation or retirement has left a tombstone.
    pub fn ended_range(&self, key: KeyName, id: GrantId) -> Option<EndedGrants> {
        let nearest = self.ended_grants_until(key, id).next_back();
        nearest.filter(|range| id <= range.last)
    }

    /// Whether this region and `peer` both have the feature level to exchange grants, as far as is known.
    pub fn shares_grants_with(&self, peer: &RegionName) -> bool {
        self.has_level(SHARED_GRANTS_LEVEL) && !self.paused_grants.contains_key(peer)
    }

    /// Whether `peer` was restored at a level at which it cannot receive the revocations of its own keys' grants. Its
    /// backup may have those grants.
    pub(crate) fn withholds_revocations_from(&self, peer: &RegionName) -> bool {
        if self.shares_grants_with(peer) || !self.was_restored(peer) {
            return false;
        }

        let mut keys = self.derived.ended_ranges_per_key.keys();
        keys.any(|name| self.key(name).is_some_and(|key| key.owner() == Some(peer)))
    }

    /// Whether `peer` has neither acknowledged nor refused the creation or the end of a grant.
    pub fn is_grant_on_its_way(&self, peer: &RegionName, key: KeyName, id: GrantId) -> bool {
        let record = match self.ended_range(key, id) {
            Some(range) => RecordId::EndedGrants(key, range.first),
            None => RecordId::Grant(key, id),
        };
        let row = self.outbox_row(peer, &record);
        row.is_some_and(|row| row.refusal.is_none())
    }

    /// A key's live grants from `first` on.
    pub(crate) fn grants_from(&self, key: KeyName, first: GrantId) -> impl Iterator<Item = &Arc<Grant>> {
        let rows = self.grants.range((key, first)..=(key, GrantId::LAST));
        rows.map(|(_, grant)| grant)
    }

    /// The records of a key's live and ended grants from `first` on, each with its id, in the order of the ids.
    pub(crate) fn grant_records_from(
        &self,
        key: KeyName,
        first: GrantId,
    ) -> impl Iterator<Item = (GrantId, RecordId)> {
        let live = self
            .grants_from(key, first)
            .map(move |grant| (grant.id, RecordId::Grant(key, grant.id)));
        let ended = self
            .ended_grants
            .range((key, first)..=(key, GrantId::LAST))
            .map(move |(_, range)| (range.first, RecordId::EndedGrants(key, range.first)));
        live.merge(ended)
    }

    /// The outbox entries of the kind [`RecordId::RemainingGrants`] for `peer`, from those of `key` on.
    pub(crate) fn remaining_grants_from(
        &self,
        peer: &RegionName,
        key: KeyName,
    ) -> impl Iterator<Item = &OutboxRow> {
        let first = (peer.clone(), RecordId::RemainingGrants(key, GrantId::FIRST));
        let rows = self.outbox.range((Included(first), Unbounded));
        rows.map(|(_, row)| &**row)
            .take_while(move |row| row.peer == *peer)
    }

    /// Whether an outbox entry for `peer` stands for a range of ended grants.
    pub(crate) fn is_range_queued(&self, peer: &RegionName, range: &EndedGrants) -> bool {
        let record = RecordId::EndedGrants(range.key, range.first);
        let last_to_include = RecordId::RemainingGrants(range.key, range.first);
        let remaining = self.remaining_grants_from(peer, range.key).next();

        self.outbox_row(peer, &record).is_some() || remaining.is_some_and(|row| row.record <= last_to_include)
    }

    /// The outbox entries for a key's ended and live grants.
    pub(crate) fn queued_grants(&self, peer: &RegionName, key: KeyName) -> impl Iterator<Item = &OutboxRow> {
        let kinds: [fn(KeyName, GrantId) -> RecordId; 3] =
            [RecordId::EndedGrants, RecordId::Grant, RecordId::RemainingGrants];
        kinds.into_iter().flat_map(move |kind| {
            let first = (peer.clone(), kind(key, GrantId::FIRST));
            let last = (peer.clone(), kind(key, GrantId::LAST));
            self.outbox.range(first..=last).map(|(_, row)| &**row)
        })
    }

    /// Whether one of `partners` may have other grants on a key than this region. The list may include this region.
    pub(super) fn has_uncopied_grants(&self, key: &Key, partners: &[RegionName]) -> bool {
        let has_grants = self.grant_count_on(&key.name) > 0;
        let Some(owner) = key.owner() else {
            return has_grants;
        };

        let is_behind = |partner: &RegionName| {
            if self.shares_grants_with(partner) {
                self.queued_grants(partner, key.name).next().is_some()
            } else {
                has_grants
            }
        };
        let is_reported_here = !self.is_partner_copy(key) || self.is_retired(owner);
        is_reported_here && self.without_own(partners).any(is_behind)
    }

    /// Counts the keys for which [`State::has_uncopied_grants`] holds. It examines all keys with grants only
    /// during an upgrade.
    pub(super) fn keys_with_uncopied_grants(&self, partners: &[RegionName]) -> u64 {
        let mut candidates = BTreeSet::new();
        for partner in self.without_own(partners) {
            if self.shares_grants_with(partner) {
                let queued = self.outbox_after_keys(partner);
                candidates.extend(queued.filter_map(|row| row.record.key_of_grants()));
            } else {
                candidates.extend(self.derived.grants_per_key.keys().copied());
            }
        }

        let protected = candidates
            .iter()
            .filter_map(|name| self.key(name))
            .filter(|key| key.owner().is_some() && self.has_uncopied_grants(key, partners));
        (self.derived.keys_with_regional_grants.len() + protected.count()) as u64
    }

    /// Updates the index after a write to the key or to one of its grants.
    pub(super) fn index_regional_grants(&mut self, name: &KeyName) {
        if self.grant_count_on(name) > 0 && self.key(name).is_some_and(|key| key.owner().is_none()) {
            self.derived.keys_with_regional_grants.insert(*name);
        } else {
            self.derived.keys_with_regional_grants.remove(name);
        }
    }

    /// Fills the empty index of a state that has just been loaded.
    pub(super) fn index_all_regional_grants(&mut self) {
        // The clone shares the map's nodes.
        let counts = self.derived.grants_per_key.clone();
        for name in counts.keys() {
            self.index_regional_grants(name);
        }
    }
}
