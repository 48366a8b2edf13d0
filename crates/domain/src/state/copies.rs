//! Queries about this region's copy of a multi-Region key.

use super::State;
use crate::feature_level::{
    CANCELLATIONS_LEVEL, DELETION_NOTICES_LEVEL, PROTECTED_IMPORTS_LEVEL, REFORM_COUNCIL_LEVEL,
};
use crate::model::key::{Key, KeyName, Material};
use crate::model::multi_region::{MultiRegion, RecordStamp, Role};
use crate::model::recovery::FailoverProgress;
use crate::vocabulary::{Epoch, Incarnation, KeyOrigin, MaterialId, RegionName};

impl State {
    /// Whether a resolution has ended the copy's epoch, or the epoch that it offered in a handover.
    pub(crate) fn has_lost_primary(&self, copy: &MultiRegion) -> bool {
        let offered_epoch = copy.handover.as_ref().map(|handover| &handover.epoch);
        self.ended_by(&copy.epoch).is_some()
            || offered_epoch.is_some_and(|epoch| self.ended_by(epoch).is_some())
    }

    /// Whether this copy became primary under a break-glass resolution that this region has since discarded,
    /// because operators resolved the split brain in favour of the other side.
    pub(crate) fn has_revoked_takeover(&self, copy: &MultiRegion) -> bool {
        let is_held = |digest: &[u8; 32]| self.resolutions.values().any(|held| held.digest == *digest);
        copy.break_glass_digest.is_some_and(|digest| !is_held(&digest))
    }

    /// The newest epoch of this copy that other regions can recognize. If its takeover was revoked, this is
    /// the epoch before the takeover.
    pub(crate) fn last_valid_epoch<'a>(&self, copy: &'a MultiRegion) -> &'a Epoch {
        match copy.takeovers.last() {
            Some(takeover) if self.has_revoked_takeover(copy) => &takeover.stamp.epoch,
            _ => &copy.epoch,
        }
    }

    /// The incarnation for which `peer` has yet to acknowledge a notice from this region: that its replica of
    /// the key was abandoned or, with [`Incarnation::ALL`], that the key was deleted.
    pub(crate) fn pending_notice(&self, key: &KeyName, peer: &RegionName) -> Option<Incarnation> {
        let notices = match self.key(key) {
            Some(key) => {
                &key.multi_region
                    .as_deref()
                    .filter(|copy| copy.role == Role::Primary)?
                    .abandoned
            }
            None => &self.tombstone(key)?.abandoned,
        };
        notices.get(peer).copied()
    }
}

/// The copy's failover progress, if it belongs to the newest resolution that declared a region lost.
pub(crate) fn current_failover<'a>(state: &State, key: &'a Key) -> Option<&'a FailoverProgress> {
    let failover = key.multi_region.as_deref()?.failover.as_deref();
    failover.filter(|failover| failover.resolution == state.generation())
}

/// Whether this copy's record names `region` as a replica, the primary or the target of a handover. Only such
/// a region is allowed to learn about the key's material without proof of possession.
pub(crate) fn is_known_to_hold(copy: &MultiRegion, region: &RegionName) -> bool {
    copy.replicas.contains_key(region) || last_holders(copy).any(|holder| holder == region)
}

/// Whether the primary `key` accepts a returning copy in `region` without proof of possession. That includes a released
/// copy of an imported key, which has no material in common with the primary if both have made a first import.
pub(crate) fn expects_copy_in(key: &Key, region: &RegionName) -> bool {
    key.multi_region.as_deref().is_some_and(|copy| {
        let is_released = key.is_protected_import() && copy.abandoned.contains_key(region);
        copy.replicas.contains_key(region) || is_released
    })
}

/// The regions that might have been the last primary: the recorded primary, and the target of a handover in
/// progress.
pub(crate) fn last_holders(copy: &MultiRegion) -> impl Iterator<Item = &RegionName> {
    let target = copy.handover.as_ref().map(|handover| &handover.target);
    std::iter::once(&copy.epoch.region).chain(target)
}

/// Whether a restored copy's record, `held`, is from a lost primary and newer than the record from which the
/// failover started. If so, the copy's absence from this region's replica set does not prove that it was
/// deleted. Always false below `REFORM_COUNCIL_LEVEL`.
pub(crate) fn has_newer_record(state: &State, copy: &MultiRegion, held: &RecordStamp) -> bool {
    // A handover before the loss may have moved the role to the restored copy, in a later epoch.
    let is_before_loss = |known: &RecordStamp| {
        if !state.has_level(DELETION_NOTICES_LEVEL) {
            return false;
        }
        let loss = state.ended_by(&known.epoch);
        loss.is_some_and(|loss| held.epoch.generation() < loss) && state.ended_by(&held.epoch).is_some()
    };

    // A key that a restored owner has converted again has the counter 0. Every other record is newer.
    let is_converted_again =
        |known: &RecordStamp| known.epoch.counter == 0 && state.has_level(PROTECTED_IMPORTS_LEVEL);

    // A restored owner takes the role without its successor's record if that successor is lost too.
    let is_of_lost_successor = copy.link.as_ref().is_some_and(|link| link.owner.is_some())
        && state.ended_by(&held.epoch).is_some()
        && state.has_level(CANCELLATIONS_LEVEL);

    let is_before = |known: &RecordStamp| {
        let is_missed = known.epoch == held.epoch || is_before_loss(known) || is_converted_again(known);
        known < held && (is_missed || is_of_lost_successor)
    };
    state.has_level(REFORM_COUNCIL_LEVEL) && copy.takeovers.iter().any(|takeover| is_before(&takeover.stamp))
}

/// Whether the key accepts material that only a returning region has. An imported key does so only while it
/// has no material at all: it would receive only commitments, which would put it into PendingImport.
pub(crate) fn accepts_lost_materials(state: &State, key: &Key) -> bool {
    key.origin != KeyOrigin::External || lacks_material(state, key)
}

/// Whether this copy stores materials from a returning region. The primary of a protected key also stores
/// commitments, because the returning region may be the only one that knows which id its ciphertexts have.
pub(crate) fn stores_lost_materials(state: &State, key: &Key) -> bool {
    accepts_lost_materials(state, key) || (key.is_protected_import() && state.has_role(key))
}

/// Whether this copy must learn of a material that a returning region has used.
pub(crate) fn wants_lost_material(state: &State, key: &Key, id: &MaterialId) -> bool {
    let held = state.material(&key.name, id);
    stores_lost_materials(state, key) && held.is_none_or(|material| is_unused_import(key, material))
}

/// The materials on which this copy knows that ciphertexts may depend. It removes their rows only with the key.
pub(crate) fn used_materials<'a>(state: &'a State, key: &'a Key) -> impl Iterator<Item = MaterialId> {
    state
        .materials_of(key.name, 0)
        .filter(move |material| !is_unused_import(key, material))
        .map(|material| material.material_id)
}

/// Whether this is the pending material of a protected key, and no rotation to it is known here.
fn is_unused_import(key: &Key, material: &Material) -> bool {
    key.owner().is_some() && key.imported_pending() == Some(material.material_id) && !key.has_used(material)
}

/// Whether this copy has no material, because it predates the first import into its key. Always false below
/// `REFORM_COUNCIL_LEVEL`.
pub(crate) fn lacks_material(state: &State, key: &Key) -> bool {
    state.materials_of(key.name, 0).next().is_none() && state.has_level(REFORM_COUNCIL_LEVEL)
}
