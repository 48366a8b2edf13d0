//! Queries about this region's copy of a multi-Region key.

use super::State;
use crate::feature_level::{FOUNDING_LEVEL, KNOWN_ENDS_LEVEL};
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{MultiRegion, RecordStamp, Role};
use crate::model::recovery::Succession;
use crate::vocabulary::{Epoch, Incarnation, KeyOrigin, RegionName};

impl State {
    /// Whether a resolution has ended the copy's epoch, or the one to which its role was on its way.
    pub(crate) fn has_lost_primary(&self, copy: &MultiRegion) -> bool {
        let offered_epoch = copy.handover.as_ref().map(|handover| &handover.epoch);
        self.ended_by(&copy.epoch).is_some()
            || offered_epoch.is_some_and(|epoch| self.ended_by(epoch).is_some())
    }

    /// Whether this copy took the primary role under a resolution that is not held here any more: operators have settled for that of
    /// another region, which went on without it.
    pub(crate) fn has_given_up(&self, copy: &MultiRegion) -> bool {
        let is_held = |digest: &[u8; 32]| self.resolutions.values().any(|held| held.digest == *digest);
        copy.taken_alone.is_some_and(|digest| !is_held(&digest))
    }

    /// The newest epoch of this copy that others can know of: what it has given up led to none.
    pub(crate) fn believed_epoch<'a>(&self, copy: &'a MultiRegion) -> &'a Epoch {
        let before = copy.taken.last().filter(|_| self.has_given_up(copy));
        before.map_or(&copy.epoch, |taken| &taken.stamp.epoch)
    }

    /// The incarnation for which `peer` has yet to acknowledge a notice from this region: that its replica of
    /// the key was abandoned or, with [`Incarnation::ALL`], that the key was deleted.
    pub(crate) fn pending_notice(&self, key: &KeyName, peer: &RegionName) -> Option<Incarnation> {
        let notices = match self.key(key) {
            Some(key) => {
                &key.multi_region
                    .as_ref()
                    .filter(|copy| copy.role == Role::Primary)?
                    .abandoned
            }
            None => &self.tombstone(key)?.abandoned,
        };
        notices.get(peer).copied()
    }
}

/// What this copy has claimed and yielded under the newest resolution.
pub(crate) fn present_succession<'a>(state: &State, key: &'a Key) -> Option<&'a Succession> {
    let succession = key.multi_region.as_ref()?.succession.as_ref();
    succession.filter(|succession| succession.resolution == state.generation())
}

/// Whether a region has a copy of the key, as far as this one is known to say. Nobody else is told of its material.
pub(crate) fn is_known_to_hold(copy: &MultiRegion, region: &RegionName) -> bool {
    copy.replicas.contains_key(region) || last_holders(copy).any(|holder| holder == region)
}

/// The regions that may have had the primary role last, as far as an orphaned copy knows.
pub(crate) fn last_holders(copy: &MultiRegion) -> impl Iterator<Item = &RegionName> {
    let target = copy.handover.as_ref().map(|handover| &handover.target);
    std::iter::once(&copy.epoch.region).chain(target)
}

/// Whether a copy from a backup has a record of a lost primary that was not known here when the role was taken. Then it is no proof that it
/// was deleted that this region does not count it.
pub(crate) fn knows_more(state: &State, copy: &MultiRegion, held: &RecordStamp) -> bool {
    // The role may have been moved since, to that copy, before the loss.
    let is_before_loss = |known: &RecordStamp| {
        let loss = state
            .ended_by(&known.epoch)
            .filter(|_| state.has_level(KNOWN_ENDS_LEVEL));
        loss.is_some_and(|loss| held.epoch.generation() < loss) && state.ended_by(&held.epoch).is_some()
    };
    let is_before =
        |known: &RecordStamp| known < held && (known.epoch == held.epoch || is_before_loss(known));
    state.has_level(FOUNDING_LEVEL) && copy.taken.iter().any(|taken| is_before(&taken.stamp))
}

/// Whether materials that a returned region alone has are added to the key's. Of imported ones there would be commitments only, and
/// the key would wait for an import; as it does anyway while it has none.
pub(crate) fn takes_materials(state: &State, key: &Key) -> bool {
    key.origin != KeyOrigin::External || lacks_material(state, key)
}

/// Whether this copy is from before the first import into its key.
pub(crate) fn lacks_material(state: &State, key: &Key) -> bool {
    state.materials_of(key.name, 0).next().is_none() && state.has_level(FOUNDING_LEVEL)
}
