//! The state of one region, its indexes, and read-only queries.
//!
//! The rows are held in ordered persistent maps. Copying the state is O(1), and applying a command never
//! disturbs a reader's copy.

mod adoption;
mod backlog;
mod backup;
pub(crate) mod copies;
mod council;
mod disputes;
mod failbacks;
mod grant_index;
mod homes;
mod iam;
mod indexes;
mod key_hierarchy;
mod key_lists;
mod key_stores;
mod kmip;
mod kmip_attributes;
mod lookup;
mod losses;
mod management;
mod outage;
mod parcels;
mod peer_aliases;
mod peer_keys;
mod protection;
mod proxy_stores;
mod resolve;
mod retirement;
mod revoked_replicas;
mod shared_grants;
mod status;
mod tenures;
mod witnesses;

pub use backlog::Backlog;
pub use grant_index::GrantQuery;
pub use indexes::Deadline;
pub use key_hierarchy::hierarchy_events;
pub use key_lists::Direction;
pub use outage::{Doubt, OutageForecast};
pub use protection::Gap;
pub use resolve::Resolved;
pub use retirement::Stranded;
pub use status::{ClaimStatus, CopyStatus, LossStatus, RegionStatus};

use crate::model::identity::{AccessKey, Account, IdentityId};
use crate::model::key::{Alias, Key, KeyName, Material};
use crate::model::multi_region::{RecordId, Tombstone};
use crate::model::peer_blocks::BlockTag;
use crate::model::rows::{
    Answer, HpkeKeyRow, ImportParameters, KeyUsageRow, OutboxRow, PeerRegion, Region, Row, RowChange, RowKey,
    WrappingKeyRow,
};
use crate::vocabulary::KeyStoreId;
use crate::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, HpkeKeyId, IamId, ImportTokenId, MaterialId, Principal,
    RegionName, WrappingKeyId,
};
use imbl::OrdMap;
use indexes::Indexes;
use std::ops::Bound;
use std::sync::Arc;

/// The key type of a row map: the single key field's type, or a tuple if there are several.
macro_rules! parts {
    ($part:ty) => { $part };
    ($($part:ty),+) => { ($($part),+) };
}

