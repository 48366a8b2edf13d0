//! Queries about the aliases that stand-in partners copy from each other.

use crate::model::key::{Alias, Key, KeyName};
use crate::model::peer_aliases::PeerAlias;
use crate::vocabulary::{AccountId, AliasName, KeyId, RegionName};
use crate::{Row, State};
use imbl::OrdMap;
use std::ops::Bound;

/// The checksums from which [`State::aliases_checksum`] is derived.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AliasChecksums(OrdMap<AliasSet, u64>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum AliasSet {
    /// All of this region's alias rows.
    Own,
    /// The aliases that travel in the records of this owner's protected keys.
    InRecords(RegionName),
    /// The copies of this partner's aliases.
    Copied(RegionName),
}

impl AliasChecksums {
    /// Adds a row, or removes it again.
    pub(super) fn toggle(&mut self, row: &Row) {
        match row {
            Row::Alias(row) => self.toggle_alias(AliasSet::Own, row.account, &row.alias, row.key_id),
            Row::PeerAlias(row) => {
                let set = AliasSet::Copied(row.region.clone());
                self.toggle_alias(set, row.account, &row.alias, row.key_id);
            }
            Row::Key(key) if has_aliases_in_record(key) => {
                let Some((owner, link)) = key.owner().zip(key.link()) else {
                    return;
                };
                for alias in &link.aliases {
                    let set = AliasSet::InRecords(owner.clone());
                    self.toggle_alias(set, key.name.account, alias, key.name.key_id);
                }
            }
            _ => {}
        }
    }

    fn toggle_alias(&mut self, set: AliasSet, account: AccountId, alias: &AliasName, key_id: KeyId) {
        let checksum = self.0.remove(&set).unwrap_or(0) ^ checksum_of(&format!("{account}{alias}{key_id}"));
        if checksum != 0 {
            self.0.insert(set, checksum);
        }
    }

    fn of(&self, set: &AliasSet) -> u64 {
        self.0.get(set).copied().unwrap_or(0)
    }
}

/// Whether the key is protected and has another copy, which receives its aliases anyway.
fn has_aliases_in_record(key: &Key) -> bool {
    key.owner().is_some() && key.multi_region.iter().any(|copy| !copy.replicas.is_empty())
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
        let checksums = &self.derived.alias_checksums;
        if let Some(partner) = partner {
            return checksums.of(&AliasSet::Copied(partner.clone()));
        }

        let in_records = self
            .region()
            .map_or(0, |own| checksums.of(&AliasSet::InRecords(own.name.clone())));
        checksums.of(&AliasSet::Own) ^ in_records
    }

    /// The aliases that this region reports to its partners, in order: all except those of copied protected keys.
    pub fn shared_aliases(&self, after: Option<(AccountId, AliasName)>) -> impl Iterator<Item = &Alias> {
        let rows = self
            .aliases
            .range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        rows.map(|(_, row)| &**row).filter(|row| {
            let name = KeyName {
                account: row.account,
                key_id: row.key_id,
            };
            !self.key(&name).is_some_and(|key| has_aliases_in_record(key))
        })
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
