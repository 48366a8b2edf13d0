//! The claimant's side: starts a claim, and takes the primary role once every elector has yielded.

use super::eligibility::{
    is_eligible, is_last_candidate, may_withdraw_yield, regions_to_query, remaining_copies,
};
use crate::council::electors::{electors, electors_of, implied_electors, taken_epoch, yielded_epoch};
use crate::fault_injection::{Fault, is_injected};
use crate::feature_level::{READMISSION_LEVEL, REVOKED_TAKEOVER_LEVEL, SHARED_REVOCATIONS_LEVEL};
use crate::limits::{HANDOVER_PROOFS_MAX, PENDING_WINDOW_DAYS_DEFAULT};
use crate::model::council::Resolution;
use crate::model::key::{Deletion, DeletionDeadline, Key};
use crate::model::multi_region::{HandoverProof, MultiRegion, Role};
use crate::model::recovery::{FailoverProgress, Yield};
use crate::model::rows::{Region, Row, RowKey};
use crate::multi_region::keys::materials::reset_holders;
use crate::multi_region::keys::replica_set::unacknowledged_replicas;
use crate::multi_region::keys::rotation::complete_rotation_if_held;
use crate::multi_region::keys::shared_change::shared_change;
use crate::multi_region::outbox::mark_dirty;
use crate::named_rules::named_rules;
use crate::recovery::erasures::{destroy_discarded_object, disable_discarded_copy};
use crate::recovery::rolled_back::record_takeover;
use crate::rules::keys::{count_authz_change, replace_key, start_waiting_period};
use crate::state::CopyStatus;
use crate::state::copies::current_failover;
use crate::vocabulary::{Epoch, Incarnation, RegionName, Timestamp};
use crate::{Changes, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Queues an orphan's claim for every elector that it must ask, and takes the primary role at once if there are none. The
/// caller must have checked [`may_claim`](super::eligibility::may_claim).
pub(crate) fn start_claim(
    state: &State,
    region: &Region,
    held: &Key,
    time: Timestamp,
    changes: &mut Changes,
) {
    let begun = current_failover(state, held).cloned();
    let mut failover = begun.unwrap_or_else(|| FailoverProgress::begin(state, held.multi_region.as_deref()));
    failover.claims = true;
    failover.abstains = !is_eligible(state, held);
    failover
        .yielded_to
        .retain(|other| !may_withdraw_yield(state, held, other));

    let implied = implied_electors(state);
    for &witness in &implied {
        failover
            .yielded_by
            .entry(witness.clone())
            .or_insert_with(|| Yield {
                incarnation: Incarnation::UNKNOWN,
                signature: Arc::from([]),
            });
    }

    let others = regions_to_query(state, held, &failover);
    let asked = electors(state)
        .into_iter()
        .filter(|elector| !implied.contains(elector));
    for peer in asked.chain(&others) {
        mark_dirty(state, changes, peer, held.name.into());
    }
    advance_claim(state, region, held, failover, time, changes);
}

/// Queues the claim again for every elector that has not yielded. Called after the claimant has followed a
/// newer record, which may remove the reason for their refusal.
pub(crate) fn resend_claim(state: &State, changes: &mut Changes, key: &Key) {
    let Some(failover) = current_failover(state, key).filter(|failover| failover.claims) else {
        return;
    };
    for elector in electors(state) {
        if !failover.yielded_by.contains_key(elector) && !is_injected(Fault::ClaimsAreSentOnce) {
            mark_dirty(state, changes, elector, key.name.into());
        }
    }
}

named_rules! {
    /// The next step of an orphan after it has sent a claim or applied a receipt.
    pub(crate) enum ClaimantRule {
        /// The copy has sent no claim, or an elector has not yielded yet. Store the progress.
        AwaitYields,
        /// Every elector has yielded, and the copy is eligible and has yielded to no existing copy. Take the
        /// primary role, drop the replicas whose regions yielded without a copy, and complete a pending
        /// rotation if possible.
        TakeRole,
        /// The copy is not eligible, but every elector and every other remaining copy has yielded. Take the
        /// primary role, because the key would have no primary otherwise. A copy that was pending deletion
        /// and has replicas becomes `PendingReplicaDeletion`.
        TakeRoleAsLast,
        /// Every elector has yielded to a restored copy whose recorded primary is not lost, so no primary
        /// knows this copy. Schedule its deletion, which the owner can cancel. A protected key takes the role instead.
        DiscardRestored,
        /// Every elector has yielded, but the copy may not take the role. Store the progress. A restored copy
        /// counts as confirmed from now on.
        AwaitPrimary,
    }
}

fn classify_progress(
    state: &State,
    region: &Region,
    held: &Key,
    failover: &FailoverProgress,
) -> ClaimantRule {
    let has_yielded = |elector: &&RegionName| failover.yielded_by.contains_key(*elector);
    let all_yielded = if is_injected(Fault::OneYieldIsEnough) {
        electors(state).iter().any(has_yielded)
    } else {
        electors(state).iter().all(has_yielded)
    };
    if !(all_yielded && failover.claims) {
        return ClaimantRule::AwaitYields;
    }
    if failover.would_take() {
        return ClaimantRule::TakeRole;
    }
    if is_last_candidate(state, region, held, failover) {
        return ClaimantRule::TakeRoleAsLast;
    }
    let is_unwanted = |copy: &MultiRegion| {
        // A paired region outside the council was not queried, and may still be the primary.
        let primary = &copy.epoch.region;
        let is_accounted_for = state.is_member(primary) || state.peer(primary).is_none();
        state.copy_status(copy) == CopyStatus::Restored && is_accounted_for
    };
    if !held.multi_region.as_deref().is_some_and(is_unwanted) {
        ClaimantRule::AwaitPrimary
    } else if held.owner().is_some() {
        ClaimantRule::TakeRoleAsLast
    } else {
        ClaimantRule::DiscardRestored
    }
}

/// Advances a claim as its [`ClaimantRule`] prescribes.
pub(super) fn advance_claim(
    state: &State,
    region: &Region,
    held: &Key,
    failover: FailoverProgress,
    time: Timestamp,
    changes: &mut Changes,
) {
    let mut key = held.clone();
    // Only the owner can release the copy of a protected key, so unfinished releases start again after the failback.
    if held.owner().is_some()
        && let Some(copy) = &mut key.multi_region
    {
        let mut released = std::mem::take(&mut copy.abandoned);
        released.retain(|name, _| !copy.replicas.contains_key(name));
        let incarnations = released.iter().map(|(name, incarnation)| (name, *incarnation));
        copy.replicas
            .extend(unacknowledged_replicas(incarnations, &BTreeSet::new()));
    }
    let held = &key;

    let rule = classify_progress(state, region, held, &failover);
    rule.mark_reached();
    match rule {
        ClaimantRule::TakeRole | ClaimantRule::TakeRoleAsLast => {
            take_primary_role(state, region, held, &failover, time, changes)
        }
        ClaimantRule::DiscardRestored => {
            schedule_stale_copy_deletion(state, held, failover, (time, false), changes)
        }
        ClaimantRule::AwaitYields | ClaimantRule::AwaitPrimary => replace_key(changes, held, |key| {
            if let Some(copy) = &mut key.multi_region {
                copy.unconfirmed &= matches!(rule, ClaimantRule::AwaitYields);
                copy.failover = Some(Box::new(failover));
            }
        }),
    }
}

/// Schedules the deletion of a restored copy that no primary wants, keeping any existing schedule. The
/// waiting period protects against a peer that wrongly reports the copy as deleted. With `is_final`, the
/// owner can cancel the deletion only after an operator's reprieve.
pub(super) fn schedule_stale_copy_deletion(
    state: &State,
    held: &Key,
    failover: FailoverProgress,
    (time, is_final): (Timestamp, bool),
    changes: &mut Changes,
) {
    let mut key = held.clone();
    if let Some(copy) = &mut key.multi_region {
        copy.unconfirmed = false;
        copy.handover = None;
        copy.failover = Some(Box::new(failover));
    }

    disable_discarded_copy(state, &mut key, time);
    let deletion = Deletion::after_days(PENDING_WINDOW_DAYS_DEFAULT, time);
    key.deletion.get_or_insert(deletion).is_final |= is_final;
    if is_final {
        // A restored primary may have been waiting for its replicas to be deleted. They are gone now.
        start_waiting_period(&mut key, time);
    }

    for peer in state.peers() {
        changes.remove(RowKey::Outbox(peer.name.clone(), key.name.into()));
    }
    count_authz_change(held, &mut key);
    changes.put(Row::Key(Arc::new(key)));
}

fn take_primary_role(
    state: &State,
    region: &Region,
    held: &Key,
    failover: &FailoverProgress,
    time: Timestamp,
    changes: &mut Changes,
) {
    let mut key = held.clone();
    let resolution = state.resolution(failover.resolution);
    let taker = resolution.and_then(|resolution| resolution.motion.member(&region.name));
    let Some((resolution, taker)) = resolution.zip(taker) else {
        return;
    };
    let Some(copy) = &mut key.multi_region else {
        return;
    };

    let (incarnations, lost) = remaining_copies(state, copy, &region.name, failover);
    if !resolution.motion.founders.is_empty() {
        copy.lost_copies.extend(lost);
    }
    record_takeover(state, held, copy);
    let alone = resolution.motion.is_break_glass() && state.has_level(REVOKED_TAKEOVER_LEVEL);
    copy.break_glass_digest = alone.then_some(resolution.digest);

    start_epoch(copy, taken_epoch(resolution, taker), &incarnations);
    append_yield_proofs(state, resolution, &region.name, failover, copy);

    // A primary must outlive its replicas, so a running waiting period is suspended until they are deleted.
    let awaits_replicas = !incarnations.is_empty() && held.owner().is_none();
    if awaits_replicas && let Some(deletion) = &mut key.deletion {
        deletion.deadline = DeletionDeadline::AwaitingReplicas;
        deletion.shown_date = None;
    }
    if incarnations.is_empty() && state.has_level(READMISSION_LEVEL) {
        start_waiting_period(&mut key, time);
    }

    destroy_discarded_object(state, &mut key);

    // Linked replicas must not be more permissive than their new primary.
    if state.has_level(SHARED_REVOCATIONS_LEVEL)
        && let Some(link) = key.link_mut()
    {
        link.enabled &= held.enabled || held.deletion.is_some();
    }

    count_authz_change(held, &mut key);
    reset_holders(state, changes, &key, &BTreeSet::new());
    for peer in state.peers() {
        changes.remove(RowKey::Outbox(peer.name.clone(), key.name.into()));
    }

    complete_rotation_if_held(state, changes, &mut key, time);
    shared_change(state, changes, key);
}

/// Ends the claim, and makes `copy` the primary of `epoch` with these replicas.
fn start_epoch(copy: &mut MultiRegion, epoch: Epoch, incarnations: &BTreeMap<RegionName, Incarnation>) {
    copy.role = Role::Primary;
    copy.epoch = epoch;
    copy.epoch_promised = copy.epoch_promised.max(copy.epoch.counter);
    copy.replicas = unacknowledged_replicas(
        incarnations
            .iter()
            .map(|(name, incarnation)| (name, *incarnation)),
        &copy.excluded(),
    );

    copy.handover = None;
    copy.failover = None;
    copy.unconfirmed = false;
    // Every elector has yielded, so no further material can arrive.
    copy.creating = false;
}

/// Adds the electors' signed yields as proofs of the epoch that `copy` has just started. Drops the oldest
/// proofs if there are too many.
fn append_yield_proofs(
    state: &State,
    resolution: &Resolution,
    claimant: &RegionName,
    failover: &FailoverProgress,
    copy: &mut MultiRegion,
) {
    let yields = electors_of(state, resolution, claimant).filter_map(|elector| {
        Some(HandoverProof {
            from: yielded_epoch(resolution, elector),
            to: copy.epoch.clone(),
            signature: failover.yielded_by.get(&elector.region)?.signature.clone(),
        })
    });
    copy.proofs.extend(yields);

    let surplus = copy.proofs.len().saturating_sub(HANDOVER_PROOFS_MAX);
    copy.proofs.drain(..surplus);
    copy.proofs.shrink_to_fit();
}
