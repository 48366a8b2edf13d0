//! The only ways in which a partner erases its copy of a protected key. The owner must confirm, as the unfenced primary,
//! that it has deleted the key or holds every used material. A key that the owner merely lacks is given back to it.
//! After the owner's dismissal, its successor takes its place. Its notices may arrive after the owner was recreated.

use super::erasures::{merge_missed_erasure, reported_cause};
use super::rolled_back::keep_dropped_calls;
use crate::feature_level::{CANCELLATIONS_LEVEL, KEPT_REVOCATIONS_LEVEL, MANAGEMENT_LEVEL};
use crate::model::key::Key;
use crate::model::multi_region::{AcceptOutcome, MultiRegion, Tombstone};
use crate::model::recovery::Abandonment;
use crate::multi_region::keys::disables::lacks_any;
use crate::multi_region::keys::epoch_chain::links;
use crate::multi_region::keys::incoming::refused;
use crate::multi_region::keys::tombstones::put_tombstone;
use crate::rules::keys::remove_key;
use crate::state::copies::used_materials;
use crate::vocabulary::{Incarnation, RegionName};
use crate::{Changes, State};
use std::collections::BTreeMap;

/// Responds to a notice that the key was deleted, or that this copy is no longer wanted.
pub(crate) fn accept_release(
    state: &State,
    from: &RegionName,
    held: &Key,
    notice: &Abandonment,
    changes: &mut Changes,
) -> AcceptOutcome {
    if is_overtaken(state, from, held, notice) {
        *changes = merge_missed_erasure(state, from, held, notice);
        return AcceptOutcome::Gone {
            incarnation: notice.incarnation,
        };
    }

    let epoch = &notice.stamp.epoch;
    let leads_to_sender =
        |copy: &MultiRegion| links(state, state.last_valid_epoch(copy), epoch, &notice.proofs);

    // A successor's epoch advances when it requests a copy for the recreated owner, even if a release
    // is still on its way.
    let followed = held.multi_region.as_deref().map(|copy| &copy.epoch);
    let earliest = followed
        .filter(|own| own.region == *from && *own < epoch && state.has_level(CANCELLATIONS_LEVEL))
        .unwrap_or(epoch);
    let is_from_successor = (state.has_dismissed_owner(held) || state.had_dismissed_owner(held, earliest))
        && held.multi_region.as_deref().is_some_and(leads_to_sender);
    let is_from_owner =
        (held.owner() == Some(from) || is_from_successor) && epoch.region == *from && !state.is_lost(from);
    let is_informed = state.may_contact_peers() && epoch.generation() <= state.generation();
    let copy = match held.multi_region.as_deref() {
        Some(copy) if is_from_owner && is_informed => copy,
        _ => return refused(format!("{from} is not known here as the key's owner and primary")),
    };

    // After a restore, the owner may know this copy under another incarnation.
    if notice.stamp > copy.stamp()
        || [copy.incarnation, Incarnation::ALL, Incarnation::UNKNOWN].contains(&notice.incarnation)
    {
        if notice.stamp < copy.stamp() {
            return AcceptOutcome::Stale { stamp: copy.stamp() };
        }
        if notice.incarnation != Incarnation::ALL
            && let Some(reason) = reason_to_keep(state, from, held, copy, notice)
        {
            return refused(reason);
        }
        if notice.incarnation != Incarnation::ALL {
            keep_dropped_calls(state, changes, from, &held.name);
        }
        erase(state, held, Some(notice), changes);
    }
    AcceptOutcome::Gone {
        incarnation: notice.incarnation,
    }
}

/// Returns what the owner, which keeps the key, must receive before this copy may be erased.
fn reason_to_keep(
    state: &State,
    from: &RegionName,
    held: &Key,
    copy: &MultiRegion,
    notice: &Abandonment,
) -> Option<&'static str> {
    let has_unknown_disable = held
        .link()
        .is_some_and(|link| link.is_disable_pending && lacks_any(state, &notice.disables, &link.disables));
    let has_yet_to_rejoin =
        state.is_orphan(copy) && state.is_council_member() && state.has_level(CANCELLATIONS_LEVEL);

    if used_materials(state, held).any(|id| !notice.materials.contains(&id)) {
        Some("this region has key material that the owner must receive first")
    } else if state.queued_grants(from, held.name).next().is_some() {
        Some("this region has changes to grants, which the owner must learn of first")
    } else if owes_import_report(state, held, copy, from) {
        Some("this region may have deleted key material, which the owner must learn of first")
    } else if has_unknown_disable && state.has_level(KEPT_REVOCATIONS_LEVEL) {
        Some(
            "this region has disabled the key, which the owner must learn of first; \
             both regions need feature level 14, and must list each other in [stand_in]",
        )
    } else if has_yet_to_rejoin {
        Some("this region's copy has not rejoined since a failover or a restore, and may have newer changes")
    } else {
        None
    }
}

/// Whether a successor reports a deletion, but another site has taken the key over since. The key stays. The notice is
/// acknowledged, because the sender may never get a copy again, which would otherwise end it.
fn is_overtaken(state: &State, from: &RegionName, held: &Key, notice: &Abandonment) -> bool {
    let has_later_primary = held.multi_region.as_deref().is_some_and(|copy| {
        copy.epoch.generation() > notice.stamp.epoch.generation() && copy.epoch.region != *from
    });

    has_later_primary
        && notice.incarnation == Incarnation::ALL
        && held.owner() != Some(from)
        && state.has_level(MANAGEMENT_LEVEL)
}

/// Whether the primary in `region` may lack this copy's imports and deletions. An orphan reports them only after its
/// claim has made it a replica again.
fn owes_import_report(state: &State, held: &Key, copy: &MultiRegion, region: &RegionName) -> bool {
    let owes_report = if state.is_orphan(copy) {
        state.is_council_member()
    } else {
        let is_following = held.is_replica() && copy.epoch.region == *region;
        is_following && state.outbox_row(region, &held.name.into()).is_some()
    };

    held.is_protected_import() && owes_report
}

/// Erases the copy. There is no notice if the owner has confirmed the deletion in response to a claim.
pub(super) fn erase(state: &State, held: &Key, notice: Option<&Abandonment>, changes: &mut Changes) {
    let Some(copy) = &held.multi_region else {
        return;
    };
    remove_key(state, changes, held, state.log_time());
    let is_deleted = notice.is_some_and(|notice| notice.incarnation == Incarnation::ALL);
    let tombstone = Tombstone {
        key: held.name,
        incarnation: if is_deleted {
            Incarnation::ALL
        } else {
            copy.incarnation
        },
        stamp: notice.map_or_else(|| copy.stamp(), |notice| notice.stamp.clone()),
        report_to: None,
        deleted_at: state.log_time(),
        abandoned: BTreeMap::new(),
        proofs: notice.map(|notice| notice.proofs.clone()).unwrap_or_default(),
        earlier: vec![copy.incarnation],
        deleted_by: notice
            .map(|notice| reported_cause(state, notice))
            .unwrap_or_default(),
    };
    put_tombstone(state, changes, tombstone);
}