macro_rules! state {
    ($($(#[$doc:meta])* $number:literal $kind:ident($($part:ident: $type:ty),+) $($value:ident)::+ in $rows:ident wraps [$($wrapped:ident)?];)+) => {
        /// The complete replicated state of a region. Applying the same log always produces the same state.
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct State {
            pub(crate) region: Option<Arc<Region>>,
            $(pub(crate) $rows: OrdMap<parts!($($type),+), Arc<$($value)::+>>,)+
            pub(crate) derived: Indexes,
        }

        impl State {
            /// Every row, in row key order.
            pub fn rows(&self) -> impl Iterator<Item = Row> + '_ {
                let rows = self.region.iter().cloned().map(Row::Region);
                $(let rows = rows.chain(self.$rows.values().cloned().map(Row::$kind));)+
                rows
            }

            /// Returns the row stored under `key`.
            pub fn row(&self, key: &RowKey) -> Option<Row> {
                match key {
                    RowKey::Region => self.region.clone().map(Row::Region),
                    $(RowKey::$kind($($part),+) => {
                        self.$rows.get(&($(Clone::clone($part)),+)).cloned().map(Row::$kind)
                    })+
                }
            }

            pub(crate) fn insert(&mut self, row: Row) {
                match row {
                    Row::Region(row) => self.region = Some(row),
                    $(Row::$kind(row) => drop(self.$rows.insert(($(Clone::clone(&row.$part)),+), row)),)+
                }
            }

            pub(crate) fn delete(&mut self, key: &RowKey) {
                match key {
                    RowKey::Region => self.region = None,
                    $(RowKey::$kind($($part),+) => drop(self.$rows.remove(&($(Clone::clone($part)),+))),)+
                }
            }
        }

        /// Builds a large state from the distinct rows of an image or a snapshot, in any order.
        ///
        /// It sorts the rows of each kind and builds their map in key order, because random insertions get
        /// slower as a map outgrows the processor's cache.
        #[derive(Default)]
        pub struct StateLoader {
            region: Option<Arc<Region>>,
            $($rows: Vec<Arc<$($value)::+>>,)+
            derived: Indexes,
        }

        impl StateLoader {
            /// Adds one stored row.
            pub fn add(&mut self, mut row: Row) {
                self.derived.share_policy(None, &mut row);
                self.derived.replace_row(None, Some(&row));
                match row {
                    Row::Region(row) => self.region = Some(row),
                    $(Row::$kind(row) => self.$rows.push(row),)+
                }
            }

            /// Returns the state, or `None` if two rows of a map have the same key.
            pub fn finish(self) -> Option<State> {
                let mut state = State {
                    region: self.region,
                    $($rows: build_map(self.$rows, |row| ($(Clone::clone(&row.$part)),+))?,)+
                    derived: self.derived,
                };
                state.count_all_copies();
                state.index_all_regional_grants();
                Some(state)
            }
        }
    };
}

crate::every_row_kind!(state);

/// The rows of a map whose keys follow `after`.
pub(crate) fn rows_after<K: Ord + Clone, V>(
    rows: &OrdMap<K, V>,
    after: Option<K>,
) -> impl Iterator<Item = &V> {
    let start = after.map_or(Bound::Unbounded, Bound::Excluded);
    rows.range((start, Bound::Unbounded)).map(|(_, row)| row)
}

/// Builds the map of `rows`. Returns `None` if two of them have the same key.
fn build_map<K: Ord + Clone, V>(rows: Vec<Arc<V>>, key_of: fn(&V) -> K) -> Option<OrdMap<K, Arc<V>>> {
    let count = rows.len();
    let mut entries: Vec<_> = rows.into_iter().map(|row| (key_of(&row), row)).collect();
    // In random order, most insertions into a large map would miss the processor's cache.
    entries.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
    // Ascending insertions leave every leaf half full, so a second pass with every other row fills them.
    let mut is_in_first_pass = false;
    let first_pass = entries.extract_if(.., |_| {
        is_in_first_pass = !is_in_first_pass;
        is_in_first_pass
    });
    let mut map: OrdMap<K, Arc<V>> = first_pass.collect();
    map.extend(entries);
    (map.len() == count).then_some(map)
}

impl State {
    /// Builds a state from rows in row key order. It shares all that it has in common with this state, so it
    /// takes memory only for the differences.
    #[must_use]
    pub fn with_only(&self, rows: impl IntoIterator<Item = Row>) -> Self {
        let mut state = self.clone();
        let mut own = self.rows().peekable();
        let mut added = Vec::new();
        for mut row in rows {
            let key = row.key();
            while let Some(other) = own.next_if(|own| own.key() <= key && *own != row) {
                state.write_row(other.key(), None);
            }
            if own.next_if(|own| own.key() == key).is_none() {
                state.derived.share_policy(None, &mut row);
                added.push(row);
            }
        }
        for other in own {
            state.write_row(other.key(), None);
        }
        // These follow all removals, because a removed row may have had the same entry in an index.
        for row in added {
            state.write_row(row.key(), Some(row));
        }
        state
    }

    /// Builds a state from rows in any order. A row replaces an earlier one with the same key. For many
    /// distinct rows, [`StateLoader`] is faster.
    pub fn from_rows(rows: impl IntoIterator<Item = Row>) -> Self {
        let mut state = Self::default();
        for mut row in rows {
            state.derived.share_policy(None, &mut row);
            state.write_row(row.key(), Some(row));
        }
        state
    }

    /// Writes rows and returns those that changed. This is the only function that writes to a loaded state.
    pub(crate) fn write(&mut self, rows: std::collections::BTreeMap<RowKey, Option<Row>>) -> Vec<RowChange> {
        let mut changes = Vec::with_capacity(rows.len());
        for (key, mut after) in rows {
            let before = self.row(&key);
            if before == after {
                continue;
            }
            if let Some(row) = &mut after {
                self.derived.share_policy(before.as_ref(), row);
            }
            self.replace(&key, before.as_ref(), after.clone());
            changes.push(RowChange { key, before, after });
        }
        changes
    }

    /// Replaces or removes one row, and updates the indexes.
    pub(crate) fn write_row(&mut self, key: RowKey, after: Option<Row>) {
        self.replace(&key, self.row(&key).as_ref(), after);
    }

    /// Like [`State::write_row`], for a caller that has already read the stored row, `before`.
    fn replace(&mut self, key: &RowKey, before: Option<&Row>, after: Option<Row>) {
        let rows = before.into_iter().chain(after.as_ref());
        let mut affected: Vec<KeyName> = rows.filter_map(outage::affected_key).collect();
        affected.dedup();
        for name in &affected {
            self.count_copies(name, -1);
        }

        self.derived.replace_row(before, after.as_ref());
        match after {
            Some(row) => self.insert(row),
            None => self.delete(key),
        }

        for name in &affected {
            self.count_copies(name, 1);
        }
        if let RowKey::Key(name) | RowKey::Grant(name, _) = key {
            self.index_regional_grants(name);
        }
    }
}
