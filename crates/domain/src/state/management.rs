//! Which site manages a region, and the keys and aliases that the region's callers see there.
//!
//! A region is a name in an ARN. Normally the site of that name manages it. From a failover to the failback its
//! successor does, and after a dismissal the successor does so permanently.

use super::copies::is_known_to_hold;
use super::{LossStatus, State};
use crate::feature_level::MANAGEMENT_LEVEL;
use crate::model::council::{CouncilMember, Resolution};
use crate::model::key::{Alias, Key, KeyName};
use crate::model::rows::Region;
use crate::vocabulary::{AccountId, AliasName, Epoch, KeyId, RegionName};
use itertools::Itertools;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

impl State {
    /// The site that manages the protected accounts of `region`.
    pub fn manager_of<'a>(&'a self, region: &'a RegionName) -> &'a RegionName {
        let has_taken_over = |(owner, primary): &(&RegionName, &RegionName)| {
            *owner == region && *primary != region && !self.is_lost(primary)
        };

        match self.protected_key_regions().find(has_taken_over) {
            Some((_, successor)) => successor,
            None if self.is_lost(region) => self.home_successor().unwrap_or(region),
            None => region,
        }
    }

    /// Whether this site manages protected accounts in place of another `region`.
    pub fn is_successor_of(&self, region: &RegionName) -> bool {
        let is_manager = self
            .region()
            .is_some_and(|own| own.name != *region && own.name == *self.manager_of(region));
        let has_protection = self.default_partners().is_some()
            || self.protected_accounts().any(|row| !row.partners.is_empty())
            || self.protected_key_regions().any(|(owner, _)| owner == region);

        is_manager && has_protection && self.has_level(MANAGEMENT_LEVEL)
    }

    /// Whether this site manages one account in place of another `region`. A site does not learn which accounts another
    /// one protects, so it goes by its own setting, and by the copies that it holds.
    pub fn manages(&self, region: &RegionName, account: AccountId) -> bool {
        let is_protected =
            self.is_protected(account) || self.protected_key_ids(region, account, None).next().is_some();

        is_protected && self.is_successor_of(region)
    }

    /// Whether `region` was declared lost by break-glass. It may have succeeded other regions under resolutions that
    /// were discarded when it gave way.
    pub(crate) fn has_lost_split_brain(&self, region: &RegionName) -> bool {
        let losses = self.loss(region).into_iter().flat_map(|loss| &loss.resolutions);
        losses
            .filter_map(|number| self.resolution(*number))
            .any(|resolution| resolution.motion.is_break_glass())
    }

