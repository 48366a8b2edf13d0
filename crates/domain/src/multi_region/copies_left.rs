//! Which other copies a key has, as a region counts them that takes its primary role after a loss.

use super::record::RecordStamp;
use super::role::MultiRegion;
use crate::State;
use crate::feature_level::{FOUNDING_LEVEL, KNOWN_ENDS_LEVEL};
use crate::succession::{Succession, last_holders};
use crate::vocabulary::{Incarnation, RegionName};
use std::collections::BTreeMap;

/// The copies, each with its life as far as it is known; and the regions that should have one, and have said that they have none.
pub(super) fn copies_left(
    copy: &MultiRegion,
    own: &RegionName,
    succession: &Succession,
) -> (BTreeMap<RegionName, Incarnation>, Vec<RegionName>) {
    // A primary's copy is not named to its replicas. When its region returns it says which life it has.
    let holders = last_holders(copy).map(|region| (region.clone(), Incarnation::UNKNOWN));
    let replicas = copy
        .replicas
        .iter()
        .map(|(region, replica)| (region.clone(), replica.incarnation));
    let mut lives: BTreeMap<RegionName, Incarnation> = holders.chain(replicas).collect();
    lives.remove(own);
    let mut lost = Vec::new();
    for (region, told) in &succession.yielded_by {
        match lives.get_mut(region) {
            Some(_) if told.incarnation == Incarnation::UNKNOWN => {
                lives.remove(region);
                lost.push(region.clone());
            }
            Some(life) => *life = told.incarnation,
            None => {}
        }
    }
    (lives, lost)
}

/// Whether a copy from a backup has a record of a lost primary that was not known here when the role was taken. Then it is no proof that it
/// was deleted that this region does not count it.
pub(super) fn knows_more(state: &State, copy: &MultiRegion, held: &RecordStamp) -> bool {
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
