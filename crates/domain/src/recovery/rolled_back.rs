//! Changes to a key's shared state that a lost region had not replicated before failover.
//!
//! The region saves them when it returns and follows the new primary, so that its operators can apply them
//! again. Each failover leaves a [`Takeover`] in the shared record, which shows what the survivors knew; only
//! later changes are saved. Generated key materials are never rolled back, because the new primary receives
//! them.

use crate::feature_level::ROLLED_BACK_CHANGES_LEVEL;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{Linked, MultiRegion, Role, SharedRecord};
use crate::model::recovery::rolled_back::TAKEOVERS_MAX;
use crate::model::recovery::{RolledBackChanges, RotationSetting, Takeover};
use crate::model::rows::Row;
use crate::vocabulary::MaterialId;
use crate::{Changes, State};
use std::sync::Arc;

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
        let key = self.key(&rolled_back.key)?;
        let copy = key.multi_region.as_deref()?;
        let mut left = rolled_back.clone();
        left.rotation = left.rotation.filter(|wanted| *wanted != RotationSetting::of(key));
        left.replicas
            .retain(|region, _| !copy.replicas.contains_key(region) && copy.epoch.region != *region);
        left.moved_to = left.moved_to.filter(|region| copy.epoch.region != *region);
        left.settings = left
            .settings
            .filter(|settings| !settings.differences(Linked::of(key).as_deref()).is_empty());
        (!left.is_empty()).then_some(left)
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
        // A backup can have changes to a protected key that were acknowledged while its partner was down.
        let is_ahead = held.owner().is_some()
            && record
                .takeovers
                .iter()
                .any(|known| known.stamp.epoch == copy.epoch);
        copy.role == Role::Primary && (!copy.unconfirmed || is_ahead) && state.ended_by(&copy.epoch).is_some()
    };
    let Some(copy) = copy.filter(was_lost) else {
        return;
    };
    if !state.has_level(ROLLED_BACK_CHANGES_LEVEL) {
        return;
    }

    let before = state
        .rolled_back_changes
        .get(&held.name)
        .map(|rolled_back| rolled_back.as_ref().clone());
    let mut rolled_back = before.unwrap_or(RolledBackChanges::none(held.name, state.log_time()));

    let last = copy.stamp();
    let known = record.takeovers.iter().filter(|takeover| takeover.stamp <= last);
    let known = known.max_by(|one, other| one.stamp.cmp(&other.stamp));
    if known.is_none_or(|known| known.stamp < last) {
        add_shared_changes(&mut rolled_back, held, record, known);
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

/// Adds the settings, rotations and imported material that only the lost primary `held` has. `known` is what
/// the survivors knew at the takeover, if the new primary's `record` still lists it.
fn add_shared_changes(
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
            !unmerged.differences(Some(now)).is_empty()
        }
        now => !own.differences(now).is_empty(),
    };
    let settings = Linked::of(held).filter(|own| is_rolled_back(own));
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

impl Linked {
    /// Names the settings of a protected key that are different in `now`.
    pub fn differences(&self, now: Option<&Self>) -> Vec<&'static str> {
        let Some(now) = now else {
            return Vec::new();
        };
        let Some((own, other)) = self.protected.as_ref().zip(now.protected.as_ref()) else {
            return Vec::new();
        };
        [
            ("policy", self.policy != now.policy),
            ("tags", self.tags != now.tags),
            ("aliases", self.aliases != now.aliases),
            ("description", own.description != other.description),
            (
                "scheduled deletion",
                own.deletion.is_some() && other.deletion.is_none(),
            ),
        ]
        .into_iter()
        .filter_map(|(name, differs)| differs.then_some(name))
        .collect()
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
