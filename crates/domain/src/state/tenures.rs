//! Groups the keys that have copies by their primary's epoch, so that finding and counting orphans needs no scan.

use super::State;
use crate::model::key::{Key, KeyName};
use crate::vocabulary::{Epoch, RegionName};
use imbl::{OrdMap, OrdSet};
use itertools::Itertools;
use std::ops::Bound;
use std::sync::Arc;

/// A key's owner and lost home, and the properties that decide whether its copy is an orphan. Few combinations occur.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Tenure {
    epoch: Epoch,
    /// The epoch that a handover offers.
    offered: Option<Epoch>,
    is_unconfirmed: bool,
    owner: Option<RegionName>,
    lost_home: Option<RegionName>,
    is_protected_import: bool,
}

impl Tenure {
    fn of(key: &Key) -> Option<Self> {
        let copy = key.multi_region.as_deref()?;
        Some(Self {
            epoch: copy.epoch.clone(),
            offered: copy.handover.as_ref().map(|handover| handover.epoch.clone()),
            is_unconfirmed: copy.unconfirmed,
            owner: key.owner().cloned(),
            lost_home: copy.lost_home.clone(),
            is_protected_import: key.is_protected_import(),
        })
    }

    fn epochs(&self) -> impl Iterator<Item = &Epoch> {
        std::iter::once(&self.epoch).chain(&self.offered)
    }

    fn is_inherited_from(&self, state: &State, region: &RegionName) -> bool {
        let is_here = state.region().is_some_and(|own| own.name == self.epoch.region);
        is_here && self.lost_home.as_ref() == Some(region)
    }

    /// Agrees with [`State::is_orphan`].
    fn is_orphaned(&self, state: &State) -> bool {
        self.is_unconfirmed || self.epochs().any(|epoch| state.ended_by(epoch).is_some())
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TenureIndex(OrdMap<Tenure, OrdSet<KeyName>>);

impl TenureIndex {
    pub(super) fn replace(&mut self, before: Option<&Key>, after: Option<&Key>) {
        let [old, new] = [before, after].map(|key| key.and_then(|key| Some((Tenure::of(key)?, key.name))));
        if old == new {
            return;
        }

        if let Some((tenure, name)) = old
            && let Some(names) = self.0.get_mut(&tenure)
        {
            names.remove(&name);
            if names.is_empty() {
                self.0.remove(&tenure);
            }
        }
        if let Some((tenure, name)) = new {
            self.0.entry(tenure).or_default().insert(name);
        }
    }
}

impl State {
    /// The orphans in this region, in order of key name.
    pub fn orphans(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.keys_of_tenures(None, move |tenure| tenure.is_orphaned(self))
    }

    /// The number of [`State::orphans`].
    pub fn orphan_count(&self) -> usize {
        self.count_of_tenures(|tenure| tenure.is_orphaned(self))
    }

    /// The number of copies here whose recorded primary is in `region`.
    pub fn primary_count_of(&self, region: &RegionName) -> usize {
        self.count_of_tenures(|tenure| tenure.epoch.region == *region)
    }

    /// The keys whose recorded primary is this region in place of `region`, by name from `after` (exclusive).
    pub fn keys_inherited_from<'a>(
        &'a self,
        region: &'a RegionName,
        after: Option<KeyName>,
    ) -> impl Iterator<Item = &'a Arc<Key>> {
        self.keys_of_tenures(after, move |tenure| tenure.is_inherited_from(self, region))
    }

    /// The number of those keys whose failback [erases material](State::failback_erases_material).
    pub fn imports_inherited_from(&self, region: &RegionName) -> usize {
        self.keys_of_tenures(None, |tenure| {
            tenure.is_protected_import && tenure.is_inherited_from(self, region)
        })
        .filter(|key| self.failback_erases_material(key))
        .count()
    }

    /// Whether this site has imported material of another site's protected key, which it erases once that site has the
    /// primary role again.
    pub fn failback_erases_material(&self, key: &Key) -> bool {
        key.is_protected_import()
            && self.is_partner_copy(key)
            && self
                .materials_of(key.name, 0)
                .any(|material| material.wrapped.is_some())
    }

    /// The orphans among the protected keys of `owner`.
    pub(crate) fn orphans_owned_by<'a>(
        &'a self,
        owner: &'a RegionName,
    ) -> impl Iterator<Item = &'a Arc<Key>> {
        self.keys_of_tenures(None, move |tenure| {
            tenure.owner.as_ref() == Some(owner) && tenure.is_orphaned(self)
        })
    }

    /// The orphans and the copies that the loss of the regions in `lost` would orphan, by name from `after` (exclusive).
    pub(crate) fn orphans_after_loss_of<'a>(
        &'a self,
        lost: &'a [RegionName],
        after: Option<KeyName>,
    ) -> impl Iterator<Item = &'a Arc<Key>> {
        self.keys_of_tenures(after, move |tenure| {
            tenure.is_orphaned(self) || tenure.epochs().any(|epoch| lost.contains(&epoch.region))
        })
    }

    /// Whether this site's own protected keys include one whose primary role has ended here, and that has yet to follow its
    /// successor.
    pub(super) fn has_unmerged_keys(&self, own: &RegionName) -> bool {
        self.count_of_tenures(|tenure| {
            tenure.owner.as_ref() == Some(own)
                && tenure.epoch.region == *own
                && self.ended_by(&tenure.epoch).is_some()
        }) > 0
    }

    /// Whether another site is the primary of one of this site's own protected keys.
    pub(super) fn has_keys_at_successor(&self, own: &RegionName) -> bool {
        self.count_of_tenures(|tenure| tenure.owner.as_ref() == Some(own) && tenure.epoch.region != *own) > 0
    }

    /// Whether `region` is the primary of a copy here that is not an orphan.
    pub(super) fn follows_primary_in(&self, region: &RegionName) -> bool {
        self.count_of_tenures(|tenure| tenure.epoch.region == *region && !tenure.is_orphaned(self)) > 0
    }

    fn keys_of_tenures(
        &self,
        after: Option<KeyName>,
        is_wanted: impl Fn(&Tenure) -> bool,
    ) -> impl Iterator<Item = &Arc<Key>> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut lists = Vec::new();
        for (tenure, names) in &self.derived.tenures.0 {
            if is_wanted(tenure) {
                lists.push(names.range((start, Bound::Unbounded)).copied());
            }
        }

        lists.into_iter().kmerge().filter_map(move |name| self.key(&name))
    }

    fn count_of_tenures(&self, is_wanted: impl Fn(&Tenure) -> bool) -> usize {
        let tenures = self.derived.tenures.0.iter();
        tenures
            .filter(|(tenure, _)| is_wanted(tenure))
            .map(|(_, names)| names.len())
            .sum()
    }
}
