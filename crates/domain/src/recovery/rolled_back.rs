//! Changes to a key's shared state that a lost region had not replicated before failover.
//!
//! The region saves them when it returns and follows the new primary, so that its operators can apply them
//! again. Each failover leaves a [`Takeover`] in the shared record, which shows what the survivors knew; only
//! later changes are saved. Generated key materials are never rolled back, because the new primary receives
//! them.

use crate::feature_level::{CANCELLATIONS_LEVEL, ROLLED_BACK_CHANGES_LEVEL};
use crate::limits::PENDING_WINDOW_DAYS_DEFAULT;
use crate::model::key::{Deletion, Key, KeyName};
use crate::model::lost_revocations::Revocation;
use crate::model::multi_region::{Linked, MultiRegion, Role, SharedDisable, SharedRecord};
use crate::model::recovery::rolled_back::TAKEOVERS_MAX;
use crate::model::recovery::{RolledBackChanges, RotationSetting, Takeover};
use crate::model::rows::{Row, RowKey};
use crate::multi_region::keys::deletions::{deletion_id, has_cancelled};
use crate::multi_region::keys::disables::covers;
use crate::multi_region::keys::protection::unnoticed_deletion;
use crate::vocabulary::{MaterialId, RegionName};
use crate::{Changes, State};
use std::sync::Arc;

const ENABLED_STATE: &str = "enabled state";
const SCHEDULED_DELETION: &str = "scheduled deletion";

impl State {
    /// The rolled-back changes that are not in force again by now, in order of key name.
    pub fn rolled_back_changes(&self) -> impl Iterator<Item = RolledBackChanges> {
        self.rolled_back_changes_after(None)
    }

    /// Those of [`State::rolled_back_changes`] whose keys follow `after`.
    pub fn rolled_back_changes_after(
        &self,
        after: Option<KeyName>,
    ) -> impl Iterator<Item = RolledBackChanges> {
        crate::state::rows_after(&self.rolled_back_changes, after)
            .filter_map(|rolled_back| self.not_in_force(rolled_back))
    }

    /// The rolled-back changes of one key that are not in force again by now.
    pub fn rolled_back_changes_of(&self, key: &KeyName) -> Option<RolledBackChanges> {
        self.not_in_force(self.rolled_back_changes.get(key)?)
    }

    /// The part of `rolled_back` that differs from the key's current state. `None` if nothing does.
    pub(crate) fn not_in_force(&self, rolled_back: &RolledBackChanges) -> Option<RolledBackChanges> {
        self.not_in_force_for(self.key(&rolled_back.key)?, rolled_back)
    }

    /// The part of `rolled_back` that differs from `key`.
    pub(crate) fn not_in_force_for(
        &self,
        key: &Key,
        rolled_back: &RolledBackChanges,
    ) -> Option<RolledBackChanges> {
        let copy = key.multi_region.as_deref()?;
        let mut left = rolled_back.clone();
        left.rotation = left.rotation.filter(|wanted| *wanted != RotationSetting::of(key));
        left.replicas
            .retain(|region, _| !copy.replicas.contains_key(region) && copy.epoch.region != *region);
        left.moved_to = left.moved_to.filter(|region| copy.epoch.region != *region);
        left.settings = left
            .settings
            .filter(|settings| !self.differences(settings, Linked::of(key).as_deref()).is_empty());
        (!left.is_empty()).then_some(left)
    }

    /// Names the settings of a protected key that were rolled back, and that are not in force again by now.
    pub fn rolled_back_settings(&self, changes: &RolledBackChanges) -> Vec<&'static str> {
        let now = self.key(&changes.key).and_then(|key| Linked::of(key));
        let own = changes.settings.as_deref();
        own.map_or_else(Vec::new, |own| self.differences(own, now.as_deref()))
    }

    /// Names the settings in `own` that are different in `now`.
    fn differences(&self, own: &Linked, now: Option<&Linked>) -> Vec<&'static str> {
        let Some(now) = now else {
            return Vec::new();
        };
        let Some((settings, other)) = own.protected.as_ref().zip(now.protected.as_ref()) else {
            return Vec::new();
        };

        // A disable that the lost site did not know of has overruled its EnableKey, and not rolled it back.
        let was_enabled =
            own.enabled && covers(&own.disables, &now.disables) && self.has_level(CANCELLATIONS_LEVEL);
        [
            ("policy", own.policy != now.policy),
            ("tags", own.tags != now.tags),
            ("aliases", own.aliases != now.aliases),
            ("description", settings.description != other.description),
            (ENABLED_STATE, was_enabled && !now.enabled),
            (
                SCHEDULED_DELETION,
                settings.deletion.is_some() && other.deletion.is_none(),
            ),
        ]
        .into_iter()
        .filter_map(|(name, differs)| differs.then_some(name))
        .collect()
    }
}

