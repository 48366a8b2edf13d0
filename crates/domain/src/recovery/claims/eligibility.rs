//! Decides whether an orphan may claim or take the primary role, and which regions it must query.

use crate::State;
use crate::council::electors::{electors, precedes};
use crate::feature_level::{
    BINDING_YIELDS_LEVEL, MUTUAL_YIELD_LEVEL, PARCELS_LEVEL, REFORM_COUNCIL_LEVEL,
    SPLIT_BRAIN_REPLICAS_LEVEL, WAITING_CLAIMS_LEVEL,
};
use crate::model::key::Key;
use crate::model::multi_region::{MultiRegion, Role};
use crate::model::recovery::FailoverProgress;
use crate::model::rows::Region;
use crate::state::copies::{current_failover, last_holders};
use crate::state::{ClaimStatus, CopyStatus, LossStatus};
use crate::vocabulary::{Incarnation, RegionName};
use std::collections::{BTreeMap, BTreeSet};

impl FailoverProgress {
    /// Starts the claim state for the newest loss, with no claims or yields. It remembers the last resolution
    /// under which `copy` yielded, because another region may have taken the role then.
    pub(crate) fn begin(state: &State, copy: Option<&MultiRegion>) -> Self {
        let last = copy.and_then(|copy| copy.failover.as_deref());
        let yielded = last.map_or(0, |last| {
            if last.yielded_to.is_empty() {
                last.yielded_before
            } else {
                last.resolution
            }
        });
        Self {
            resolution: state.generation(),
            yielded_before: if state.has_level(BINDING_YIELDS_LEVEL) {
                yielded
            } else {
                0
            },
            claims: false,
            abstains: false,
            yielded_to: BTreeSet::new(),
            yielded_by: BTreeMap::new(),
            behind: BTreeMap::new(),
        }
    }
}

/// Whether the copy is eligible for the primary role.
///
/// A replica is eligible unless it is creating, pending deletion or pending import. A former primary is
/// eligible in any key state. A restored copy is not eligible unless its recorded primary is lost.
/// Neither a deletion nor an import counts for a protected key: all its copies await the deletion together, and a partner
/// receives imported material only as the primary.
pub(crate) fn is_eligible(state: &State, key: &Key) -> bool {
    let copy = key.multi_region.as_deref();
    if copy.is_some_and(|copy| state.copy_status(copy) == CopyStatus::Restored) {
        return false;
    }
    let had_it = copy.is_some_and(|copy| copy.role == Role::Primary);
    let creating = copy.is_none_or(|copy| copy.creating);
    let is_pending = key.deletion.is_some() || key.awaits_import();
    had_it || (!creating && (!is_pending || key.owner().is_some()))
}

/// Whether this copy may withdraw its yield to `other`, because both have yielded to each other and this
/// region comes first in the failover order. That is safe: `other` has yielded and comes later, so it cannot
/// take the role.
///
/// Only a copy that took the role on the losing side of a split brain yields out of order like this.
pub(crate) fn may_withdraw_yield(state: &State, key: &Key, other: &RegionName) -> bool {
    let is_mutual = current_failover(state, key).is_some_and(|own| own.yielded_by.contains_key(other));
    let lost_split_brain = || {
        key.multi_region
            .iter()
            .any(|copy| state.has_revoked_takeover(copy))
    };
    let comes_first = || {
        let newest = state.newest_loss().zip(state.region());
        newest.is_some_and(|(newest, own)| precedes(newest, &own.name, other))
    };
    state.has_level(MUTUAL_YIELD_LEVEL) && is_mutual && lost_split_brain() && comes_first()
}

/// Whether this region must start a claim for this orphan, or can advance its existing claim.
pub(crate) fn may_claim(state: &State, key: &Key) -> bool {
    // An existing claim is resumed when its conditions change, for example when the copy becomes eligible.
    let undecided = current_failover(state, key).is_none_or(|failover| {
        // The electors and the other copies that had not yielded may have been dismissed since.
        let has_all = || {
            let mut electors = electors(state).into_iter();
            electors.all(|elector| failover.yielded_by.contains_key(elector))
        };
        let only_waits = || state.has_level(WAITING_CLAIMS_LEVEL) && failover.would_take() && has_all();
        let has_become_last = || {
            let is_last = |own: &Region| is_last_candidate(state, own, key, failover);
            state.has_level(PARCELS_LEVEL) && has_all() && state.region().is_some_and(|own| is_last(own))
        };
        let is_able = failover.abstains && is_eligible(state, key);
        let mut yielded_to = failover.yielded_to.iter();
        let may_withdraw = yielded_to.any(|other| may_withdraw_yield(state, key, other));

        !failover.claims
            || is_able
            || may_withdraw
            || only_waits()
            || has_become_last()
            || !regions_to_query(state, key, failover).is_empty()
    });

    let own = state.region().map(|region| &region.name);
    let newest = state.newest_loss().zip(own);
    let counts = newest.is_some_and(|(newest, own)| newest.motion.member(own).is_some());

    state.may_contact_peers() && undecided && counts && state.is_council_member()
}

