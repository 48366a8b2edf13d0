//! Queries about the aliases that stand-in partners copy from each other.

use crate::model::key::Alias;
use crate::model::peer_aliases::PeerAlias;
use crate::vocabulary::{AccountId, AliasName, RegionName};
use crate::{Row, State};
use imbl::OrdMap;
use std::ops::Bound;

/// The checksums of this region's shared aliases, under `None`, and of its copies from each partner.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AliasChecksums(OrdMap<Option<RegionName>, u64>);

impl AliasChecksums {
    /// Adds a row, or removes it again.
    pub(super) fn toggle(&mut self, row: &Row) {
        let (region, text) = match row {
            Row::Alias(row) if row.key_id.is_multi_region() => {
                (None, format!("{}{}{}", row.account, row.alias, row.key_id))
            }
            Row::PeerAlias(row) => (
                Some(row.region.clone()),
                format!("{}{}{}", row.account, row.alias, row.key_id),
            ),
            _ => return,
        };
        let checksum = self.0.remove(&region).unwrap_or(0) ^ checksum_of(&text);
        if checksum != 0 {
            self.0.insert(region, checksum);
        }
    }
}

/// FNV-1a, which is the same in every release.
pub(super) fn checksum_of(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    })
}

impl State {
    /// The checksum of [`State::peer_aliases`], or without a partner that of [`State::shared_aliases`].
    pub fn aliases_checksum(&self, partner: Option<&RegionName>) -> u64 {
        self.derived
            .alias_checksums
            .0
            .get(&partner.cloned())
            .copied()
            .unwrap_or(0)
    }

    /// This region's aliases of multi-Region keys, in order.
    pub fn shared_aliases(&self, after: Option<(AccountId, AliasName)>) -> impl Iterator<Item = &Alias> {
        let rows = self
            .aliases
            .range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        rows.map(|(_, row)| &**row)
            .filter(|row| row.key_id.is_multi_region())
    }

    /// The copies of a partner's aliases.
    pub fn peer_aliases(&self, partner: &RegionName) -> impl Iterator<Item = &PeerAlias> {
        self.peer_aliases
            .values()
            .map(AsRef::as_ref)
            .filter(move |row| row.region == *partner)
    }

    /// Whether one of this region's aliases names the same key in `partner`.
    pub fn has_same_alias(&self, partner: &RegionName, own: &Alias) -> bool {
        self.peer_aliases
            .get(&(partner.clone(), own.account, own.alias.clone()))
            .is_some_and(|row| row.key_id == own.key_id)
    }
}
