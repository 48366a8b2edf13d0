//! The deletion of a protected key, which must never complete once any site has cancelled it.
//!
//! **A cancellation is a fact.** A deletion has an id, the disable that scheduled it. A copy remembers the ids that
//! it has cancelled, follows no record's deletion that they cover, and returns them in its receipt. The primary then
//! drops the deletion too. The key stays disabled, so a false cancellation gives no access.
//!
//! **Nothing is erased while a holder is unheard.** Only a former primary can have cancelled a deletion. After a loss,
//! the primary therefore waits for a receipt from every copy, and starts the waiting period again once it has them.

use super::disables::{covers, keep_newest, lacks_any};
use super::protection::acts_as_owner;
use super::shared_change::shared_change;
use crate::feature_level::{CANCELLATIONS_LEVEL, MANAGEMENT_LEVEL};
use crate::limits::PENDING_WINDOW_DAYS;
use crate::model::key::{Deletion, Key, KeyName};
use crate::model::multi_region::{Link, Linked, Receipt, Replica, SharedDisable};
use crate::model::protection::ProtectedSettings;
use crate::multi_region::merging::keys::may_have_diverged;
use crate::rules::keys::{count_authz_change, key_after};
use crate::state::Deadline;
use crate::vocabulary::RegionName;
use crate::{Changes, State};

/// The most regions that an id or a list of cancellations names. The names may come from a peer.
const REGIONS_MAX: usize = 64;

impl State {
    /// Whether this primary has yet to store the id of a deletion that was scheduled at an earlier feature level.
    pub fn lacks_deletion_id(&self, key: &Key) -> bool {
        let is_missing = key.link().is_some_and(|link| link.scheduled_by.is_empty());
        is_missing && !deletion_id(self, key).is_empty() && self.is_active_primary(key)
    }

    /// A key whose waiting period has ended, and the region that it waits to hear from.
    pub fn delayed_deletion(&self) -> Option<(&KeyName, &RegionName)> {
        self.due(self.log_time()).find_map(|deadline| match deadline {
            Deadline::Deletion(name) => Some((name, awaited_holder(self, self.key(name)?)?)),
            _ => None,
        })
    }
}

/// The id of a protected key's deletion, which is empty if there is none. For a deletion from an earlier feature
/// level, all the key's disables serve as the id, because one of them has scheduled it.
pub(crate) fn deletion_id<'a>(state: &State, key: &'a Key) -> &'a [SharedDisable] {
    let has_id = key.owner().is_some() && key.deletion.is_some() && state.has_level(CANCELLATIONS_LEVEL);
    match key.link().filter(|_| has_id) {
        Some(link) if link.scheduled_by.is_empty() => &link.disables,
        Some(link) => &link.scheduled_by,
        None => &[],
    }
}

/// Gives the deletion of a protected key its id.
pub(crate) fn identify_deletion(state: &State, key: &mut Key, id: &[SharedDisable]) {
    if let Some(link) = key.link_mut().filter(|_| state.has_level(CANCELLATIONS_LEVEL)) {
        link.scheduled_by = id.iter().take(REGIONS_MAX).cloned().collect();
    }
}

/// Removes a key's deletion. A protected key remembers that it was cancelled.
pub(crate) fn cancel_deletion(state: &State, key: &mut Key) {
    let id = deletion_id(state, key).to_vec();
    key.deletion = None;
    if let Some(link) = key.link_mut().filter(|_| !id.is_empty()) {
        remember_cancellation(link, &id);
    }
}

/// The known disables are included, because they are the id that another copy may have for the same deletion.
fn remember_cancellation(link: &mut Link, id: &[SharedDisable]) {
    link.scheduled_by.clear();
    keep_newest(
        &mut link.cancelled,
        id.iter().take(REGIONS_MAX).chain(&link.disables),
    );
    link.cancelled.truncate(REGIONS_MAX);
}

/// Returns the deletion that `key` has once it has followed the primary's settings, and updates its `link` to match.
///
/// A copy that does not take the primary's deletion cancels it. The sites then agree, and the key is kept.
pub(super) fn follow_deletion(
    state: &State,
    key: &Key,
    link: &mut Link,
    linked: &Linked,
    settings: &ProtectedSettings,
) -> Option<Deletion> {
    let id = &settings.scheduled_by;
    let deletion = acceptable_deletion(state, key, link, linked, settings);
    link.scheduled_by.clear();

    // A site that missed this cancellation may become the primary.
    let own = deletion_id(state, key);
    if deletion.is_none() && !own.is_empty() {
        remember_cancellation(link, own);
    }
    if id.is_empty() || settings.deletion.is_none() {
        return deletion;
    }

    // Below this feature level, a cancellation left no other trace than a disable without its deletion.
    let was_primary = state.key(&key.name).is_some_and(|held| !held.is_replica());
    let has_dropped = was_primary && key.deletion.is_none() && covers(&link.disables, id);

    if deletion.is_none() || has_dropped || covers(&link.cancelled, id) {
        remember_cancellation(link, id);
        return None;
    }

    // Keep the id of this copy's deletion until the primary has heard of it. If the primary cancels its own
    // deletion meanwhile, this one is then listed as dropped.
    let unheard = key.link().map(|held| &held.scheduled_by);
    let id = unheard.filter(|own| !covers(&linked.disables, own)).unwrap_or(id);
    link.scheduled_by = id.iter().take(REGIONS_MAX).cloned().collect();
    deletion
}