/// Whether an ineligible copy takes the role anyway. It does when every other remaining copy has yielded to
/// it, because the key would otherwise have no primary.
pub(super) fn is_last_candidate(
    state: &State,
    region: &Region,
    held: &Key,
    failover: &FailoverProgress,
) -> bool {
    let copy = held.multi_region.as_deref();
    let is_wanted = copy.is_some_and(|copy| state.copy_status(copy) != CopyStatus::Restored);
    is_wanted
        && failover.is_free()
        && state.has_level(REFORM_COUNCIL_LEVEL)
        && copies_yet_to_yield(state, &region.name, held, failover)
            .next()
            .is_none()
}

/// The regions that might have a copy and have not yielded, except those that were dismissed while lost.
fn copies_yet_to_yield<'a>(
    state: &'a State,
    own: &RegionName,
    held: &Key,
    failover: &'a FailoverProgress,
) -> impl Iterator<Item = RegionName> + use<'a> {
    let copy = held.multi_region.as_deref();
    let others = copy.map(|copy| remaining_copies(state, copy, own, failover).0);
    let others = others.into_iter().flat_map(BTreeMap::into_keys);
    let is_dismissed = |region: &RegionName| state.loss_status(region) == LossStatus::Dismissed;
    others.filter(move |region| !failover.yielded_by.contains_key(region) && !is_dismissed(region))
}

/// The regions to which an ineligible copy must still send its claim to find out whether it is the last
/// candidate. Unlike the electors, they include lost regions that have returned.
pub(crate) fn regions_to_query(state: &State, held: &Key, failover: &FailoverProgress) -> Vec<RegionName> {
    let waits = failover.abstains && failover.is_free() && state.has_level(REFORM_COUNCIL_LEVEL);
    if !waits {
        return Vec::new();
    }
    let Some(region) = state.region() else {
        return Vec::new();
    };

    let is_queried = |peer: &RegionName| state.outbox_row(peer, &held.name.into()).is_some();
    let others = copies_yet_to_yield(state, &region.name, held, failover);
    others
        .filter(|other| state.peer(other).is_some() && !state.is_lost(other) && !is_queried(other))
        .collect()
}

/// Returns the key's other copies with their incarnations, and the regions that should have a copy but
/// yielded without one.
pub(super) fn remaining_copies(
    state: &State,
    copy: &MultiRegion,
    own: &RegionName,
    failover: &FailoverProgress,
) -> (BTreeMap<RegionName, Incarnation>, Vec<RegionName>) {
    // Replicas do not store the incarnation of the primary's copy. Its region reports that when it returns.
    let holders = last_holders(copy).map(|region| (region.clone(), Incarnation::UNKNOWN));
    let replicas = copy
        .replicas
        .iter()
        .map(|(region, replica)| (region.clone(), replica.incarnation));
    let mut incarnations: BTreeMap<RegionName, Incarnation> = holders.chain(replicas).collect();
    incarnations.remove(own);
    let is_split = state.is_break_glass() && state.has_level(SPLIT_BRAIN_REPLICAS_LEVEL);
    let mut lost = Vec::new();
    for (region, yielded) in &failover.yielded_by {
        match incarnations.get_mut(region) {
            Some(_) if yielded.incarnation == Incarnation::UNKNOWN => {
                incarnations.remove(region);
                lost.push(region.clone());
            }
            Some(incarnation) => *incarnation = yielded.incarnation,
            // Another side of a split brain created this copy, whose record did not count as newer.
            None if is_split
                && yielded.incarnation != Incarnation::UNKNOWN
                && !copy.abandoned.contains_key(region) =>
            {
                incarnations.insert(region.clone(), yielded.incarnation);
            }
            None => {}
        }
    }
    (incarnations, lost)
}

/// Whether this copy intends to take the primary role. Before it has sent a claim, that depends only on
/// whether it is eligible.
pub(crate) fn would_take_role(state: &State, key: &Key) -> bool {
    match state.claim_status(key) {
        ClaimStatus::NotStarted | ClaimStatus::Responding => is_eligible(state, key),
        ClaimStatus::Claiming => true,
        ClaimStatus::Querying => false,
    }
}
