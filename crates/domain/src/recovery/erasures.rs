//! An erasure is a fact that outlasts a restore.
//!
//! Every site that knows that a key was deleted everywhere tells each new incarnation of a peer. A restored copy is then
//! discarded, and a recreated site remembers the erasure too. If a copy has survived at a site that missed the deletion,
//! the key returns, because one peer's word must not destroy the last copy. It then returns disabled.

use super::rolled_back::save_dropped;
use crate::feature_level::CANCELLATIONS_LEVEL;
use crate::model::key::Key;
use crate::model::kmip::KmipCopy;
use crate::model::lost_revocations::Revocation;
use crate::model::multi_region::{Receipt, SharedDisable, SharedRecord, Tombstone};
use crate::model::recovery::{Abandonment, Takeover};
use crate::multi_region::keys::disables::{disable_all_copies, lacks_any, merge, new_disable};
use crate::multi_region::keys::protection::{convert, is_account_partner, may_have_copies};
use crate::multi_region::outbox::mark_dirty;
use crate::rules::fenced_disables::may_be_replaced;
use crate::rules::keys::replace_key;
use crate::rules::kmip::set_object;
use crate::state::copies::expects_copy_in;
use crate::vocabulary::{Incarnation, KmipState, RegionName, Timestamp};
use crate::{Changes, Row, State};
use std::sync::Arc;

/// The [`Tombstone::deleted_by`] of a copy whose waiting period has ended.
pub(crate) fn cause_of_erasure(state: &State, key: &Key) -> Vec<SharedDisable> {
    let is_destroyed = key.kmip.as_deref().map(KmipCopy::recorded_state) == Some(KmipState::Destroyed);
    match (key.multi_region.as_deref(), key.link()) {
        _ if !state.has_level(CANCELLATIONS_LEVEL) => Vec::new(),
        (_, Some(link)) if link.owner.is_some() => link.disables.clone(),
        // The replicas of a KMIP object are erased before its primary, so no notice tells them.
        (Some(copy), _) if is_destroyed => vec![new_disable(&copy.epoch.region, &[], state.log_time())],
        _ => Vec::new(),
    }
}

/// Returns an ordinary key as a protected one if it may have been that before this region's restore. Its erasure then
/// leaves a tombstone, because a partner's backup may have a copy.
pub(crate) fn as_protected_before_restore(state: &State, key: &Key) -> Option<Key> {
    let needs_tombstone = may_have_copies(state, key) && state.has_level(CANCELLATIONS_LEVEL);
    let region = state.region().filter(|_| needs_tombstone)?;
    Some(convert(state, region, key))
}

/// The [`Tombstone::deleted_by`] that a notice reports.
pub(super) fn reported_cause(state: &State, notice: &Abandonment) -> Vec<SharedDisable> {
    let mut cause = Vec::new();
    if notice.incarnation == Incarnation::ALL && state.has_level(CANCELLATIONS_LEVEL) {
        merge(state, &mut cause, &notice.disables);
    }

    // A disable from the far future would cover all later ones of its region.
    let latest = state.log_time().plus_days(1);
    cause
        .iter_mut()
        .for_each(|disable| disable.at = disable.at.min(latest));
    cause
}

/// Queues a notice of every erased key for a peer that was restored or recreated.
pub(crate) fn relay_erasures(state: &State, changes: &mut Changes, peer: &RegionName) {
    if !state.has_level(CANCELLATIONS_LEVEL) || !state.may_contact_peers() {
        return;
    }

    let is_erased = |ended: &&Arc<Tombstone>| {
        state.key(&ended.key).is_none() && state.was_destroyed(&ended.key, &ended.stamp)
    };
    for ended in state.tombstones.values().filter(is_erased) {
        let mut ended = Tombstone::clone(ended);
        ended.abandoned.entry(peer.clone()).or_insert(Incarnation::ALL);
        mark_dirty(state, changes, peer, ended.key.into());
        changes.put(Row::Tombstone(Arc::new(ended)));
    }
}

/// Whether the receipt is for a notice of a key that another region has deleted. A peer with a copy need not believe
/// such a notice, because its claim asks about the deletion.
pub(super) fn is_relayed(state: &State, receipt: &Receipt) -> bool {
    let ended = state.tombstone(&receipt.key).zip(state.region());
    receipt.incarnation == Incarnation::ALL
        && state.has_level(CANCELLATIONS_LEVEL)
        && ended.is_some_and(|(ended, own)| ended.stamp.epoch.region != own.name)
}

