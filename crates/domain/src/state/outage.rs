//! Predicts the effect of this region's outage from indexes, so that status never scans the keys.
//!
//! The readiness report decides sample calls in two regions, which takes too long for status. Each cause that the
//! report can find is therefore either counted here, or raises a [`Doubt`], or makes the two regions'
//! [checksums](State::copies_checksum) differ.

use super::Gap;
use super::peer_aliases::checksum_of;
use crate::feature_level::PEER_ALIASES_LEVEL;
use crate::model::iam::IamResource;
use crate::model::key::{Key, KeyName};
use crate::model::key_state::KeyState;
use crate::vocabulary::{IamKind, KeyOrigin, RegionName, Timestamp};
use crate::{Row, State};
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet};

/// The condition keys whose values differ between the copies of a multi-Region key, in lower case.
const REGIONAL_CONDITIONS: [&str; 3] = ["aws:requestedregion", "kms:multiregionkeytype", "kms:viaservice"];

/// The predicted effect of this region's outage on the keys that work now.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OutageForecast {
    /// The number of keys that would stop for every caller, or for every caller of an alias. Each counts once.
    pub stopping: BTreeMap<Gap, u64>,
    /// The differences that may stop further calls.
    pub doubts: BTreeSet<Doubt>,
}

/// A difference between the regions that may stop some callers. Only the readiness report can name them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// Some keys have a gap that does not affect every caller.
    Gap(Gap),
    /// A policy may treat the copies of a multi-Region key differently.
    RegionalPolicies,
    /// A partner blocks a caller that this region admits.
    Blocks,
    /// The partners would reject this region's sessions of accounts whose home is elsewhere.
    GuestSessions,
}

impl Doubt {
    /// The name in status reports.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Gap(gap) => gap.as_str(),
            Self::RegionalPolicies => "regional policies",
            Self::Blocks => "blocks",
            Self::GuestSessions => "no guest sessions",
        }
    }
}

/// The properties of a usable multi-Region key that decide how its other copies would serve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Copies {
    /// Each region with a copy, and whether it is known to have all of the key's aliases.
    has_aliases: BTreeMap<RegionName, bool>,
    /// The partners that have reported a state in which their copy serves no call.
    unusable: BTreeSet<RegionName>,
    has_regional_policy: bool,
    is_imported: bool,
}

impl Copies {
    fn of(state: &State, key: &Key) -> Option<Self> {
        let copy = key.multi_region.as_deref()?;
        if !key.name.key_id.is_multi_region() || key.kmip.is_some() || !is_usable(key) {
            return None;
        }

        let has_aliases = |region: &RegionName| {
            state
                .aliases_of_key(&key.name)
                .filter_map(|alias| state.alias(key.name.account, alias))
                .all(|row| state.has_same_alias(region, row))
        };
        let holders = copy.replicas.keys().chain([&copy.epoch.region]);
        let is_unusable = |region: &&RegionName| {
            state.peer_key(region, &key.name).is_some_and(|copy| {
                !copy.enabled || copy.deletion.is_some() || copy.usable_until == Some(Timestamp(0))
            })
        };
        Some(Self {
            unusable: holders.clone().filter(is_unusable).cloned().collect(),
            has_aliases: holders
                .map(|region| (region.clone(), has_aliases(region)))
                .collect(),
            has_regional_policy: is_regional(&key.policy),
            is_imported: key.origin == KeyOrigin::External,
        })
    }

