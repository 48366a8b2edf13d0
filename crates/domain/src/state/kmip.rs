//! The indexes of KMIP objects, and queries about them.

use super::State;
use super::indexes::decrement;
use crate::KmsError;
use crate::model::iam::IamResource;
use crate::model::key::{Key, KeyName, Material};
use crate::model::kmip::{KmipDevice, KmipLabel, KmipObject};
use crate::model::kmip_regions::AccountScope;
use crate::model::rows::{Row, RowKey};
use crate::vocabulary::{AccountId, Epoch, KmipScope, RegionName, Timestamp};
use imbl::{OrdMap, OrdSet};
use itertools::Itertools;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An account and a scope, and a label or `None` for the whole scope.
type List = (AccountId, KmipScope, Option<KmipLabel>);

/// An object's position in a list.
type Entry = (List, Timestamp, KeyName);

/// Where the copies of an object are. Most objects of a scope have the same placement.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Placement {
    pub(crate) epoch: Epoch,
    /// The regions that should have a copy.
    pub(crate) intended: BTreeSet<RegionName>,
    /// For a primary that clients can use, the regions that have confirmed a copy. Otherwise, all regions in the record.
    pub(crate) holders: Vec<RegionName>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KmipIndex {
    /// Lists every object under its scope and under each of its labels.
    entries: OrdSet<Entry>,
    /// Counts the objects that are not destroyed. `None` serves only as the start of a range.
    placements: OrdMap<(AccountScope, Option<Placement>), u64>,
    /// The unique labels that several objects have.
    duplicates: OrdSet<List>,
    /// The objects that lack copies: under each region for which none is requested, and under `None` while pending.
    incomplete: OrdSet<(Option<RegionName>, KeyName)>,
}

impl KmipIndex {
    pub(super) fn insert(&mut self, key: &Key) {
        for entry in entries_of(key) {
            let list = entry.0.clone();
            self.entries.insert(entry);
            self.update_duplicates(list);
        }
        self.incomplete.extend(missing_copies_of(key));
        if let Some(placement) = placement_of(key) {
            *self.placements.entry(placement).or_insert(0) += 1;
        }
    }

    pub(super) fn remove(&mut self, key: &Key) {
        for entry in entries_of(key) {
            self.entries.remove(&entry);
            self.update_duplicates(entry.0);
        }
        for missing in missing_copies_of(key) {
            self.incomplete.remove(&missing);
        }
        if let Some(placement) = placement_of(key) {
            decrement(&mut self.placements, &placement);
        }
    }

    fn update_duplicates(&mut self, list: List) {
        if list.2.as_ref().is_some_and(KmipLabel::is_unique) && self.holders(list.clone()).nth(1).is_some() {
            self.duplicates.insert(list);
        } else {
            self.duplicates.remove(&list);
        }
    }

    fn holders(&self, wanted: List) -> impl Iterator<Item = KeyName> {
        self.entries
            .range((wanted.clone(), Timestamp(0), KeyName::FIRST)..)
            .map_while(move |(list, _, key)| (*list == wanted).then_some(*key))
    }

    pub(crate) fn placements(&self) -> impl Iterator<Item = (&AccountScope, &Placement)> {
        self.placements
            .keys()
            .filter_map(|(scope, placement)| Some((scope, placement.as_ref()?)))
    }

    pub(crate) fn placements_in(&self, scope: &AccountScope) -> impl Iterator<Item = &Placement> {
        self.placements
            .range((scope.clone(), None)..)
            .take_while(move |((listed, _), _)| listed == scope)
            .map_while(|((_, placement), _)| placement.as_ref())
    }
}

fn entries_of(key: &Key) -> Vec<Entry> {
    let Some(object) = key.kmip_object() else {
        return Vec::new();
    };
    let entry = |label| {
        (
            (key.name.account, object.scope.clone(), label),
            key.creation_date,
            key.name,
        )
    };
    object.labels().map(Some).chain([None]).map(entry).collect()
}

