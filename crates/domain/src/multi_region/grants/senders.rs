//! Decides from which regions a new grant is accepted.
//!
//! Only a site that manages a key creates grants on it, and it sends each to every copy. Another holder is therefore
//! believed only if a manager may be unable to do so. That holder may then have the only copy of a grant, which must
//! neither be lost nor stay hidden from the key's manager.

use crate::feature_level::SHARED_GRANTS_LEVEL;
use crate::model::key::Key;
use crate::multi_region::keys::epoch_chain::is_yield;
use crate::state::copies::{is_known_to_hold, last_holders};
use crate::vocabulary::RegionName;
use crate::{Changes, State};
use itertools::Itertools;
use std::sync::Arc;

/// Whether `sender`, which holds a copy of the protected key, may add a grant that is unknown here.
pub(crate) fn may_add_grants(state: &State, key: &Key, sender: &RegionName) -> bool {
    if state.generation() == 0 {
        return key.owner() == Some(sender);
    }

    let mut managers = managers_of(key);
    managers.extend(lost_after_owner(state, key));
    if managers.contains(&sender) {
        return true;
    }

    // After a split brain, the winning side does not know which sites managed the key on the other side.
    let had_split_brain = state.has_used_break_glass();
    let was_erased_here = state.tombstone(&key.name).is_some();
    had_split_brain
        || was_erased_here
        || managers
            .iter()
            .any(|manager| may_lack_grants(state, key, manager))
}

/// The regions that are known here to manage the key, or to have managed it. A region may repeat.
fn managers_of(key: &Key) -> Vec<&RegionName> {
    let mut managers = Vec::from_iter(key.owner());
    if let Some(link) = key.link() {
        managers.extend(&link.former_primaries);
    }
    if let Some(copy) = key.multi_region.as_deref() {
        managers.extend(last_holders(copy));
        managers.extend(copy.takeovers.iter().map(|takeover| &takeover.stamp.epoch.region));
    }
    managers
}

/// The sites that were declared lost after the key's owner first was. Each may have taken the key over, and then have
/// been lost before this region received its record.
fn lost_after_owner<'a>(state: &'a State, key: &Key) -> Vec<&'a RegionName> {
    let of_owner = key.owner().and_then(|owner| state.loss(owner));
    let Some(first) = of_owner.and_then(|loss| loss.resolutions.first()) else {
        return Vec::new();
    };

    state
        .losses()
        .filter(|loss| loss.resolutions.iter().any(|number| number > first))
        .map(|loss| &loss.region)
        .filter(|region| !state.is_witness(region))
        .collect()
}

/// Whether a manager has no copy of the key, is lost, or was dismissed, restored or re-created.
fn may_lack_grants(state: &State, key: &Key, manager: &RegionName) -> bool {
    let copy = key.multi_region.as_deref();
    if !copy.is_some_and(|copy| is_known_to_hold(copy, manager)) {
        return true;
    }

    let has_one_incarnation = state
        .resolutions
        .values()
        .filter_map(|resolution| resolution.motion.member(manager))
        .map(|member| member.incarnation)
        .all_equal();

    state.is_lost(manager) || !state.is_member(manager) || state.was_restored(manager) || !has_one_incarnation
}

/// Remembers each partner that ceases to be a key's primary, because it may have grants that it has yet to send.
pub(crate) fn record_former_primaries(state: &State, changes: &mut Changes) {
    if !state.has_level(SHARED_GRANTS_LEVEL) {
        return;
    }

    for key in changes.keys_mut().filter(|key| key.owner().is_some()) {
        // A handover's proof names its source, even if this copy has missed that region's own records.
        let proofs = key.multi_region.iter().flat_map(|copy| &copy.proofs);
        let handovers = proofs.filter(|proof| !is_yield(proof));
        let mut primaries: Vec<RegionName> = handovers.map(|proof| proof.from.region.clone()).collect();
        primaries.extend(state.key(&key.name).and_then(|held| primary_of(held)).cloned());

        for former in primaries {
            let is_recorded = key
                .link()
                .is_some_and(|link| link.former_primaries.contains(&former));
            if is_recorded || primary_of(key) == Some(&former) || key.owner() == Some(&former) {
                continue;
            }
            if let Some(link) = Arc::make_mut(key).link_mut() {
                link.former_primaries.push(former);
            }
        }
    }
}

fn primary_of(key: &Key) -> Option<&RegionName> {
    Some(&key.multi_region.as_deref()?.epoch.region)
}
