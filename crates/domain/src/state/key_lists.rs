//! The indexes and queries from which keys are listed. A page never passes over keys that belong to another list.

use super::State;
use crate::model::key::{Alias, Key, KeyName};
use crate::vocabulary::{AccountId, AliasName, KeyId, KmipScope, RegionName};
use imbl::{OrdMap, OrdSet};
use itertools::Itertools;
use std::collections::BTreeSet;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

/// The direction of a listing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the lowest value to the highest.
    Ascending,
    /// From the highest value to the lowest.
    Descending,
}

impl Direction {
    /// Whether `one` is listed before `other`.
    pub fn precedes<T: Ord + ?Sized>(self, one: &T, other: &T) -> bool {
        match self {
            Self::Ascending => one < other,
            Self::Descending => one > other,
        }
    }

    /// Iterates over the part of a set that begins at `start`.
    fn walk<T: Ord + Clone>(self, set: &OrdSet<T>, start: Bound<T>) -> impl Iterator<Item = &T> {
        let mut range = match self {
            Self::Ascending => set.range((start, Unbounded)),
            Self::Descending => set.range((Unbounded, start)),
        };
        std::iter::from_fn(move || match self {
            Self::Ascending => range.next(),
            Self::Descending => range.next_back(),
        })
    }
}

/// Every key is in one group, and every list consists of whole groups.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    SingleRegion,
    MultiRegion,
    /// The protected keys of this owner.
    Protected(RegionName),
    Kmip(KmipScope),
}

