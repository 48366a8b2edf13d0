//! Queries about protected keys, and about the keys that would not survive an outage of this region.

use super::indexes::decrement;
use super::outage::is_usable;
use crate::State;
use crate::feature_level::PROTECTED_IMPORTS_LEVEL;
use crate::model::key::{Alias, Key, KeyName};
use crate::model::protection::ProtectedAccount;
use crate::vocabulary::{AccountId, AliasName, KeyId, KeyOrigin, RegionName};
use imbl::{OrdMap, OrdSet};
use itertools::Itertools;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// A reason why a stand-in could not serve a key as this region does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// No region stands in for this one.
    StandIn,
    /// The account of an ordinary key is not protected.
    Account,
    /// The account is protected, but a copy has not been requested yet.
    Conversion,
    /// A multi-Region key lacks a replica in a partner.
    Replica,
    /// A partner's copy of a multi-Region key is disabled, pending deletion or pending import.
    UnusableReplica,
    /// Every partner that has a copy, or is to receive one, has been declared lost.
    SecondCopy,
    /// An alias of a multi-Region key is missing in a partner, or names another key there.
    Alias,
    /// Imported material is not copied to the partners.
    Imported,
    /// Nor is the material in a custom key store.
    KeyStore,
    /// The key has regional grants, or a partner has not confirmed a change to the grants of a protected key.
    Grants,
    /// Only the owner can offer an ordinary key in a proxy store.
    ProxyStore,
    /// Another copy has not confirmed the newest change.
    Unconfirmed,
    /// A rotation waits for another copy.
    Rotation,
}

impl Gap {
    /// The name in status reports and in a key's metadata.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::StandIn => "no stand-in",
            Self::Account => "account not protected",
            Self::Conversion => "not copied yet",
            Self::Replica => "no replica",
            Self::UnusableReplica => "unusable replica",
            Self::SecondCopy => "no second copy",
            Self::Alias => "missing alias",
            Self::Imported => "imported",
            Self::KeyStore => "custom key store",
            Self::Grants => "grants",
            Self::ProxyStore => "proxy store",
            Self::Unconfirmed => "unconfirmed change",
            Self::Rotation => "delayed rotation",
        }
    }
}

/// The properties of a key that decide its gaps. Few combinations occur, so status need not scan the keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Class {
    account: AccountId,
    owner: Option<RegionName>,
    /// The replicas, and then the primary.
    holders: Vec<RegionName>,
    /// The gap if a partner is not among the holders.
    without_copy: Gap,
    /// The gap otherwise.
    with_copy: Option<Gap>,
    /// Such a key has no gap, but a site still manages it.
    awaits_deletion: bool,
    is_usable: bool,
}

impl Class {
    /// Returns `None` for KMIP objects, which have their own report, and for unprotected keys that await deletion.
    fn of(key: &Key) -> Option<Self> {
        let copy = key.multi_region.as_deref();
        let is_unconfirmed = !key.is_replica()
            && copy.is_some_and(|copy| {
                copy.replicas
                    .values()
                    .any(|replica| replica.acknowledged != Some(copy.stamp()))
            });
        let is_counted = key.deletion.is_none() || (key.owner().is_some() && !key.was_destroyed());

        (key.kmip.is_none() && is_counted).then(|| Self {
            awaits_deletion: key.deletion.is_some(),
            is_usable: is_usable(key),
            account: key.name.account,
            owner: key.owner().cloned(),
            holders: copy
                .iter()
                .flat_map(|copy| copy.replicas.keys().chain([&copy.epoch.region]))
                .cloned()
                .collect(),
            without_copy: match key.origin {
                _ if key.name.key_id.is_multi_region() => Gap::Replica,
                KeyOrigin::AwsKms => Gap::Account,
                KeyOrigin::External => Gap::Imported,
                _ => Gap::KeyStore,
            },
            with_copy: (key.awaits_import() || key.is_protected_import())
                .then_some(Gap::Imported)
                .or(key.rotation.pending.as_ref().map(|_| Gap::Rotation))
                .or(is_unconfirmed.then_some(Gap::Unconfirmed)),
        })
    }

    /// Whether the keys belong to another site, which reports their gaps. A retired owner cannot.
    fn has_other_owner(&self, state: &State) -> bool {
        let own = state.region().map(|region| &region.name);
        self.owner
            .as_ref()
            .is_some_and(|owner| Some(owner) != own && !state.is_retired(owner))
    }

    /// Whether this site only holds copies of the keys. A successor reports the gaps of those that it manages.
    fn is_reported_by_owner(&self, state: &State) -> bool {
        let own = state.region().map(|region| &region.name);
        self.has_other_owner(state) && self.holders.last() != own
    }

    /// Whether there are partners, but none that has a copy and has not been declared lost.
    fn lacks_second_copy(&self, state: &State, partners: &[RegionName]) -> bool {
        let mut others = state.without_own(partners).peekable();
        others.peek().is_some()
            && !others.any(|partner| self.holders.contains(partner) && !state.is_lost(partner))
    }

