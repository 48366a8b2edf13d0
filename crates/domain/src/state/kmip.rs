//! The indexes of KMIP objects, and queries about them.

use super::State;
use crate::model::key::{Key, KeyName};
use crate::model::kmip::{KmipObject, must_be_unique};
use crate::vocabulary::{AccountId, KmipScope, RegionName, Timestamp};
use imbl::OrdSet;

/// An object's account and scope, one of its names or `None` for the whole scope, and its position.
type Entry = ((AccountId, KmipScope, Option<String>), Timestamp, KeyName);

/// Lists every object under its scope and, unless it is destroyed, under each of its names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KmipIndex(OrdSet<Entry>);

impl KmipIndex {
    pub(super) fn insert(&mut self, key: &Key) {
        self.0.extend(entries_of(key));
    }

    pub(super) fn remove(&mut self, key: &Key) {
        for entry in entries_of(key) {
            self.0.remove(&entry);
        }
    }
}

fn entries_of(key: &Key) -> Vec<Entry> {
    let Some(object) = key.kmip_object() else {
        return Vec::new();
    };
    let entry = |name| {
        (
            (key.name.account, object.scope.clone(), name),
            key.creation_date,
            key.name,
        )
    };
    let mut entries = vec![entry(None)];
    if !object.is_destroyed() {
        entries.extend(object.names().map(|name| entry(Some(name.to_owned()))));
    }
    entries
}

/// A name that two objects have, because two regions assigned it concurrently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DuplicateName<'a> {
    /// The scope of the objects.
    pub scope: &'a KmipScope,
    /// The name, as a client chose it.
    pub name: &'a str,
    /// The older and the newer object.
    pub objects: [KeyName; 2],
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
            .0
            .iter()
            .filter(|((.., name), ..)| name.is_none())
            .filter_map(|(.., key)| self.kmip_object(key))
    }

    /// The objects of a scope, by creation date and id. With a name, only those that have it and are not destroyed.
    pub fn kmip_objects_in<'a>(
        &'a self,
        account: AccountId,
        scope: &KmipScope,
        name: Option<&str>,
    ) -> impl Iterator<Item = (&'a Key, &'a KmipObject)> + use<'a> {
        let wanted = (account, scope.clone(), name.map(str::to_owned));
        self.derived
            .kmip
            .0
            .range((wanted.clone(), Timestamp(0), KeyName::FIRST)..)
            .take_while(move |(list, ..)| *list == wanted)
            .filter_map(|(.., key)| self.kmip_object(key))
    }

    /// Whether clients must not use a new object yet, because the loss of this region would lose it.
    pub fn is_kmip_object_pending(&self, key: &Key) -> bool {
        key.kmip.as_ref().is_some_and(|copy| copy.copies_needed > 0) || self.awaits_backup(key.name)
    }

    /// Returns another object of the scope that prevents `key` from having this name.
    pub fn other_kmip_name_holder(&self, key: &KeyName, scope: &KmipScope, name: &str) -> Option<KeyName> {
        if !must_be_unique(name) {
            return None;
        }
        self.kmip_objects_in(key.account, scope, Some(name))
            .map(|(other, _)| other.name)
            .find(|other| other != key)
    }

    /// The names that several objects of a scope have. This scans all objects.
    pub fn duplicate_kmip_names(&self) -> impl Iterator<Item = DuplicateName<'_>> {
        let entries = &self.derived.kmip.0;
        entries
            .iter()
            .zip(entries.iter().skip(1))
            .filter_map(|((list, _, older), (next_list, _, newer))| {
                let (_, scope, name) = list;
                let name = name.as_deref()?;
                (list == next_list && must_be_unique(name)).then_some(DuplicateName {
                    scope,
                    name,
                    objects: [*older, *newer],
                })
            })
    }

    /// The paired regions that should have a copy of an object, but for which none is even requested. The region
    /// may have rejected its replica, for example. Only the primary's region reports them.
    pub fn missing_kmip_copies<'a>(&self, key: &'a Key) -> Vec<&'a RegionName> {
        match (key.kmip_object(), &key.multi_region) {
            (Some(object), Some(copy)) if !object.is_destroyed() && !key.is_replica() => object
                .regions
                .iter()
                .filter(|region| self.peer(region).is_some() && !copy.replicas.contains_key(region))
                .collect(),
            _ => Vec::new(),
        }
    }
}