impl Group {
    fn of(key: &Key) -> Self {
        match (key.kmip_object(), key.owner()) {
            (Some(object), _) => Self::Kmip(object.scope.clone()),
            (None, Some(owner)) => Self::Protected(owner.clone()),
            (None, None) if key.multi_region.is_some() => Self::MultiRegion,
            (None, None) => Self::SingleRegion,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KeyLists {
    groups: OrdMap<(AccountId, Group), OrdSet<KeyId>>,
    /// Each alias under its name in lower case and its key.
    aliases: OrdSet<(AccountId, Box<str>, KeyId, AliasName)>,
}

impl KeyLists {
    pub(super) fn replace(&mut self, before: Option<&Key>, after: Option<&Key>) {
        let entry = |key: &Key| ((key.name.account, Group::of(key)), key.name.key_id);
        let (old, new) = (before.map(entry), after.map(entry));
        if old == new {
            return;
        }

        if let Some((group, id)) = old
            && let Some(ids) = self.groups.get_mut(&group)
        {
            ids.remove(&id);
            if ids.is_empty() {
                self.groups.remove(&group);
            }
        }
        if let Some((group, id)) = new {
            self.groups.entry(group).or_default().insert(id);
        }
    }

    pub(super) fn insert_alias(&mut self, row: &Alias) {
        self.aliases.insert(alias_entry(row));
    }

    pub(super) fn remove_alias(&mut self, row: &Alias) {
        self.aliases.remove(&alias_entry(row));
    }

    fn groups_of(&self, account: AccountId) -> impl Iterator<Item = (&Group, &OrdSet<KeyId>)> {
        self.groups
            .range((account, Group::SingleRegion)..)
            .map_while(move |((owner, group), ids)| (*owner == account).then_some((group, ids)))
    }
}

fn alias_entry(row: &Alias) -> (AccountId, Box<str>, KeyId, AliasName) {
    let lower = row.alias.as_str().to_ascii_lowercase().into();
    (row.account, lower, row.key_id, row.alias.clone())
}

fn merge<'a>(
    groups: impl Iterator<Item = &'a OrdSet<KeyId>>,
    after: Option<KeyId>,
    direction: Direction,
) -> impl Iterator<Item = KeyId> {
    groups
        .map(|ids| direction.walk(ids, after.map_or(Unbounded, Excluded)).copied())
        .kmerge_by(move |one, other| direction.precedes(one, other))
}

impl State {
    /// The groups that ListKeys shows: all but KMIP objects and the copies of other regions' protected keys.
    fn listed_groups(&self, account: AccountId) -> impl Iterator<Item = &OrdSet<KeyId>> {
        let own = self.region().map(|own| Group::Protected(own.name.clone()));
        [Group::SingleRegion, Group::MultiRegion]
            .into_iter()
            .chain(own)
            .filter_map(move |group| self.derived.key_lists.groups.get(&(account, group)))
    }

    /// The ids of the keys that ListKeys shows for an account, from `after` (exclusive).
    pub fn key_ids_of(
        &self,
        account: AccountId,
        after: Option<KeyId>,
        direction: Direction,
    ) -> impl Iterator<Item = KeyId> {
        merge(self.listed_groups(account), after, direction)
    }

    /// The keys of [`State::key_ids_of`], in ascending order.
    pub fn keys_of(&self, account: AccountId, after: Option<KeyId>) -> impl Iterator<Item = &Arc<Key>> {
        self.key_ids_of(account, after, Direction::Ascending)
            .filter_map(move |key_id| self.key(&KeyName { account, key_id }))
    }

    /// The ids of an account's protected keys of `owner`, in ascending order from `after` (exclusive).
    pub(crate) fn protected_key_ids(
        &self,
        owner: &RegionName,
        account: AccountId,
        after: Option<KeyId>,
    ) -> impl Iterator<Item = KeyId> + use<'_> {
        self.ids_in_group(account, Group::Protected(owner.clone()), after)
    }

    /// The same for its multi-Region keys.
    pub(super) fn multi_region_key_ids(
        &self,
        account: AccountId,
        after: Option<KeyId>,
    ) -> impl Iterator<Item = KeyId> {
        self.ids_in_group(account, Group::MultiRegion, after)
    }

    fn ids_in_group(
        &self,
        account: AccountId,
        group: Group,
        after: Option<KeyId>,
    ) -> impl Iterator<Item = KeyId> {
        let ids = self.derived.key_lists.groups.get(&(account, group));
        merge(ids.into_iter(), after, Direction::Ascending)
    }

    /// The number of keys that ListKeys shows for an account.
    pub fn listed_key_count_of(&self, account: AccountId) -> usize {
        self.listed_groups(account).map(OrdSet::len).sum()
    }

    /// The ids of an account's keys that have aliases, by their first alias in lower case and then by id. The list
    /// starts after that pair.
    pub fn key_ids_by_alias(
        &self,
        account: AccountId,
        after: Option<(&str, KeyId)>,
        direction: Direction,
    ) -> impl Iterator<Item = KeyId> {
        // Every alias sorts between these two texts.
        let (lower, id) = after.unwrap_or(match direction {
            Direction::Ascending => ("", KeyName::FIRST.key_id),
            Direction::Descending => ("~", KeyName::FIRST.key_id),
        });
        let start = Included((account, lower.into(), id, AliasName::lower_bound()));
        direction
            .walk(&self.derived.key_lists.aliases, start)
            .take_while(move |(owner, ..)| *owner == account)
            .filter(move |&&(_, ref lower, key_id, ref alias)| {
                after != Some((lower, key_id))
                    && self.aliases_of_key(&KeyName { account, key_id }).next() == Some(alias)
            })
            .map(|&(_, _, key_id, _)| key_id)
    }

    /// The ids of an account's service keys.
    pub fn service_key_ids_of(&self, account: AccountId) -> BTreeSet<KeyId> {
        self.aliases
            .range((account, AliasName::first_reserved())..)
            .take_while(|((owner, alias), _)| *owner == account && alias.is_reserved())
            .map(|(_, row)| row.key_id)
            .collect()
    }

    /// The accounts that have keys, from `first` onwards.
    pub fn accounts_with_keys(&self, first: AccountId) -> impl Iterator<Item = AccountId> {
        self.derived
            .keys_per_account
            .range(first..)
            .map(|(account, _)| *account)
    }

    /// The keys that can have copies in other regions, including KMIP objects, by name from `after` (exclusive).
    pub fn replicable_keys(&self, after: Option<KeyName>) -> impl Iterator<Item = &Arc<Key>> {
        self.keys_in_groups(None, after, |group| *group != Group::SingleRegion)
    }

    /// The KMIP objects by name from `after` (exclusive): all, or only those of an account or a scope.
    pub fn kmip_keys<'a>(
        &'a self,
        account: Option<AccountId>,
        scope: Option<&'a KmipScope>,
        after: Option<KeyName>,
    ) -> impl Iterator<Item = &'a Arc<Key>> {
        self.keys_in_groups(
            account,
            after,
            move |group| matches!(group, Group::Kmip(own) if scope.is_none_or(|wanted| wanted == own)),
        )
    }

    /// The KMIP scopes that have objects, each with their number.
    pub fn kmip_scopes(&self) -> impl Iterator<Item = (AccountId, &KmipScope, usize)> {
        self.derived
            .key_lists
            .groups
            .iter()
            .filter_map(|((account, group), ids)| match group {
                Group::Kmip(scope) => Some((*account, scope, ids.len())),
                _ => None,
            })
    }

    fn keys_in_groups<'a>(
        &'a self,
        only: Option<AccountId>,
        after: Option<KeyName>,
        is_wanted: impl Fn(&Group) -> bool + Copy + 'a,
    ) -> impl Iterator<Item = &'a Arc<Key>> {
        let first = only.max(after.map(|after| after.account));
        self.accounts_with_keys(first.unwrap_or(AccountId::FIRST))
            .take_while(move |account| only.is_none_or(|only| only == *account))
            .flat_map(move |account| {
                let groups = self.derived.key_lists.groups_of(account);
                let wanted = groups.filter_map(move |(group, ids)| is_wanted(group).then_some(ids));
                let after = after.filter(|after| after.account == account);
                merge(wanted, after.map(|after| after.key_id), Direction::Ascending)
                    .filter_map(move |key_id| self.key(&KeyName { account, key_id }))
            })
    }
}