    fn gap(&self, state: &State, partners: &[RegionName]) -> Option<Gap> {
        if self.awaits_deletion || self.is_reported_by_owner(state) {
            return None;
        }

        // A successor copies a new key to its owner when that returns, which is not a conversion.
        let is_copied = self.has_other_owner(state)
            || state
                .without_own(partners)
                .all(|partner| self.holders.contains(partner));
        match self.without_copy {
            _ if is_copied && self.lacks_second_copy(state, partners) => Some(Gap::SecondCopy),
            _ if is_copied => self.with_copy,
            Gap::Account if state.is_protected(self.account) => Some(Gap::Conversion),
            gap => Some(gap),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ProtectionIndex {
    classes: OrdMap<Class, u64>,
    /// The aliases of protected keys, by owner. A partner has no rows for them, so they cannot collide with its own.
    aliases: OrdSet<(RegionName, AccountId, AliasName, KeyId)>,
}

impl ProtectionIndex {
    pub(super) fn insert(&mut self, key: &Key) {
        if let Some(class) = Class::of(key) {
            *self.classes.entry(class).or_insert(0) += 1;
        }
        self.aliases.extend(alias_entries(key));
    }

    pub(super) fn remove(&mut self, key: &Key) {
        if let Some(class) = Class::of(key) {
            decrement(&mut self.classes, &class);
        }
        for entry in alias_entries(key) {
            self.aliases.remove(&entry);
        }
    }
}

fn alias_entries(key: &Key) -> impl Iterator<Item = (RegionName, AccountId, AliasName, KeyId)> {
    let aliases = key.link().into_iter().flat_map(|link| &link.aliases);
    aliases.filter_map(|alias| {
        Some((
            key.owner()?.clone(),
            key.name.account,
            alias.clone(),
            key.name.key_id,
        ))
    })
}

impl State {
    /// The accounts for which operators have turned protection on or off.
    pub fn protected_accounts(&self) -> impl Iterator<Item = &ProtectedAccount> {
        self.protected_accounts.values().map(AsRef::as_ref)
    }

    /// The partners of the accounts that are protected by default. `None` if this region has no such default.
    pub fn default_partners(&self) -> Option<&BTreeSet<RegionName>> {
        let partners = &self.region()?.default_partners;
        (!partners.is_empty()).then_some(partners)
    }

    /// The regions that get copies of the account's ordinary keys. `None` if protection was never set.
    pub fn partners_of(&self, account: AccountId) -> Option<&BTreeSet<RegionName>> {
        if self.is_protected_by_default(account) {
            return self.default_partners();
        }
        Some(&self.protected_accounts.get(&account)?.partners)
    }

    /// Whether [`State::default_partners`] applies to the account. It does not while the account's record has not
    /// arrived, because that may opt out, and a copy cannot be taken out of a partner's backups.
    pub(crate) fn is_protected_by_default(&self, account: AccountId) -> bool {
        self.default_partners().is_some()
            && !self.protected_accounts.contains_key(&account)
            && self
                .account(account)
                .is_some_and(|row| !row.opts_out_of_protection)
    }

    /// Whether this region copies the account's ordinary keys to other regions.
    pub fn is_protected(&self, account: AccountId) -> bool {
        self.partners_of(account)
            .is_some_and(|partners| !partners.is_empty())
    }

    /// Whether this is an ordinary key that the feature level allows to be protected, and that never has been.
    pub fn is_convertible(&self, key: &Key) -> bool {
        let is_supported = match key.origin {
            KeyOrigin::AwsKms => true,
            KeyOrigin::External => self.has_level(PROTECTED_IMPORTS_LEVEL),
            KeyOrigin::AwsCloudHsm | KeyOrigin::ExternalKeyStore | KeyOrigin::Kmip => false,
        };
        key.multi_region.is_none() && is_supported
    }

    /// Whether a convertible key belongs to a protected account, and all partners can receive it.
    pub(crate) fn awaits_conversion(&self, key: &Key) -> bool {
        let account = key.name.account;
        let mut partners = self.partners_of(account).into_iter().flatten();

        self.is_convertible(key)
            && self.is_protected(account)
            && partners.all(|partner| self.can_receive(partner, key))
    }

    /// Whether the last known feature level of `site` allows a protected copy of the key. That of imported keys is the
    /// level at which a site receives grants.
    pub(crate) fn can_receive(&self, site: &RegionName, key: &Key) -> bool {
        key.origin != KeyOrigin::External || self.shares_grants_with(site)
    }

    /// Whether this is the copy of another region's protected key, which this region's own callers cannot see.
    pub fn is_partner_copy(&self, key: &Key) -> bool {
        key.owner()
            .is_some_and(|owner| self.region().is_none_or(|own| own.name != *owner))
    }

    /// The protected keys of `owner` that have an alias. There can be two while the alias moves.
    pub fn protected_keys_named(
        &self,
        owner: &RegionName,
        account: AccountId,
        alias: &AliasName,
    ) -> impl Iterator<Item = &Arc<Key>> + use<'_> {
        let bound = |byte| (owner.clone(), account, alias.clone(), KeyId::uuid([byte; 16]));
        let entries = self.derived.protection.aliases.range(bound(0)..=bound(0xff));
        entries.filter_map(move |&(.., key_id)| self.key(&KeyName { account, key_id }))
    }

    /// The one of [`State::protected_keys_named`] that received the alias in the latest generation, if there is one. An
    /// alias that both sides of a failover have set thus names the successor's key.
    pub(super) fn protected_key_named(
        &self,
        owner: &RegionName,
        account: AccountId,
        alias: &AliasName,
    ) -> Option<&Arc<Key>> {
        let keys: Vec<_> = self.protected_keys_named(owner, account, alias).collect();
        if let [only] = keys[..] {
            return Some(only);
        }

        let latest = keys.into_iter().max_set_by_key(|key| key.alias_generation(alias));
        latest.into_iter().exactly_one().ok()
    }

    /// The names of the aliases of an account's protected keys of `owner`, in order from `after` (exclusive).
    pub(super) fn protected_aliases<'a>(
        &'a self,
        owner: &'a RegionName,
        account: AccountId,
        after: Option<&AliasName>,
    ) -> impl Iterator<Item = &'a AliasName> + use<'a> {
        let name = after.cloned().unwrap_or_else(AliasName::lower_bound);
        let start = Excluded((owner.clone(), account, name, KeyId::uuid([0xff; 16])));
        let entries = self.derived.protection.aliases.range((start, Unbounded));

        entries
            .take_while(move |entry| entry.0 == *owner && entry.1 == account)
            .map(|entry| &entry.2)
            .dedup()
    }

    /// The aliases by which a key's callers know it, in order.
    pub fn visible_aliases<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a AliasName> {
        let link = if self.is_partner_copy(key) {
            key.link()
        } else {
            None
        };
        self.aliases_of_key(&key.name)
            .chain(link.into_iter().flat_map(|link| &link.aliases))
    }

    /// Returns the row of one of [`State::visible_aliases`]. A partner stores none, and makes one up.
    pub fn visible_alias(&self, key: &Key, alias: &AliasName) -> Option<Arc<Alias>> {
        if self.is_partner_copy(key) {
            Some(Alias::without_row(key, alias))
        } else {
            self.alias(key.name.account, alias).cloned()
        }
    }

    /// The owner and the primary region of the protected keys. A pair may repeat.
    pub fn protected_key_regions(&self) -> impl Iterator<Item = (&RegionName, &RegionName)> {
        self.derived
            .protection
            .classes
            .keys()
            .filter_map(|class| class.owner.as_ref().zip(class.holders.last()))
    }

    /// Counts the protected keys of `owner` whose primary is here, and has not requested a copy there.
    pub(crate) fn keys_missing_at(&self, owner: &RegionName) -> usize {
        let own = self.region().map(|region| &region.name);
        let classes = self.derived.protection.classes.iter();
        classes
            .filter(|(class, _)| class.owner.as_ref() == Some(owner) && class.holders.last() == own)
            .filter(|(class, _)| !class.holders.contains(owner))
            .map(|(_, keys)| usize::try_from(*keys).unwrap_or(usize::MAX))
            .sum()
    }

    /// The reasons why `partners` could not serve a key as this region does.
    pub fn gaps_of(&self, key: &Key, partners: &[RegionName]) -> impl Iterator<Item = Gap> + use<> {
        let gap = match Class::of(key) {
            // This is also true of a partner's copy, whose other gaps only the owner knows.
            Some(_) if key.is_protected_import() && key.deletion.is_none() => Some(Gap::Imported),
            class => class.and_then(|class| class.gap(self, partners)),
        };
        let is_offered = !key.name.key_id.is_multi_region() && self.is_offered(&key.name);
        gap.into_iter()
            .chain(self.gap_in_replicas(key, partners))
            .chain(is_offered.then_some(Gap::ProxyStore))
            .chain(self.has_uncopied_grants(key, partners).then_some(Gap::Grants))
    }

    /// Counts the keys that this region's callers can use, by the gap in their copies. A gap may repeat.
    pub(super) fn usable_keys_by_gap(&self, partners: &[RegionName]) -> Vec<(Option<Gap>, u64)> {
        let classes = self.derived.protection.classes.iter();
        classes
            .filter(|(class, _)| class.is_usable && !class.is_reported_by_owner(self))
            .map(|(class, keys)| (class.gap(self, partners), *keys))
            .collect()
    }

    /// Counts the keys with each of [`State::gaps_of`].
    pub fn gaps(&self, partners: &[RegionName]) -> BTreeMap<Gap, u64> {
        let mut counts = BTreeMap::from([(Gap::Grants, self.keys_with_uncopied_grants(partners))]);
        counts.extend(self.gaps_in_replicas(partners));
        let offered = self
            .proxy_stores()
            .flat_map(|store| &store.keys)
            .map(|offer| offer.key_id);
        counts.insert(
            Gap::ProxyStore,
            BTreeSet::from_iter(offered.filter(|id| !id.is_multi_region())).len() as u64,
        );
        for (class, count) in &self.derived.protection.classes {
            if let Some(gap) = class.gap(self, partners) {
                *counts.entry(gap).or_default() += count;
            }
        }
        counts.retain(|_, count| *count > 0);
        counts
    }
}
