//! Queries about the changes that are queued for other sites, and about the parcels that this region holds.

use super::State;
use crate::feature_level::PARCELS_LEVEL;
use crate::model::key::KeyName;
use crate::model::multi_region::RecordId;
use crate::model::parcels::{ChangeKind, Exchange, HeldParcel, QueuedChange};
use crate::model::rows::PeerRegion;
use crate::vocabulary::RegionName;
use imbl::OrdMap;
use std::ops::Bound;
use std::sync::Arc;

/// The queues in the order of their numbers, and the size of the held parcels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ParcelIndex {
    queues: OrdMap<RegionName, OrdMap<u64, Arc<QueuedChange>>>,
    /// The number of parcels for each recipient, and their bytes.
    held: OrdMap<RegionName, (usize, usize)>,
}

impl ParcelIndex {
    pub(super) fn insert_change(&mut self, row: &Arc<QueuedChange>) {
        let queue = self.queues.entry(row.peer.clone()).or_default();
        queue.insert(row.number, Arc::clone(row));
    }

    pub(super) fn remove_change(&mut self, row: &QueuedChange) {
        let queue = self.queues.entry(row.peer.clone()).or_default();
        queue.remove(&row.number);
        if queue.is_empty() {
            self.queues.remove(&row.peer);
        }
    }

    pub(super) fn insert_parcel(&mut self, row: &HeldParcel) {
        let (count, bytes) = self.held.entry(row.to.clone()).or_default();
        *count += 1;
        *bytes += row.bytes.len();
    }

    pub(super) fn remove_parcel(&mut self, row: &HeldParcel) {
        if let Some((count, bytes)) = self.held.remove(&row.to).filter(|(count, _)| *count > 1) {
            let rest = (count - 1, bytes.saturating_sub(row.bytes.len()));
            self.held.insert(row.to.clone(), rest);
        }
    }
}

impl State {
    /// Whether this region's feature level has parcels.
    pub(crate) fn has_parcels(&self) -> bool {
        self.has_level(PARCELS_LEVEL)
    }

    /// Whether this region sends and applies parcels. A fenced region knows too little to do either.
    pub fn exchanges_parcels(&self) -> bool {
        self.has_parcels() && self.check_fence().is_ok()
    }

    /// The peers for which changes are queued.
    pub fn exchanges(&self) -> impl Iterator<Item = &Arc<Exchange>> {
        self.exchanges.values()
    }

    /// The stand-in partners among them.
    pub fn queued_partners(&self) -> impl Iterator<Item = &RegionName> {
        self.exchanges().filter(|row| row.is_partner).map(|row| &row.peer)
    }

    /// The exchange with a peer, unless one of the two regions has been restored since it began.
    pub fn exchange(&self, peer: &RegionName) -> Option<&Arc<Exchange>> {
        let (own, pinned) = self.region().zip(self.peer(peer))?;
        let row = self.exchanges.get(peer)?;
        ((row.own_incarnation, row.incarnation) == (own.incarnation, pinned.incarnation)).then_some(row)
    }