/// Whether the notice reports the erasure of a key that this region has from a backup which predates its protection.
/// Only the first such notice counts, because an operator may have decided to keep the key. It leaves a tombstone.
pub(super) fn concerns_ordinary_key(state: &State, key: &Key, notice: &Abandonment) -> bool {
    let is_from_backup = may_have_copies(state, key) || may_be_replaced(state, key);
    let is_new = notice.incarnation == Incarnation::ALL && state.tombstone(&key.name).is_none();
    is_new && is_from_backup && state.has_level(CANCELLATIONS_LEVEL)
}

/// Lists the deletion that a notice reports if it [`concerns_ordinary_key`]. The sender has no material with which to prove
/// anything, so an operator decides. The key is disabled meanwhile, unless the region already serves it.
pub(super) fn list_lost_deletion(state: &State, from: &RegionName, key: &Key, changes: &mut Changes) {
    if may_be_replaced(state, key) && key.enabled {
        replace_key(changes, key, |key| {
            key.enabled = false;
            key.raise_authz_revision();
        });
    }

    let advice = format!(
        "Schedule the deletion of key {} again: {from} reports that it was deleted after the backup",
        key.name
    );
    state.add_lost_revocation(changes, Revocation::Manual(advice));
}

/// Disables the restored copy of a protected key that a peer reports as erased. If another site's copy brings the key
/// back, this disable reaches it.
pub(super) fn disable_discarded_copy(state: &State, key: &mut Key, time: Timestamp) {
    let Some(own) = state.region().filter(|_| state.has_level(CANCELLATIONS_LEVEL)) else {
        return;
    };
    if key.owner().is_none() || key.deletion.is_some() {
        return;
    }

    key.enabled = false;
    if let Some(link) = key.link_mut() {
        let disable = new_disable(&own.name, &link.disables, time);
        merge(state, &mut link.disables, &[disable]);
    }
}

/// Lists the Destroy of a KMIP object that a record brings back, if a region took the object over without knowing of it.
/// Only the primary could destroy it again.
pub(super) fn list_missed_destruction(
    state: &State,
    changes: &mut Changes,
    key: &Key,
    record: &SharedRecord,
) {
    let is_recreated = state.key(&key.name).is_none() && key.kmip.is_some() && key.deletion.is_none();
    let Some(ended) = state
        .tombstone(&key.name)
        .filter(|ended| is_recreated && !ended.deleted_by.is_empty())
    else {
        return;
    };

    let generation = ended.stamp.epoch.generation();
    let was_known =
        |known: &Takeover| known.stamp >= ended.stamp && known.stamp.epoch.generation() == generation;
    if record.stamp.epoch.generation() > generation && !record.takeovers.iter().any(was_known) {
        let advice = format!(
            "Destroy KMIP object {} again: a failover has undone that",
            key.name
        );
        state.add_lost_revocation(changes, Revocation::Manual(advice));
    }
}

/// Marks a discarded KMIP object as destroyed when it takes the primary role. Its deletion waits for the replicas,
/// which only a destroyed object ends.
pub(super) fn destroy_discarded_object(state: &State, key: &mut Key) {
    let is_discarded = key.was_destroyed() && state.has_level(CANCELLATIONS_LEVEL);
    if let Some(mut object) = key
        .recorded_kmip_object()
        .filter(|object| is_discarded && !object.is_destroyed())
    {
        object.state = KmipState::Destroyed;
        object.destroy_date = Some(state.log_time());
        object.last_change_date = state.log_time();
        set_object(key, &object);
    }
}

/// Disables a protected key that has outlived the erasure which a notice reports, and lists that deletion. The sender must
/// have a copy as far as this one knows, or be a partner of the account.
pub(super) fn merge_missed_erasure(
    state: &State,
    from: &RegionName,
    held: &Key,
    notice: &Abandonment,
) -> Changes {
    let cause = reported_cause(state, notice);
    let is_missed = held
        .link()
        .is_some_and(|link| lacks_any(state, &link.disables, &cause));
    let is_holder = expects_copy_in(held, from) || is_account_partner(state, held, from);
    if !is_missed || !is_holder || !state.is_member(from) {
        return Changes::none();
    }

    let mut changes = disable_all_copies(state, held, &cause);
    if held.deletion.is_none() {
        save_dropped(state, &mut changes, held, None, true);
    }
    changes
}
