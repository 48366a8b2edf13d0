//! An index that finds KMIP objects by the attributes that clients have set.
//!
//! A **term** is the hash of a scope, an attribute's name and its value. A structure has a term for each of its fields,
//! because a search may give only some of them.

use super::State;
use crate::model::key::{Key, KeyName};
use crate::model::kmip::KmipObject;
use crate::vocabulary::{AccountId, KmipScope, Timestamp};
use imbl::OrdSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The tag, the type and the length of a TTLV item. Its value is padded to a multiple of this size.
const HEADER_BYTES: usize = 8;
const STRUCTURE_TYPE: u8 = 1;

/// How many objects of each term a search counts in order to choose the rarest one.
const COUNTED_OBJECTS_MAX: usize = 256;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AttributeIndex(OrdSet<(u64, Timestamp, KeyName)>);

impl AttributeIndex {
    pub(super) fn insert(&mut self, key: &Key) {
        self.0.extend(entries_of(key));
    }

    pub(super) fn remove(&mut self, key: &Key) {
        for entry in entries_of(key) {
            self.0.remove(&entry);
        }
    }

    fn holders(&self, term: u64) -> impl Iterator<Item = &KeyName> {
        self.0
            .range((term, Timestamp(0), KeyName::FIRST)..)
            .map_while(move |(listed, _, name)| (*listed == term).then_some(name))
    }
}

/// Names are left out, because they are indexed as labels.
fn entries_of(key: &Key) -> impl Iterator<Item = (u64, Timestamp, KeyName)> {
    key.kmip_object().into_iter().flat_map(move |object| {
        object
            .attributes
            .iter()
            .filter(|held| held.object_name.is_none())
            .flat_map(|held| terms(key.name.account, &object.scope, &held.name, &held.value))
            .map(|term| (term, key.creation_date, key.name))
    })
}

fn terms(account: AccountId, scope: &KmipScope, name: &str, value: &[u8]) -> impl Iterator<Item = u64> {
    let mut rest = match value.split_first_chunk::<HEADER_BYTES>() {
        Some(([_, _, _, STRUCTURE_TYPE, ..], fields)) => fields,
        _ => value,
    };
    std::iter::from_fn(move || {
        let [_, _, _, _, length @ ..] = *rest.first_chunk::<HEADER_BYTES>()?;
        let padded = (u32::from_be_bytes(length) as usize).checked_next_multiple_of(HEADER_BYTES)?;
        let item;
        (item, rest) = rest.split_at_checked(padded.checked_add(HEADER_BYTES)?)?;
        Some(BuildHasherDefault::<DefaultHasher>::new().hash_one((account, scope, name, item)))
    })
}

impl State {
    /// Returns objects of a scope by creation date and id, among them all that have every one of `attributes`. Each
    /// attribute is a name and a value in TTLV. Returns `None` if they have no term.
    pub fn kmip_objects_with<'a>(
        &'a self,
        account: AccountId,
        scope: &'a KmipScope,
        attributes: &[(&str, &[u8])],
    ) -> Option<impl Iterator<Item = (&'a Key, &'a KmipObject)> + use<'a>> {
        let index = &self.derived.kmip_attributes;
        let rarest = attributes
            .iter()
            .flat_map(|(name, value)| terms(account, scope, name, value))
            .min_by_key(|term| index.holders(*term).take(COUNTED_OBJECTS_MAX).count())?;
        let holders = index.holders(rarest).filter_map(|name| self.kmip_object(name));
        // The terms of two scopes can collide.
        Some(holders.filter(move |(key, object)| key.name.account == account && object.scope == *scope))
    }
}