    /// The changes in a peer's queue whose numbers follow `after`, in order.
    pub fn queued_changes(
        &self,
        peer: &RegionName,
        after: u64,
    ) -> impl Iterator<Item = &Arc<QueuedChange>> + use<'_> {
        let queue = self.derived.parcels.queues.get(peer).into_iter();
        queue
            .flat_map(move |queue| queue.range((Bound::Excluded(after), Bound::Unbounded)))
            .map(|(_, row)| row)
    }

    /// The length of a peer's queue.
    pub fn queued_change_count(&self, peer: &RegionName) -> usize {
        self.derived.parcels.queues.get(peer).map_or(0, OrdMap::len)
    }

    /// Whether a peer's queue has a change that its outbox does not carry.
    pub fn has_unshipped_changes(&self, peer: &RegionName) -> bool {
        let first = (peer.clone(), ChangeKind::Regional, RecordId::Key(KeyName::FIRST));
        let mut following = self.queued_changes.range(first..);
        following.next().is_some_and(|(_, row)| row.peer == *peer)
    }

    /// The number up to which the peer, or else a majority of the council, has the queued changes.
    pub fn shared_through(&self, exchange: &Exchange) -> u64 {
        if exchange.left_under == self.newest_resolution_number() {
            exchange.left.max(exchange.delivered)
        } else {
            exchange.delivered
        }
    }

    /// The number of the oldest change that neither the peer nor a majority of the council has.
    pub fn oldest_unshared_change(&self, peer: &RegionName) -> Option<u64> {
        let shared = self.shared_through(self.exchange(peer)?);
        self.queued_changes(peer, shared).next().map(|row| row.number)
    }

    /// Whether the peer has yet to acknowledge changes that were left with the other members.
    pub fn has_left_changes_for(&self, peer: &RegionName) -> bool {
        let oldest = self.queued_changes(peer, 0).next();
        let both = oldest.zip(self.exchange(peer));
        both.is_some_and(|(oldest, exchange)| oldest.number <= self.shared_through(exchange))
    }

    /// The number of the newest resolution, or zero.
    pub fn newest_resolution_number(&self) -> u64 {
        self.newest_resolution().map_or(0, |newest| newest.number)
    }

    /// The other members of the council. A region without a council counts all its peers.
    pub fn other_members(&self) -> impl Iterator<Item = &Arc<PeerRegion>> {
        let has_council = self.is_council_member();
        self.peers()
            .filter(move |peer| !has_council || self.is_member(&peer.name))
    }

    /// Whether this region and this many of [`State::other_members`] are a majority.
    pub fn is_majority_with(&self, others: usize) -> bool {
        let members = if self.is_council_member() {
            self.council().len()
        } else {
            self.peers().count() + 1
        };
        2 * (others + 1) > members
    }

    /// The parcels that this region holds for `to`, by sender and number.
    pub fn held_parcels<'a>(&'a self, to: &'a RegionName) -> impl Iterator<Item = &'a Arc<HeldParcel>> {
        self.peers()
            .flat_map(move |from| self.held_parcels_from(to, &from.name, 0))
    }

    /// Those from one sender that end after the change `after`.
    pub(crate) fn held_parcels_from(
        &self,
        to: &RegionName,
        from: &RegionName,
        after: u64,
    ) -> impl Iterator<Item = &Arc<HeldParcel>> + use<'_> {
        let key = |through| (to.clone(), from.clone(), through);
        let range = (Bound::Excluded(key(after)), Bound::Included(key(u64::MAX)));
        self.held_parcels.range(range).map(|(_, row)| row)
    }

    /// The number of [`State::held_parcels`], and their size in bytes.
    pub fn held_parcel_size(&self, to: &RegionName) -> (usize, usize) {
        self.derived.parcels.held.get(to).copied().unwrap_or_default()
    }

    /// The multi-Region keys and their grants that follow `after`. A key follows its grants, because a partner
    /// would refuse their grantees if it had only the key.
    pub fn regional_records(&self, after: Option<RecordId>) -> impl Iterator<Item = RecordId> {
        let (start, last_grant) = match after {
            Some(RecordId::Grant(key, id)) => (Bound::Included(key), Some((key, id))),
            Some(RecordId::Key(key)) => (Bound::Excluded(key), None),
            _ => (Bound::Unbounded, None),
        };

        let keys = self.keys.range((start, Bound::Unbounded));
        keys.filter(|(_, key)| key.has_regional_settings())
            .flat_map(move |(name, _)| {
                let after = last_grant.filter(|(key, _)| key == name).map(|(_, id)| id);
                self.grants_after(*name, after)
                    .map(|grant| RecordId::Grant(grant.key, grant.id))
                    .chain([RecordId::Key(*name)])
            })
    }
}
