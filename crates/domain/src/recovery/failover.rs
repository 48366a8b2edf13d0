//! Failover of the keys whose primary is in a lost region.
//!
//! A council resolution declares regions lost and fixes a failover order. It *ends* those regions' epochs of
//! earlier generations. A region that has adopted it accepts no further changes from an ended epoch, so the
//! set of changes that the survivors know cannot grow.
//!
//! A copy with an ended epoch is an *orphan*, and may *claim* the primary role. It becomes primary, at the
//! first epoch of the resolution's generation, once every surviving member has *yielded*. A yield is
//! committed to the member's log before it is sent. It promises that the member knows nothing newer about the
//! key, and will not take the role under this resolution. At most one claim can therefore succeed. The
//! failover order only breaks ties.
//!
//! A lost region that returns adopts the resolution too, which orphans its former primaries. It claims them
//! last. Where another copy has already taken the role, that copy responds with its record.

use crate::council::electors::precedes;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{MultiRegion, RecordId};
use crate::model::rows::{OutboxRow, Region};
use crate::multi_region::keys::materials::forget_holdings;
use crate::multi_region::keys::replica_set::remove_replica;
use crate::multi_region::keys::rotation::{complete_rotation_if_held, is_held_where_needed};
use crate::multi_region::keys::shared_change::shared_change;
use crate::named_rules::named_rules;
use crate::recovery::claims::claimant::start_claim;
use crate::recovery::claims::eligibility::{is_eligible, may_claim, would_take_role};
use crate::state::LossStatus;
use crate::state::copies::last_holders;
use crate::vocabulary::{RegionName, Timestamp, first_counter};
use crate::{Changes, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// After this many refusals of an identity by the successor region, failover stops waiting for that identity, unless it has failed
/// over before. The successor would take that one over again, and it would have two homes.
const REFUSALS_AWAITED_MAX: u32 = 8;

impl State {
    /// Whether this region has finished its part of the newest failover. Peers learn this from heartbeats.
    ///
    /// It must seek no primary role, and the successor region must have acknowledged the identities that this
    /// region is still home to. That matters most for identities inherited in an earlier failover.
    pub fn has_settled(&self) -> bool {
        let mut due = self
            .home_successor()
            .into_iter()
            .flat_map(|successor| self.outbox_after_keys(successor));
        let is_awaited = |entry: &Arc<OutboxRow>| {
            let RecordId::Identity(id) = entry.record else {
                return false;
            };
            let is_recent = entry
                .refusal
                .as_ref()
                .is_none_or(|refusal| refusal.count < REFUSALS_AWAITED_MAX);
            self.home_row(id).is_some_and(|row| {
                !self.awaits_home(row) && (is_recent || row.revision() >= first_counter(1))
            })
        };
        !self.seeks_primary_roles() && !due.any(is_awaited)
    }

    /// The orphans for which this region must start or advance a claim.
    pub fn orphans_to_claim(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.orphans().filter(|key| may_claim(self, key))
    }

    /// Whether a key is an orphan whose role this site means to take, although it may not have begun to claim it.
    pub fn is_taking_over(&self, key: &Key) -> bool {
        let is_remaining = self
            .region()
            .zip(self.newest_loss())
            .is_some_and(|(own, newest)| !newest.motion.leaves_out(&own.name));
        let is_orphan = key
            .multi_region
            .as_deref()
            .is_some_and(|copy| self.is_orphan(copy));

        is_orphan && is_remaining && self.check_fence().is_ok() && would_take_role(self, key)
    }

    /// Previews a failover. Lists the copies here that have no primary now, or would have none if the regions
    /// in `lost` were lost. Each comes with whether it is eligible for the primary role. The list is in order
    /// of key name and starts after `after`.
    pub fn orphans_without<'a>(
        &'a self,
        lost: &'a [RegionName],
        after: Option<KeyName>,
    ) -> impl Iterator<Item = (KeyName, bool)> {
        let holders: BTreeSet<&RegionName> = self.losses().map(|loss| &loss.region).chain(lost).collect();
        let would_be = move |copy: &MultiRegion| {
            last_holders(copy).any(|region| holders.contains(region))
                && (self.is_orphan(copy) || last_holders(copy).any(|region| lost.contains(region)))
        };
        // A restored copy of a deleted key needs no primary.
        self.orphans_after_loss_of(lost, after)
            .filter(move |key| !key.was_destroyed() && key.multi_region.as_deref().is_some_and(&would_be))
            .map(|key| (key.name, is_eligible(self, key)))
    }

    /// This region's primaries that must react to the newest loss. Scans all keys that have copies.
    pub fn keys_blocked_by_loss(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.replicable_keys(None)
            .filter(|key| is_blocked_by_loss(self, key))
    }

    /// Whether this region has an orphan whose primary role it still intends to take.
    pub fn seeks_primary_roles(&self) -> bool {
        self.orphans().any(|key| would_take_role(self, key))
    }

    /// The surviving council members that precede this region in the failover order.
    pub fn preceding_regions(&self) -> Vec<&RegionName> {
        let Some((region, newest)) = self.region().zip(self.newest_loss()) else {
            return Vec::new();
        };
        let members = self.council().iter().map(|member| &member.region);
        members
            .filter(|member| !newest.motion.leaves_out(member) && precedes(newest, member, &region.name))
            .collect()
    }
}