fn missing_copies_of(key: &Key) -> impl Iterator<Item = (Option<RegionName>, KeyName)> {
    let is_pending = key.kmip.as_ref().is_some_and(|copy| copy.copies_needed > 0);
    unrequested_regions(key)
        .cloned()
        .map(Some)
        .chain(is_pending.then_some(None))
        .map(|region| (region, key.name))
}

/// The regions that should have a copy of a primary's object, but for which none is requested.
fn unrequested_regions(key: &Key) -> impl Iterator<Item = &RegionName> {
    let object = key
        .kmip_object()
        .filter(|object| !object.is_destroyed() && !key.is_replica());
    object
        .zip(key.multi_region.as_deref())
        .into_iter()
        .flat_map(|(object, copy)| {
            object
                .regions
                .iter()
                .filter(|region| **region != copy.epoch.region && !copy.replicas.contains_key(region))
        })
}

fn placement_of(key: &Key) -> Option<(AccountScope, Option<Placement>)> {
    let kmip = key
        .kmip
        .as_deref()
        .filter(|kmip| !kmip.object.is_destroyed() && !key.was_destroyed())?;
    let copy = key.multi_region.as_deref()?;
    let replicas = copy
        .replicas
        .iter()
        .filter(|(_, replica)| replica.acknowledged.is_some() || key.is_replica() || kmip.copies_needed > 0)
        .map(|(region, _)| region);
    let scope = AccountScope {
        account: key.name.account,
        scope: kmip.object.scope.clone(),
    };
    let placement = Placement {
        epoch: copy.epoch.clone(),
        intended: kmip.object.regions.clone(),
        holders: replicas.chain([&copy.epoch.region]).cloned().collect(),
    };
    Some((scope, Some(placement)))
}

impl State {
    /// Returns a KMIP object and its key, in any state.
    pub fn kmip_object(&self, name: &KeyName) -> Option<(&Key, &KmipObject)> {
        let key = self.key(name)?;
        Some((key, key.kmip_object()?))
    }

    /// All KMIP objects, by account, scope, creation date and id.
    pub fn kmip_objects(&self) -> impl Iterator<Item = (&Key, &KmipObject)> {
        self.derived
            .kmip
            .entries
            .iter()
            .filter(|((.., label), ..)| label.is_none())
            .filter_map(|(.., key)| self.kmip_object(key))
    }