/// Records in `copy` what is known about the key at the moment of a failover, and the region to fail back to.
pub(super) fn record_takeover(state: &State, held: &Key, copy: &mut MultiRegion) {
    if !state.has_level(ROLLED_BACK_CHANGES_LEVEL) {
        return;
    }
    copy.takeovers.push(Takeover {
        stamp: copy.stamp(),
        rotation: RotationSetting::of(held),
        on_demand_count: held.rotation.on_demand_count,
    });
    let surplus = copy.takeovers.len().saturating_sub(TAKEOVERS_MAX);
    copy.takeovers.drain(..surplus);
    copy.takeovers.shrink_to_fit();
    if let Some(owner) = held.owner() {
        copy.lost_home = state.is_partner_copy(held).then(|| owner.clone());
    } else if copy.role == Role::Replica {
        let lost = copy.epoch.region.clone();
        copy.lost_home.get_or_insert(lost);
    }
}

/// Saves the changes that a lost primary had made and the survivors never received. Called when `held` is
/// about to follow the new primary's `record`.
pub(crate) fn save_rolled_back_changes(
    state: &State,
    changes: &mut Changes,
    held: &Key,
    record: &SharedRecord,
) {
    let copy = held.multi_region.as_deref();
    let was_lost = |copy: &&MultiRegion| {
        // A backup can have changes to a protected key that were acknowledged while its partner was down. The
        // takeover is from an earlier epoch if the partner had not learned that this copy had the role.
        // Only the counters show that. A key that is converted again after a restore gets another epoch with
        // the same counter.
        let has_missed_role = |known: &Takeover| {
            state.has_level(CANCELLATIONS_LEVEL)
                && known.stamp.epoch.counter < copy.epoch.counter
                && !copy.takeovers.contains(known)
        };
        let may_lack_changes = |known: &Takeover| known.stamp.epoch == copy.epoch || has_missed_role(known);
        let may_be_ahead = held.owner().is_some() && record.takeovers.iter().any(may_lack_changes);
        copy.role == Role::Primary
            && (!copy.unconfirmed || may_be_ahead)
            && state.ended_by(&copy.epoch).is_some()
    };
    let Some(copy) = copy.filter(was_lost) else {
        return;
    };
    if !state.has_level(ROLLED_BACK_CHANGES_LEVEL) {
        return;
    }

    let mut rolled_back = saved_changes(state, held.name);

    // A copy from a backup can be older than what the survivors knew. Later calls have then replaced its
    // settings, which must not be applied again.
    let last = copy.stamp();
    let is_newer = |takeover: &Takeover| takeover.stamp.epoch == last.epoch && takeover.stamp > last;
    let is_outdated = state.has_level(CANCELLATIONS_LEVEL) && record.takeovers.iter().any(is_newer);

    let known = record.takeovers.iter().filter(|takeover| takeover.stamp <= last);
    let known = known.max_by(|one, other| one.stamp.cmp(&other.stamp));
    if !is_outdated && known.is_none_or(|known| known.stamp < last) {
        add_shared_changes(state, &mut rolled_back, held, record, known);
    }

    if held.owner().is_none() {
        let requested = copy
            .replicas
            .iter()
            .filter_map(|(name, replica)| Some((name.clone(), *replica.creation.clone()?)));
        rolled_back.replicas.extend(requested);
    }
    let target = copy.handover.as_ref().map(|handover| handover.target.clone());
    rolled_back.moved_to = target.or(rolled_back.moved_to);

    if !rolled_back.is_empty() {
        changes.put(Row::Aside(Arc::new(rolled_back)));
    }
}