    /// The owner of a partner's copy, if the feature level lets this site manage such keys.
    pub(crate) fn other_owner<'a>(&self, key: &'a Key) -> Option<&'a RegionName> {
        if self.is_partner_copy(key) && self.has_level(MANAGEMENT_LEVEL) {
            key.owner()
        } else {
            None
        }
    }

    /// Whether this is the copy of a protected key whose owner was dismissed. Its primary then acts as the owner: it
    /// chooses the partners, and completes deletions.
    pub(crate) fn has_dismissed_owner(&self, key: &Key) -> bool {
        self.other_owner(key)
            .is_some_and(|owner| self.loss_status(owner) == LossStatus::Dismissed)
    }

    /// Whether the owner of a partner's copy has been a former member at some time since `epoch` began.
    pub(crate) fn had_dismissed_owner(&self, key: &Key, epoch: &Epoch) -> bool {
        let Some(owner) = self.other_owner(key) else {
            return false;
        };
        let first_loss = self.loss(owner).and_then(|loss| loss.resolutions.first());

        first_loss.is_some_and(|first_loss| {
            let since = epoch.generation().max(*first_loss);
            let mut resolutions = self.resolutions.range(since..);
            resolutions.any(|(_, resolution)| resolution.motion.member(owner).is_none())
        })
    }

    /// The keys that `alias` names in the region of the key `beside`. A partner can have two while the alias moves.
    pub(crate) fn alias_holders(&self, beside: &KeyName, alias: &AliasName) -> Vec<KeyName> {
        let account = beside.account;
        match self.key(beside).and_then(|key| self.other_owner(key)) {
            Some(owner) => {
                let keys = self.protected_keys_named(owner, account, alias);
                keys.map(|key| key.name).collect()
            }
            None => {
                let key_id = self.alias(account, alias).map(|row| row.key_id);
                Vec::from_iter(key_id.map(|key_id| KeyName { account, key_id }))
            }
        }
    }

    /// The ids of an account's keys in another `region` that have a copy here, in order from `after` (exclusive).
    pub fn key_ids_in<'a>(
        &'a self,
        region: &'a RegionName,
        account: AccountId,
        after: Option<KeyId>,
    ) -> impl Iterator<Item = KeyId> {
        let shared = self.multi_region_key_ids(account, after).filter(move |&key_id| {
            self.key(&KeyName { account, key_id })
                .is_some_and(|key| may_have_copy_in(key, region))
        });

        self.protected_key_ids(region, account, after).merge(shared)
    }

    /// An account's aliases in another `region`, as far as this site knows them, in order from `after` (exclusive).
    pub fn aliases_in<'a>(
        &'a self,
        region: &'a RegionName,
        account: AccountId,
        after: Option<&'a AliasName>,
    ) -> impl Iterator<Item = Arc<Alias>> {
        let protected = self
            .protected_aliases(region, account, after)
            .filter_map(move |alias| {
                self.visible_alias(self.protected_key_named(region, account, alias)?, alias)
            });

        // The aliases of a linked key may have changed here since the region last reported its own.
        let linked = self.aliases_of(account, after).filter(move |row| {
            self.linked_copy(region, account, row.key_id)
                .and_then(Key::link)
                .is_some_and(|link| link.aliases.contains(&row.alias))
        });

        let first = after.cloned().unwrap_or_else(AliasName::lower_bound);
        let reported = self
            .peer_aliases
            .range((Excluded((region.clone(), account, first)), Unbounded))
            .map(|(_, row)| row)
            .take_while(move |row| row.region == *region && row.account == account)
            .filter_map(move |row| {
                let key_id = row.key_id;
                let Some(key) = self.key(&KeyName { account, key_id }) else {
                    let is_in_use = self.names_key_without_copy(region, account, &row.alias);
                    return is_in_use.then(|| Alias::without_key(row));
                };
                let is_unlinked = may_have_copy_in(key, region) && key.link_in_force().is_none();
                is_unlinked.then(|| Alias::without_row(key, &row.alias))
            });

        let is_ordered = |one: &Arc<Alias>, other: &Arc<Alias>| one.alias <= other.alias;
        protected
            .merge_by(linked.cloned(), is_ordered)
            .merge_by(reported, is_ordered)
            .dedup_by(|one, other| one.alias == other.alias)
    }

    /// Whether `region` last reported this alias for a key that has no copy here. The name stays taken unless the region's
    /// site is dismissed, or else a caller could draw that key's users to another key.
    pub fn names_key_without_copy(&self, region: &RegionName, account: AccountId, alias: &AliasName) -> bool {
        let Some(row) = self.peer_aliases.get(&(region.clone(), account, alias.clone())) else {
            return false;
        };
        let key_id = row.key_id;

        self.key(&KeyName { account, key_id }).is_none() && self.loss_status(region) != LossStatus::Dismissed
    }

    /// This site's copy of a linked multi-Region key that `region` has too.
    fn linked_copy(&self, region: &RegionName, account: AccountId, key_id: KeyId) -> Option<&Key> {
        let key: &Key = self.key(&KeyName { account, key_id })?;
        let is_linked = key_id.is_multi_region() && key.link_in_force().is_some();
        (is_linked && may_have_copy_in(key, region)).then_some(key)
    }

    /// The last incarnation of each present or former council member.
    pub fn known_members(&self) -> impl Iterator<Item = &CouncilMember> {
        let members = self
            .resolutions
            .values()
            .rev()
            .flat_map(|resolution| &resolution.motion.members);
        let mut seen = BTreeSet::new();

        members.filter(move |member| seen.insert(member.region.clone()))
    }

    /// Whether this site was bootstrapped rather than restored, and has never been a council member.
    pub fn is_new_site(&self) -> bool {
        let Some(own) = self.region() else {
            return false;
        };
        let has_been_member = self.resolutions.values().any(|resolution| {
            let member = resolution.motion.member(&own.name);
            member.is_some_and(|member| member.incarnation == own.incarnation)
        });

        own.as_of.is_none() && !has_been_member
    }

    /// Whether this site was created empty under the name of an earlier one, and does not have that site's keys yet.
    pub fn is_awaiting_its_keys(&self) -> bool {
        let Some(own) = self.region().filter(|own| own.fenced) else {
            return false;
        };
        let is_empty = own.as_of.is_none() && own.rollback_reporters.is_empty() && own.dismissed_by.is_none();
        let mut resolutions = self.resolutions.values();

        // Until its admission, a new site has no resolution that shows its predecessor.
        is_empty && (self.is_new_site() || resolutions.any(|resolution| resolution.lists_predecessor_of(own)))
    }
}

impl Resolution {
    /// Whether a member has the name of `site`, but another incarnation.
    pub(crate) fn lists_predecessor_of(&self, site: &Region) -> bool {
        let member = self.motion.member(&site.name);
        member.is_some_and(|member| member.incarnation != site.incarnation)
    }
}

/// Whether `region` has a copy of the key, or was asked to create one. Unlike a stand-in's check before it uses a key,
/// this counts a replica that is not acknowledged yet, so that its aliases stay taken.
fn may_have_copy_in(key: &Key, region: &RegionName) -> bool {
    key.multi_region
        .as_deref()
        .is_some_and(|copy| is_known_to_hold(copy, region))
}