    /// The objects of a scope, by creation date and id. With a label, only those that have it.
    pub fn kmip_objects_in<'a>(
        &'a self,
        account: AccountId,
        scope: &KmipScope,
        label: Option<KmipLabel>,
    ) -> impl Iterator<Item = (&'a Key, &'a KmipObject)> + use<'a> {
        self.derived
            .kmip
            .holders((account, scope.clone(), label))
            .filter_map(|key| self.kmip_object(&key))
    }

    /// The enrolled devices that have this fingerprint, with their users.
    pub fn kmip_devices(&self, fingerprint: [u8; 32]) -> impl Iterator<Item = (&IamResource, &KmipDevice)> {
        self.kmip_devices_from(fingerprint)
            .take_while(move |(_, device)| device.fingerprint == fingerprint)
    }

    /// The enrolled devices with their users, by fingerprint from `first` onwards.
    pub fn kmip_devices_from(&self, first: [u8; 32]) -> impl Iterator<Item = (&IamResource, &KmipDevice)> {
        self.derived
            .kmip_devices
            .range((first, None)..)
            .filter_map(|(listed, user)| {
                let user: &IamResource = self.iam_resource(user.as_ref()?)?;
                Some((
                    user,
                    user.kmip_devices
                        .iter()
                        .find(|device| device.fingerprint == *listed)?,
                ))
            })
    }

    /// Whether clients must not use a new object yet, because the loss of this region would lose it.
    pub fn is_kmip_object_pending(&self, key: &Key) -> bool {
        key.kmip.as_ref().is_some_and(|copy| copy.copies_needed > 0) || self.awaits_backup(key.name)
    }

    /// The other objects of the scope that have a label, if it must be unique.
    pub fn other_kmip_holders<'a>(
        &'a self,
        key: &'a KeyName,
        scope: &KmipScope,
        label: KmipLabel,
    ) -> impl Iterator<Item = (&'a Key, &'a KmipObject)> + use<'a> {
        let is_unique = label.is_unique();
        self.kmip_objects_in(key.account, scope, Some(label))
            .take_while(move |_| is_unique)
            .filter(move |(other, _)| other.name != *key)
    }

    /// The unique labels that `key` gains if it becomes `object`. An object with a duplicate name can therefore still change.
    pub fn new_kmip_labels(&self, key: &KeyName, object: &KmipObject) -> Vec<KmipLabel> {
        let before = self.kmip_object(key);
        let is_new =
            |label: &KmipLabel| before.is_none_or(|(_, before)| before.labels().all(|held| held != *label));
        object
            .labels()
            .filter(KmipLabel::is_unique)
            .filter(is_new)
            .collect()
    }

    /// Checks that no object in this region has a label which `key` gains if it becomes `object`.
    pub fn check_kmip_labels(&self, key: &KeyName, object: &KmipObject) -> Result<(), KmsError> {
        let is_new = self.key(key).is_none();
        for label in self.new_kmip_labels(key, object) {
            let as_id = match &label {
                KmipLabel::Identifier(text) => text.parse().ok().map(|key_id| KeyName { key_id, ..*key }),
                KmipLabel::Name(_) => None,
            };
            let with_id = as_id
                .and_then(|name| self.kmip_object(&name))
                .filter(|(_, other)| other.scope == object.scope);
            for (holder, held) in self
                .other_kmip_holders(key, &object.scope, label.clone())
                .chain(with_id)
            {
                if !(is_new && object.may_share(&label, holder.name.key_id, held.identifier.is_some())) {
                    return Err(label.taken_by(holder.name.key_id));
                }
            }
        }
        Ok(())
    }

    /// The pairs of objects that share a unique label, older first.
    pub fn duplicate_kmip_labels(&self) -> impl Iterator<Item = [KeyName; 2]> {
        let index = &self.derived.kmip;
        index.duplicates.iter().flat_map(|list| {
            index
                .holders(list.clone())
                .tuple_windows()
                .map(|(older, newer)| [older, newer])
        })
    }

    /// Returns objects that include all which are pending or lack a copy. An object may repeat.
    pub(crate) fn incomplete_kmip_objects(&self) -> impl Iterator<Item = (&Key, &KmipObject)> {
        let index = &self.derived.kmip;
        let regions = self.peers().map(|peer| Some(peer.name.clone())).chain([None]);
        let incomplete = regions.flat_map(|wanted| {
            index
                .incomplete
                .range((wanted.clone(), KeyName::FIRST)..)
                .map_while(move |(region, key)| (*region == wanted).then_some(*key))
        });
        let waiting = self.materials_covered_by(u64::MAX).map(|row| row.key);
        incomplete.chain(waiting).filter_map(|key| self.kmip_object(&key))
    }

    /// Returns a copy of this state with an object from another region, for serving one request.
    #[must_use]
    pub fn with_kmip_object(&self, key: Arc<Key>, material: Material) -> Self {
        let mut state = self.clone();
        state.write_row(RowKey::WaitingMaterial(key.name, material.material_id), None);
        for row in [Row::Key(key), Row::Material(material.into())] {
            state.write_row(row.key(), Some(row));
        }
        state
    }

    /// The paired regions that should have a copy of an object, but for which none is even requested. The region
    /// may have rejected its replica, for example. Only the primary's region reports them.
    pub fn missing_kmip_copies<'a>(&self, key: &'a Key) -> Vec<&'a RegionName> {
        unrequested_regions(key)
            .filter(|region| self.peer(region).is_some())
            .collect()
    }
}