/// Lists an EnableKey or a deletion that a copy has lost by following `record`. `key` is the copy afterwards. The
/// disables identify these calls, so this needs no takeover that shows what the primary knew.
pub(super) fn save_dropped_calls(state: &State, changes: &mut Changes, key: &Key, record: &SharedRecord) {
    let Some(linked) = record
        .linked
        .as_deref()
        .filter(|linked| linked.protected.is_some())
    else {
        return;
    };
    if !state.has_level(CANCELLATIONS_LEVEL) {
        return;
    }

    let enabled = state
        .key(&key.name)
        .filter(|held| held.enabled)
        .and_then(|held| held.link());
    let drops_enable =
        !linked.enabled && enabled.is_some_and(|link| covers(&link.disables, &linked.disables));
    let drops_deletion = key.deletion.is_none() && has_uncancelled_deletion(state, &key.name, record, linked);
    if drops_enable || drops_deletion {
        let reversed = drops_enable.then_some(&linked.disables[..]);
        save_dropped(state, changes, key, reversed, drops_deletion);
    }
}

/// Lists an EnableKey that had `reversed` these disables, a deletion, or both.
pub(super) fn save_dropped(
    state: &State,
    changes: &mut Changes,
    key: &Key,
    reversed: Option<&[SharedDisable]>,
    drops_deletion: bool,
) {
    let mut rolled_back = match changes.pending(&RowKey::Aside(key.name)) {
        Some(Some(Row::Aside(saved))) => RolledBackChanges::clone(saved),
        _ => saved_changes(state, key.name),
    };

    // The shared settings stay enabled while a disable is pending. That must not look like a dropped EnableKey
    // once the primary has the disable.
    let present = Linked::of(key).map(|mut present| {
        present.enabled = key.enabled;
        present
    });
    rolled_back.settings = rolled_back.settings.or(present);
    let Some(own) = &mut rolled_back.settings else {
        return;
    };
    if let Some(disables) = reversed {
        own.enabled = true;
        own.disables = disables.to_vec();
    }
    if let Some(settings) = &mut own.protected {
        let deletion = Deletion::after_days(PENDING_WINDOW_DAYS_DEFAULT, state.log_time());
        settings.deletion = drops_deletion.then_some(deletion).or(settings.deletion);
    }
    changes.put(Row::Aside(Arc::new(rolled_back)));
}

/// Lists a dropped EnableKey or deletion as a lost revocation, because its copy is released and no other site knows
/// that the call is missing.
pub(super) fn keep_dropped_calls(state: &State, changes: &mut Changes, owner: &RegionName, key: &KeyName) {
    let saved = state
        .rolled_back_changes
        .get(key)
        .filter(|_| state.has_level(CANCELLATIONS_LEVEL));
    let settings = saved
        .into_iter()
        .flat_map(|saved| state.rolled_back_settings(saved));
    let dropped = Vec::from_iter(settings.filter(|name| [ENABLED_STATE, SCHEDULED_DELETION].contains(name)));

    if !dropped.is_empty() {
        let advice = format!(
            "Check key {key} in {owner}: a failover has rolled back its {}",
            dropped.join(" and ")
        );
        state.add_lost_revocation(changes, Revocation::Manual(advice));
    }
}

/// Whether this site knows of a deletion that no caller has cancelled: the record's, its own, or one that it has completed.
fn has_uncancelled_deletion(state: &State, name: &KeyName, record: &SharedRecord, linked: &Linked) -> bool {
    let held = state.key(name);
    let id = record.deletion_id();
    let is_cancelled = held
        .and_then(|held| held.link())
        .is_some_and(|link| has_cancelled(link, id));

    let has_own = match held {
        Some(held) => !has_reached_primary(state, held, record, linked),
        None => unnoticed_deletion(state, name, record).is_some(),
    };
    has_own || !(id.is_empty() || is_cancelled)
}