    /// The gap that remains although every partner has a copy. A key has at most one, so that it counts once.
    fn gap(&self, state: &State, partners: &[RegionName]) -> Option<Gap> {
        let others = || state.without_own(partners);
        if !others().all(|partner| self.has_aliases.contains_key(partner)) {
            return None;
        }
        // If all of them are lost, the key has `Gap::SecondCopy`, whatever they last reported.
        if others().all(|partner| state.is_lost(partner)) {
            return None;
        }

        if others().any(|partner| self.unusable.contains(partner)) {
            return Some(Gap::UnusableReplica);
        }
        let lacks_alias = others().any(|partner| self.has_aliases.get(partner) == Some(&false));
        (lacks_alias && state.has_level(PEER_ALIASES_LEVEL)).then_some(Gap::Alias)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Tally {
    keys: u64,
    /// Covers the keys' names, policies and tags.
    checksum: u64,
}

/// The usable multi-Region keys, grouped by their [`Copies`]. An entry depends on several rows, so a write removes
/// the keys that it affects, and adds them again afterwards.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CopiesIndex(OrdMap<Copies, Tally>);

pub(super) fn is_usable(key: &Key) -> bool {
    matches!(key.state(), KeyState::Enabled | KeyState::Updating)
}

/// Whether a policy has a regional condition, or a KMS ARN whose region is not `*`.
fn is_regional(policy: &str) -> bool {
    let policy = policy.to_ascii_lowercase();
    let names_region = policy.split(":kms:").skip(1).any(|rest| !rest.starts_with("*:"));
    names_region || REGIONAL_CONDITIONS.iter().any(|name| policy.contains(name))
}

pub(super) fn has_regional_policy(row: &IamResource) -> bool {
    let mut policies = row.inline_policies.values().chain(row.document());
    policies.any(|policy| is_regional(policy))
}

/// The multi-Region key whose entry in the [`CopiesIndex`] depends on a row.
pub(super) fn affected_key(row: &Row) -> Option<KeyName> {
    let (account, key_id) = match row {
        Row::Key(key) => (key.name.account, key.name.key_id),
        Row::Alias(row) => (row.account, row.key_id),
        Row::PeerAlias(row) => (row.account, row.key_id),
        Row::PeerKey(row) => (row.key.account, row.key.key_id),
        _ => return None,
    };
    key_id.is_multi_region().then_some(KeyName { account, key_id })
}

impl State {
    /// Predicts an outage in which `partners` stand in. The list may include this region.
    pub fn outage_forecast(&self, partners: &[RegionName], has_guest_sessions: bool) -> OutageForecast {
        let mut forecast = OutageForecast::default();
        let has_partner = self.without_own(partners).next().is_some();
        for (gap, keys) in self.usable_keys_by_gap(partners) {
            match gap {
                _ if !has_partner => *forecast.stopping.entry(Gap::StandIn).or_default() += keys,
                None | Some(Gap::Rotation) => {}
                Some(Gap::Unconfirmed) => forecast.doubts.extend([Doubt::Gap(Gap::Unconfirmed)]),
                Some(gap) => *forecast.stopping.entry(gap).or_default() += keys,
            }
        }
        if !has_partner {
            return forecast;
        }

        forecast.stopping.extend(self.gaps_in_replicas(partners));
        let gaps = self.gaps(partners);

        // A guest session cannot use an imported key.
        let mut groups = self.derived.copies.0.keys();
        let serves_guests = has_guest_sessions && groups.all(|copies| !copies.is_imported);

        let doubts = [
            (Doubt::Gap(Gap::Grants), gaps.contains_key(&Gap::Grants)),
            (Doubt::Gap(Gap::ProxyStore), gaps.contains_key(&Gap::ProxyStore)),
            (Doubt::RegionalPolicies, self.has_regional_policies()),
            (Doubt::Blocks, self.lacks_blocks_of(partners)),
            (Doubt::GuestSessions, !serves_guests && self.has_guest_roles()),
        ];
        for (doubt, applies) in doubts {
            forecast.doubts.extend(applies.then_some(doubt));
        }
        forecast
    }

    /// The checksum of the usable multi-Region keys with a copy in `partner`. The partner's checksum for this
    /// region is the same if the same copies are usable there, with the same policies and tags.
    pub fn copies_checksum(&self, partner: &RegionName) -> u64 {
        let groups = self.derived.copies.0.iter();
        groups
            .filter(|(copies, _)| copies.has_aliases.contains_key(partner))
            .fold(0, |checksum, (_, tally)| checksum ^ tally.checksum)
    }

    pub(super) fn gap_in_replicas(&self, key: &Key, partners: &[RegionName]) -> Option<Gap> {
        Copies::of(self, key)?.gap(self, partners)
    }

    /// Counts the keys with each [`State::gap_in_replicas`].
    pub(super) fn gaps_in_replicas(&self, partners: &[RegionName]) -> BTreeMap<Gap, u64> {
        let mut counts = BTreeMap::new();
        for (copies, tally) in &self.derived.copies.0 {
            if let Some(gap) = copies.gap(self, partners) {
                *counts.entry(gap).or_default() += tally.keys;
            }
        }
        counts
    }

    pub(super) fn without_own<'a>(
        &'a self,
        regions: &'a [RegionName],
    ) -> impl Iterator<Item = &'a RegionName> {
        let own = self.region().map(|region| &region.name);
        regions.iter().filter(move |region| Some(*region) != own)
    }

    /// Protected keys do not count, because policies see their owner's region everywhere.
    fn has_regional_policies(&self) -> bool {
        let mut groups = self.derived.copies.0.keys();
        groups.any(|copies| copies.has_regional_policy || !self.derived.regional_iam.is_empty())
    }

    fn lacks_blocks_of(&self, partners: &[RegionName]) -> bool {
        let mut blocks = self.derived.peer_blocks.keys();
        blocks.any(|(id, region)| partners.contains(region) && self.block(id).is_none())
    }

    fn has_guest_roles(&self) -> bool {
        let own = self.region().map(|region| &region.name);
        self.accounts()
            .filter(|account| Some(&account.home) != own)
            .any(|account| self.iam_of(account.id, IamKind::Role).next().is_some())
    }

    /// Adds a key to the [`CopiesIndex`] if `change` is 1, and removes it if `change` is -1.
    pub(super) fn count_copies(&mut self, name: &KeyName, change: i64) {
        let Some(key) = self.key(name) else {
            return;
        };
        let Some(copies) = Copies::of(self, key) else {
            return;
        };

        let mut settings = format!("{name}\0{}", &*key.policy);
        for (tag, value) in &key.tags {
            settings.extend(["\0", tag.as_str(), "\0", value.as_str()]);
        }

        let mut tally = self.derived.copies.0.remove(&copies).unwrap_or_default();
        tally.keys = tally.keys.saturating_add_signed(change);
        tally.checksum ^= checksum_of(&settings);
        if tally.keys > 0 {
            self.derived.copies.0.insert(copies, tally);
        }
    }

    /// Fills the empty [`CopiesIndex`] of a state that has just been loaded.
    pub(super) fn count_all_copies(&mut self) {
        // The clone shares the map's nodes.
        let keys = self.keys.clone();
        for name in keys.keys().filter(|name| name.key_id.is_multi_region()) {
            self.count_copies(name, 1);
        }
    }
}