/// Whether this region is the key's primary and must react to a loss. That is the case if:
///
/// - the loss was declared without a majority, so the lost region may have taken the role too;
/// - a replica's region was dismissed;
/// - the owner of a protected key may have refused its record before it was readmitted;
/// - a rotation waits only for lost regions; or
/// - a replica was requested before the loss and has not been created, so its region now refuses it.
fn is_blocked_by_loss(state: &State, key: &Key) -> bool {
    let Some(copy) = key.multi_region.as_deref() else {
        return false;
    };
    if !state.is_active_primary(key) {
        return false;
    }

    let pending = key.rotation.pending.as_ref();
    let prepared = pending.and_then(|pending| state.material(&key.name, &pending.material_id));
    let rotates = prepared.is_some_and(|material| is_held_where_needed(state, copy, material));

    let is_old = copy.epoch.generation() < state.generation();
    if is_old && state.is_break_glass() {
        return true;
    }
    if dismissed_replica(state, copy).is_some() {
        return true;
    }

    let owner = key.owner().and_then(|owner| copy.replicas.get(owner));
    let is_awaited = owner.is_some_and(|replica| replica.acknowledged.is_none());
    let has_uncreated_replica = || copy.replicas.values().any(|replica| replica.creation.is_some());
    rotates || (is_old && (is_awaited || has_uncreated_replica()))
}

/// Finds a replica whose region was dismissed from the council while it was lost.
fn dismissed_replica<'a>(state: &State, copy: &'a MultiRegion) -> Option<&'a RegionName> {
    let mut replicas = copy.replicas.keys();
    replicas.find(|region| state.loss_status(region) == LossStatus::Dismissed)
}

named_rules! {
    /// What `SettleLoss` does with one key.
    pub(crate) enum FailoverRule<'a> {
        /// The copy is an orphan in a region that is a member under the resolution, and its claim has not
        /// started or can advance. Send the claim.
        Claim,
        /// This region is the primary, and a replica's region was dismissed while lost. Remove that replica.
        RemoveDismissedReplica(&'a RegionName),
        /// This region is the primary. A rotation waits only for lost regions, or the epoch is of an older
        /// generation and either a replica is still being created or the loss was declared without a
        /// majority. Complete the rotation if possible, and move to the new generation.
        ResumePrimary,
        /// The key needs nothing. Change nothing.
        Unaffected,
    }
}

fn classify_key<'a>(state: &State, key: &'a Key) -> FailoverRule<'a> {
    let Some(copy) = &key.multi_region else {
        return FailoverRule::Unaffected;
    };
    if state.is_orphan(copy) {
        return if may_claim(state, key) {
            FailoverRule::Claim
        } else {
            FailoverRule::Unaffected
        };
    }
    match dismissed_replica(state, copy) {
        Some(dismissed) if state.is_active_primary(key) => FailoverRule::RemoveDismissedReplica(dismissed),
        _ if is_blocked_by_loss(state, key) => FailoverRule::ResumePrimary,
        _ => FailoverRule::Unaffected,
    }
}

/// Applies the newest loss to one key, as its [`FailoverRule`] prescribes.
pub(crate) fn fail_over_key(
    state: &State,
    region: &Region,
    key: &Key,
    time: Timestamp,
    changes: &mut Changes,
) {
    let rule = classify_key(state, key);
    rule.mark_reached();
    match rule {
        FailoverRule::Claim => start_claim(state, region, key, time, changes),
        FailoverRule::RemoveDismissedReplica(dismissed) => {
            remove_replica(state, changes, region, key, dismissed, time)
        }
        FailoverRule::ResumePrimary => resume_after_loss(state, key, time, changes),
        FailoverRule::Unaffected => {}
    }
}

fn resume_after_loss(state: &State, held: &Key, time: Timestamp, changes: &mut Changes) {
    // A region that was declared lost without a majority may have dropped materials that it had acknowledged.
    let newest = state
        .newest_loss()
        .filter(|newest| newest.motion.is_break_glass());
    let copy = held.multi_region.as_deref();
    if let Some(newest) = newest
        && copy.is_some_and(|copy| copy.epoch.generation() < state.generation())
    {
        for lost in &newest.motion.lost {
            forget_holdings(state, changes, held, lost);
        }
    }
    let mut key = held.clone();
    complete_rotation_if_held(state, changes, &mut key, time);
    if let Some(copy) = &mut key.multi_region {
        copy.join_generation(state.generation());
    }
    shared_change(state, changes, key);
}