/// The deletion that a copy would have if nobody had cancelled the primary's.
///
/// The owner may have cancelled a deletion and then lost that with its disks. It therefore takes over only a deletion
/// that a successor has scheduled, and only once. It recognizes one by a disable that it has not seen yet.
fn acceptable_deletion(
    state: &State,
    key: &Key,
    link: &Link,
    linked: &Linked,
    settings: &ProtectedSettings,
) -> Option<Deletion> {
    let deletion = settings.deletion?;
    if state.is_partner_copy(key) {
        return Some(deletion);
    }

    // Without an id, the date of the deletion shows which disable has scheduled it.
    let (id, days) = (&settings.scheduled_by, deletion.pending_window_days);
    let is_from_successor = |disable: &SharedDisable| disable.region != settings.owner;
    let is_dated = |disable: &SharedDisable| {
        is_from_successor(disable)
            && deletion.shown_date == Some(disable.at.plus_days(days))
            && lacks_any(state, &link.disables, std::slice::from_ref(disable))
    };
    let is_identified = id.iter().all(is_from_successor) && !covers(&link.disables, id);

    let is_valid = state.has_level(MANAGEMENT_LEVEL)
        && PENDING_WINDOW_DAYS.contains(&days)
        && !state.is_offered(&key.name);
    if is_valid && (is_identified || linked.disables.iter().any(is_dated)) {
        Some(Deletion::after_days(days, state.log_time()))
    } else {
        key.deletion
    }
}

/// Whether a copy has cancelled the deletion with this id.
pub(crate) fn has_cancelled(link: &Link, id: &[SharedDisable]) -> bool {
    !id.is_empty() && covers(&link.cancelled, id)
}

/// Drops the primary's deletion if a receipt has cancelled it. As with settings, a replica is believed only if it can
/// have managed the key.
pub(super) fn merge_cancellations(state: &State, receipt: &Receipt, changes: &mut Changes) {
    let Some(held) = key_after(state, changes, &receipt.key) else {
        return;
    };
    let id = deletion_id(state, &held);
    let mut copies = held.multi_region.iter();
    let is_believed = copies.any(|copy| may_have_diverged(state, &receipt.from, &copy.takeovers));
    if id.is_empty() || !covers(&receipt.cancelled, id) || !is_believed || !state.has_role(&held) {
        return;
    }

    let mut key = Key::clone(&held);
    cancel_deletion(state, &mut key);
    if let Some(before) = state.key(&key.name) {
        count_authz_change(before, &mut key);
    }
    shared_change(state, changes, key);
}

/// The region for which the primary of a protected key postpones its deletion. After any loss, that is each one whose
/// copy has not acknowledged the current epoch. A receipt for an earlier one may have come during a handover, when
/// its cancellation could not be merged.
pub(crate) fn awaited_holder<'a>(state: &State, key: &'a Key) -> Option<&'a RegionName> {
    let waits = key.owner().is_some() && !key.was_destroyed() && state.generation() > 0;
    let copy = key
        .multi_region
        .as_deref()
        .filter(|_| waits && state.has_level(CANCELLATIONS_LEVEL))?;

    let is_unheard = |replica: &Replica| {
        replica.creation.is_none()
            && replica
                .acknowledged
                .as_ref()
                .is_none_or(|stamp| stamp.epoch != copy.epoch)
    };
    let mut replicas = copy.replicas.iter();
    replicas.find_map(|(region, replica)| is_unheard(replica).then_some(region))
}

/// Runs after every command. Restarts the waiting period of a protected key when a copy that can complete the deletion
/// takes the role, and when the last holder has answered or is dismissed.
pub(crate) fn restart_waiting_periods(state: &State, changes: &mut Changes) {
    let must_restart = |key: &Key, held: &Key| {
        let is_running = key.deletion == held.deletion && !key.was_destroyed();
        let has_heard_all = awaited_holder(state, held).is_some() && awaited_holder(state, key).is_none();
        is_running
            && state.has_role(key)
            && acts_as_owner(state, key)
            && (!state.has_role(held) || has_heard_all)
    };
    let pending = changes.keys().filter(|key| !deletion_id(state, key).is_empty());
    let keys: Vec<(Key, &Key)> = pending
        .filter_map(|key| Some((&**key, &**state.key(&key.name)?)))
        .filter(|(key, held)| must_restart(key, held))
        .map(|(key, held)| (key.clone(), held))
        .collect();

    for (mut key, held) in keys {
        restart_waiting_period(state, &mut key);
        count_authz_change(held, &mut key);
        shared_change(state, changes, key);
    }
}

/// Starts a protected key's waiting period again. Its deadline may belong to a deletion that another site has cancelled.
pub(super) fn restart_waiting_period(state: &State, key: &mut Key) {
    if key.owner().is_some()
        && state.has_level(MANAGEMENT_LEVEL)
        && let Some(deletion) = key.deletion
    {
        key.deletion = Some(Deletion::after_days(
            deletion.pending_window_days,
            state.log_time(),
        ));
    }
}
