//! What a lost region had changed of what copies share, and had told nobody: kept there when it follows the new primary, so that
//! its operators can ask for it again.
//!
//! Materials are never among it: the new primary gets them. Neither is what any copy elsewhere had heard of when the role was
//! taken: each taking of a role leaves a [`Taken`] in the shared record, which says how far the key was known then.

use crate::feature_level::ASIDE_LEVEL;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{MultiRegion, Role, SharedRecord};
use crate::model::recovery::rolled_back::TAKEN_MAX;
use crate::model::recovery::{ChangesAside, RotationSetting, Taken};
use crate::model::rows::Row;
use crate::vocabulary::MaterialId;
use crate::{Changes, State};
use std::sync::Arc;

impl State {
    /// What is kept aside and not in force by now, in order of key.
    pub fn changes_aside(&self) -> impl Iterator<Item = ChangesAside> {
        self.asides.values().filter_map(|aside| self.still_aside(aside))
    }

    /// That of one key.
    pub fn change_aside(&self, key: &KeyName) -> Option<ChangesAside> {
        self.still_aside(self.asides.get(key)?)
    }

    /// The part of it that is not in force.
    pub(crate) fn still_aside(&self, aside: &ChangesAside) -> Option<ChangesAside> {
        let key = self.key(&aside.key)?;
        let copy = key.multi_region.as_ref()?;
        let mut left = aside.clone();
        left.rotation = left.rotation.filter(|wanted| *wanted != RotationSetting::of(key));
        left.replicas
            .retain(|region, _| !copy.replicas.contains_key(region) && copy.epoch.region != *region);
        left.moved_to = left.moved_to.filter(|region| copy.epoch.region != *region);
        (!left.is_empty()).then_some(left)
    }
}

/// Notes what is known of a key whose primary role its copy here takes now.
pub(super) fn record_takeover(state: &State, held: &Key, copy: &mut MultiRegion) {
    if !state.has_level(ASIDE_LEVEL) {
        return;
    }
    copy.taken.push(Taken {
        stamp: copy.stamp(),
        rotation: RotationSetting::of(held),
        on_demand_count: held.rotation.on_demand_count,
    });
    let surplus = copy.taken.len().saturating_sub(TAKEN_MAX);
    copy.taken.drain(..surplus);
    if copy.role == Role::Replica {
        let lost = copy.epoch.region.clone();
        copy.lost_home.get_or_insert(lost);
    }
}

/// Before a copy that had the primary role until its region was lost follows the new primary's record: keeps what that lacks.
pub(crate) fn save_rolled_back_changes(
    state: &State,
    changes: &mut Changes,
    held: &Key,
    record: &SharedRecord,
) {
    let copy = held.multi_region.as_ref();
    let was_lost = |copy: &&MultiRegion| {
        copy.role == Role::Primary && !copy.unconfirmed && state.ended_by(&copy.epoch).is_some()
    };
    let Some(copy) = copy.filter(was_lost).filter(|_| state.has_level(ASIDE_LEVEL)) else {
        return;
    };
    let last = copy.stamp();
    let before = state.asides.get(&held.name).map(|aside| aside.as_ref().clone());
    let mut aside = before.unwrap_or(ChangesAside::none(held.name, state.log_time()));
    let known = record.taken.iter().filter(|taken| taken.stamp <= last);
    let known = known.max_by(|one, other| one.stamp.cmp(&other.stamp));
    if known.is_none_or(|known| known.stamp < last) {
        let (setting, rotations) = known.map_or_else(
            || (setting_of(record), record.on_demand_count),
            |known| (known.rotation, known.on_demand_count),
        );
        let own = RotationSetting::of(held);
        if own != setting {
            aside.rotation = Some(own);
        }
        let more = held.rotation.on_demand_count.saturating_sub(rotations);
        aside.on_demand_rotations = aside.on_demand_rotations.saturating_add(more);
        let named = |id: &MaterialId| record.import.as_ref().is_some_and(|i| i.materials.contains(id));
        aside.imported = held.imported_pending().filter(|id| !named(id)).or(aside.imported);
    }
    let requested = copy.replicas.iter();
    let requested = requested.filter_map(|(name, replica)| Some((name.clone(), replica.creation.clone()?)));
    aside.replicas.extend(requested);
    let target = copy.handover.as_ref().map(|handover| handover.target.clone());
    aside.moved_to = target.or(aside.moved_to);
    if !aside.is_empty() {
        changes.put(Row::Aside(Arc::new(aside)));
    }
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