/// Whether the record's primary has had the deletion of `held`, if there is one. Its disable alone does not
/// show that. A pending disable travels without its deletion, and a restored site's later disable covers one
/// that it has forgotten.
fn has_reached_primary(state: &State, held: &Key, record: &SharedRecord, linked: &Linked) -> bool {
    let id = deletion_id(state, held);
    let was_passed_on = held.multi_region.as_deref().is_some_and(|copy| {
        // If a primary has missed no takeover, it has handed the deletion over, or another site took over the
        // same record as it did. A takeover needs a later generation, so the deletion is listed in that case.
        let is_same_generation = copy.epoch.generation() == record.stamp.epoch.generation();
        let mut takeovers = record.takeovers.iter();
        match takeovers.find(|known| !copy.takeovers.contains(known)) {
            Some(first_missed) => first_missed.stamp >= copy.stamp(),
            None => !copy.decides_shared_state() || is_same_generation,
        }
    });
    id.is_empty()
        || (was_passed_on && covers(&linked.disables, id))
        || is_scheduled_by_primary(state, id, record)
}

/// Whether the record's primary has itself scheduled the deletion with this id, and remembers it. If that site
/// was ever restored, only the deletion's own disable shows this, and a later one does not.
fn is_scheduled_by_primary(state: &State, id: &[SharedDisable], record: &SharedRecord) -> bool {
    let primary = &record.stamp.epoch.region;
    let is_remembered = record.linked.as_ref().is_some_and(|linked| {
        if state.was_restored(primary) {
            id.iter().all(|disable| linked.disables.contains(disable))
        } else {
            covers(&linked.disables, id)
        }
    });
    !id.is_empty() && id.iter().all(|disable| disable.region == *primary) && is_remembered
}

fn saved_changes(state: &State, key: KeyName) -> RolledBackChanges {
    let saved = state.rolled_back_changes.get(&key);
    saved.map_or_else(
        || RolledBackChanges::none(key, state.log_time()),
        |saved| RolledBackChanges::clone(saved),
    )
}

/// Adds the settings, rotations and imported material that only the lost primary `held` has. `known` is what
/// the survivors knew at the takeover, if the new primary's `record` still lists it.
fn add_shared_changes(
    state: &State,
    rolled_back: &mut RolledBackChanges,
    held: &Key,
    record: &SharedRecord,
    known: Option<&Takeover>,
) {
    // If the record has a history, the policy, tags and aliases are merged and not rolled back.
    let is_rolled_back = |own: &Linked| match record.linked.as_deref() {
        Some(now) if record.history.is_some() => {
            let unmerged = Linked {
                protected: own.protected.clone(),
                ..now.clone()
            };
            !state.differences(&unmerged, Some(now)).is_empty()
        }
        now => !state.differences(own, now).is_empty(),
    };

    // A deletion that the primary has scheduled is not this site's change, and may have been cancelled since.
    let mut settings = Linked::of(held);
    if is_scheduled_by_primary(state, deletion_id(state, held), record)
        && let Some(own) = settings.as_mut().and_then(|own| own.protected.as_mut())
    {
        own.deletion = None;
    }
    let settings = settings.filter(|own| is_rolled_back(own));
    if settings.is_some() {
        rolled_back.settings = settings;
    }

    let (setting, rotations) = known.map_or_else(
        || (setting_of(record), record.on_demand_count),
        |known| (known.rotation, known.on_demand_count),
    );
    let own = RotationSetting::of(held);
    if own != setting {
        rolled_back.rotation = Some(own);
    }
    let more = held.rotation.on_demand_count.saturating_sub(rotations);
    rolled_back.on_demand_rotations = rolled_back.on_demand_rotations.saturating_add(more);

    let named = |id: &MaterialId| record.import.as_ref().is_some_and(|i| i.materials.contains(id));
    rolled_back.imported = held
        .imported_pending()
        .filter(|id| !named(id))
        .or(rolled_back.imported);
}

const fn setting_of(record: &SharedRecord) -> RotationSetting {
    RotationSetting {
        automatic: record.rotation_automatic,
        period_days: record.rotation_period_days,
    }
}

impl RotationSetting {
    const fn of(key: &Key) -> Self {
        Self {
            automatic: key.rotation.automatic,
            period_days: key.rotation.period_days,
        }
    }
}
