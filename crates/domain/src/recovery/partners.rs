//! The revocations that **stand-in partners** share. Partners are regions between which a load balancer moves callers.
//!
//! Identities and linked settings replicate as usual. Two further revocations work while the home or the primary is
//! down: a region copies its blocks to its partners, and they fetch its pending disables of linked keys. The list of
//! partners is part of the nodes' configuration, so the replication driver decides whom these rules apply to.

use crate::State;
use crate::feature_level::RETIREMENT_LEVEL;
use crate::model::identity::{Block, IdentityId};
use crate::model::key::KeyName;
use crate::model::multi_region::SharedDisable;
use crate::model::peer_blocks::PeerBlock;
use crate::model::rows::PeerRegion;
use crate::multi_region::keys::disables::lacks_any;
use crate::state::copies::is_known_to_hold;
use crate::vocabulary::RegionName;
use std::ops::Bound;

impl State {
    /// Whether this region blocks the identity, or else the region for which it is standing in. The callers of a
    /// retired region can be at any of its partners, so the blocks of all peers apply to them.
    pub fn is_blocked(&self, id: IdentityId, addressed: Option<&RegionName>) -> bool {
        let is_blocked_by =
            |region: &RegionName| self.derived.peer_blocks.contains_key(&(id, region.clone()));
        let is_blocked_for = |region: &RegionName| {
            let is_retired = self.has_level(RETIREMENT_LEVEL) && self.is_retired(region);
            is_blocked_by(region) || (is_retired && self.peers().any(|peer| is_blocked_by(&peer.name)))
        };
        self.block(&id).is_some() || addressed.is_some_and(is_blocked_for)
    }

    /// Whether a partner's block for all regions must be added to this region's list. That happens only when its
    /// first copy arrives, so a block that this region's operators have removed stays removed.
    pub fn must_adopt(&self, copy: &PeerBlock) -> bool {
        self.block(&copy.block.of).is_none()
            && self
                .peer_blocks(&copy.region)
                .all(|held| held.block != copy.block)
    }

    /// A checksum of this region's blocks, for [`State::has_copies_of_blocks`].
    pub fn blocks_checksum(&self) -> u64 {
        checksum(self.blocks().map(|block| &**block))
    }

    /// Whether this region's copy of a peer's blocks is current.
    pub fn has_copies_of_blocks(&self, peer: &PeerRegion, blocks_checksum: u64) -> bool {
        let copies = self
            .peer_blocks(&peer.name)
            .filter(|copy| copy.incarnation == peer.incarnation);
        checksum(copies.map(|copy| &copy.block)) == blocks_checksum
    }

    /// The pending disables of the keys that `partner` has a copy of, in order of key name.
    pub fn pending_disables(
        &self,
        partner: &RegionName,
        after: Option<KeyName>,
    ) -> impl Iterator<Item = (KeyName, &[SharedDisable])> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let names = self.derived.pending_disables.range((start, Bound::Unbounded));
        names.filter_map(move |name| Some((*name, self.disables_of(name, partner)?)))
    }

    /// Whether this region must apply a disable that `partner` reports.
    pub fn lacks_disable(&self, partner: &RegionName, key: &KeyName, reported: &[SharedDisable]) -> bool {
        self.disables_of(key, partner)
            .is_some_and(|known| lacks_any(self, known, reported))
    }

    /// Whether `partner` has a copy of the key at which callers can revoke it.
    pub(crate) fn shares_revocations_with(&self, partner: &RegionName, key: &KeyName) -> bool {
        self.disables_of(key, partner).is_some()
    }

    /// Returns `None` unless the key is linked here and has a copy in `partner`. A released copy of a protected key
    /// counts until it is erased.
    fn disables_of(&self, name: &KeyName, partner: &RegionName) -> Option<&[SharedDisable]> {
        let key = self.key(name)?;
        let copy = key.multi_region.as_deref()?;

        let is_released = key.owner().is_some() && copy.abandoned.contains_key(partner);
        (is_known_to_hold(copy, partner) || is_released).then_some(&key.link_in_force()?.disables)
    }

    /// Whether a failover has left keys or identities here that do not follow `partner` yet. This region refuses
    /// their records until it has reported its own versions, so the partner may not count them as pending.
    pub fn awaits_successor(&self, partner: &RegionName) -> bool {
        self.generation() > 0 && (!self.has_settled() || self.has_homes_to_take(partner))
    }
}

/// Every new or replaced block has a new time, so it changes the sum.
fn checksum<'a>(blocks: impl Iterator<Item = &'a Block>) -> u64 {
    blocks.fold(0, |sum, block| sum.wrapping_add(block.since.0))
}
