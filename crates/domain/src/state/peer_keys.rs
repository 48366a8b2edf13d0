//! Queries about the settings that stand-in partners have for their copies of multi-Region keys.

use super::State;
use super::peer_aliases::checksum_of;
use crate::model::grant::Grant;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::Role;
use crate::model::peer_keys::{KeyChange, PeerKey};
use crate::model::policy_text::PolicyText;
use crate::model::setting::Value;
use crate::vocabulary::{GrantId, KeyArn, KeyOrigin, RegionName, Timestamp};
use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;

impl Key {
    /// Whether each copy of the key has settings of its own.
    pub(crate) fn has_regional_settings(&self) -> bool {
        self.name.key_id.is_multi_region() && self.kmip.is_none()
    }

    /// The policy that a dispute keeps in force beside the current one.
    pub(crate) fn disputed_policy(&self) -> Option<&PolicyText> {
        self.disputes().iter().find_map(|dispute| match &dispute.value {
            Some(Value::Policy(policy)) => Some(policy),
            _ => None,
        })
    }

    /// Whether the copy is disabled, and would be enabled again together with all linked copies.
    pub(crate) fn is_disabled_by_link(&self) -> bool {
        let link = self.link_in_force().filter(|_| !self.enabled);
        link.is_some_and(|link| link.has_disabled || !link.enabled || link.is_disable_pending)
    }
}

impl KeyChange {
    /// The checksum by which [`KeyChange::replaced_policies`] names a policy.
    pub(crate) fn checksum(policy: &str) -> u64 {
        checksum_of(policy)
    }

    /// Whether the calls knew of this policy.
    pub(crate) fn replaces(&self, policy: &str) -> bool {
        self.replaced_policies.contains(&Self::checksum(policy))
    }
}

impl PeerKey {
    /// Returns the settings as they are after a change.
    pub(crate) fn after(&self, change: &KeyChange) -> Self {
        let mut changed = self.clone();
        if change.cancels_deletion {
            changed.deletion = None;
        }
        if let Some(enabled) = change.enabled {
            changed.enabled = enabled;
            changed.is_disabled_by_link = false;
            changed.usable_until = self.usable_until.filter(|_| !enabled);
        }
        if let Some(policy) = change.policy.as_ref().filter(|_| change.replaces(&self.policy)) {
            changed.policy = policy.clone();
            changed
                .disputed_policy
                .take_if(|disputed| change.replaces(disputed));
        }
        changed
    }

    /// Whether the partner's copy and `own` share their policy, tags and aliases. This region's are then at least as new.
    pub fn is_linked_with(&self, own: &Key) -> bool {
        self.is_linked && own.link_in_force().is_some()
    }

    /// Whether the partner's copy is enabled, apart from any disable that it shares with `own`.
    pub fn is_enabled_beside(&self, own: &Key) -> bool {
        self.enabled || (self.is_disabled_by_link && self.is_linked_with(own))
    }

    /// Returns this region's copy, whose ARN is `arn`, with the settings of the partner's. Its state is the stricter
    /// of the two.
    pub fn imposed_on(&self, own: &Key, arn: &KeyArn) -> Key {
        let mut key = own.clone();
        key.enabled &= self.is_enabled_beside(own);
        key.deletion = own.deletion.or(self.deletion);

        if let Some(copy) = &mut key.multi_region {
            let is_primary = *copy.lost_home.as_ref().unwrap_or(&copy.epoch.region) == self.region;
            copy.role = if is_primary { Role::Primary } else { Role::Replica };
        }

        if !self.is_linked_with(own) {
            key.policy = self.policy.clone();
            key.tags.clone_from(&self.tags);
            return key;
        }

        // A linked policy names the key by the ARN of the copy that stores it.
        let there = KeyArn {
            region: self.region.clone(),
            ..arn.clone()
        };
        let here = arn.to_text();
        if own.policy.contains(&here) {
            key.policy = own.policy.replace(&here, &there.to_text()).into();
        }
        key
    }
}

impl State {
    /// The settings of a partner's copy of a key, including the changes that callers have made here in its place.
    /// `None` if the partner has never reported them.
    pub fn peer_key(&self, region: &RegionName, key: &KeyName) -> Option<Cow<'_, PeerKey>> {
        if !key.key_id.is_multi_region() {
            return None;
        }

        let row = self.peer_keys.get(&(region.clone(), *key))?;
        Some(match &row.change {
            Some(change) => Cow::Owned(row.after(change)),
            None => Cow::Borrowed(row),
        })
    }

    /// The stored records of a partner's copies, from `after` (exclusive).
    pub fn peer_keys_after(
        &self,
        region: &RegionName,
        after: Option<KeyName>,
    ) -> impl Iterator<Item = &Arc<PeerKey>> + use<'_> {
        let region = region.clone();
        let start = after.map_or(Bound::Included(KeyName::FIRST), Bound::Excluded);
        let following = self
            .peer_keys
            .range((start.map(|key| (region.clone(), key)), Bound::Unbounded));
        following.map_while(move |(_, row)| (row.region == region).then_some(row))
    }

    /// The grants on a partner's copy of a key.
    pub fn peer_grants(&self, region: &RegionName, key: KeyName) -> impl Iterator<Item = &Grant> + use<'_> {
        let all = (region.clone(), key, GrantId::FIRST)..=(region.clone(), key, GrantId::LAST);
        self.peer_grants.range(all).map(|(_, row)| &row.grant)
    }

    /// The settings of this region's copy of a key, as a partner records them.
    pub(crate) fn regional_settings(&self, region: &RegionName, key: &Key) -> PeerKey {
        let usable_until = if key.awaits_import() {
            Some(Timestamp(0))
        } else if key.origin == KeyOrigin::External {
            let used = self
                .materials_of(key.name, 0)
                .filter(|material| Some(material.material_id) != key.imported_pending());
            used.filter_map(|material| material.imported.as_ref()?.expires)
                .min()
        } else {
            None
        };

        PeerKey {
            region: region.clone(),
            key: key.name,
            enabled: key.enabled,
            deletion: key.deletion,
            usable_until,
            policy: key.policy.clone(),
            disputed_policy: key.disputed_policy().cloned(),
            tags: key.tags.clone(),
            aliases: self.aliases_of_key(&key.name).cloned().collect(),
            is_linked: key.link_in_force().is_some(),
            is_disabled_by_link: key.is_disabled_by_link(),
            change: None,
            requested: 0,
            as_of: 0,
        }
    }
}
