//! The histories in a store: the files of each incarnation, and how they relate to a region.

use super::{Backup, BackupStore, Catalog, StoreError, timestamp};
use jiff::Timestamp;
use kms_domain::model::backup::SettledHistory;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::Incarnation;
use std::collections::BTreeSet;
use std::fmt;

/// The most settled histories that a region remembers. It forgets the oldest first.
const SETTLED_HISTORIES_MAX: usize = 200;

/// How a history relates to a region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// The region writes it.
    Own,
    /// The region was restored from it, and it has not continued since.
    Ancestor,
    /// The region has given it up.
    Abandoned,
    /// It may have changes that the region lacks, and no operator has agreed to discard them.
    Other,
}

/// The backups and segments of one incarnation.
#[derive(Debug, Clone)]
pub struct History {
    /// The incarnation.
    pub incarnation: Incarnation,
    /// How it relates to the region for which it was listed.
    pub relation: Relation,
    /// Its backups, in the order of their log indexes.
    pub backups: Vec<Backup>,
    /// The last log entry in its files.
    pub last_index: u64,
    /// The term of that entry, or zero if it is not known.
    pub(crate) last_term: u64,
    /// When the file with that entry was written.
    pub ends_at: Timestamp,
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "history {} (last written at {:.0})",
            self.incarnation, self.ends_at
        )
    }
}

impl History {
    /// Returns the record that settles this history up to its present end.
    pub(crate) const fn settled(&self) -> SettledHistory {
        SettledHistory {
            incarnation: self.incarnation,
            last_index: self.last_index,
            is_ancestor: matches!(self.relation, Relation::Own | Relation::Ancestor),
        }
    }

    fn relation_to(&self, region: &Region, catalog: &Catalog) -> Relation {
        if self.incarnation == region.incarnation {
            return Relation::Own;
        }
        if region.backup_store.is_none() && region.settled_histories.is_empty() {
            return self.relation_by_time(region, catalog);
        }
        let mut settled = region.settled_histories.iter();
        match settled
            .find(|settled| settled.incarnation == self.incarnation && settled.last_index >= self.last_index)
        {
            Some(settled) if settled.is_ancestor => Relation::Ancestor,
            Some(_) => Relation::Abandoned,
            None => Relation::Other,
        }
    }

    /// A region from before level 13 has no records. It has superseded whatever ended before it began.
    fn relation_by_time(&self, region: &Region, catalog: &Catalog) -> Relation {
        let first = catalog.of(region.incarnation).next();
        let began_at = region
            .restored_at
            .map(|time| time.0)
            .or(first.map(|backup| backup.head.made_at_ms));
        let root_key = |backup: &Backup| backup.head.root_key_id();
        if began_at.is_none_or(|began_at| self.ends_at > timestamp(began_at)) {
            Relation::Other
        } else if region.restored_at.is_some() && self.backups.last().map(root_key) == first.map(root_key) {
            Relation::Ancestor
        } else {
            Relation::Abandoned
        }
    }
}

/// Returns a region's settled histories together with further ones.
pub(crate) fn settle(
    region: &Region,
    further: impl IntoIterator<Item = SettledHistory>,
) -> Vec<SettledHistory> {
    let mut all = region.settled_histories.clone();
    for mut history in further {
        if let Some(earlier) = all
            .iter()
            .position(|earlier| earlier.incarnation == history.incarnation)
        {
            let earlier = all.remove(earlier);
            history.is_ancestor |= earlier.is_ancestor;
            history.last_index = history.last_index.max(earlier.last_index);
        }
        all.push(history);
    }
    all.split_off(all.len().saturating_sub(SETTLED_HISTORIES_MAX))
}

impl BackupStore {
    /// Lists the histories of all incarnations but that of `region`.
    ///
    /// # Errors
    /// Fails if the folder or the bucket cannot be read.
    pub async fn other_histories(
        &self,
        catalog: &Catalog,
        region: &Region,
    ) -> Result<Vec<History>, StoreError> {
        let mut incarnations: BTreeSet<_> = catalog.readable.iter().map(Backup::incarnation).collect();
        for folder in self.store.folders(&self.log_folder()).await? {
            incarnations.extend(folder.parse::<Incarnation>());
        }
        incarnations.remove(&region.incarnation);
        let mut histories = Vec::new();
        for incarnation in incarnations {
            histories.extend(self.history(catalog, region, incarnation).await?);
        }
        Ok(histories)
    }

    /// Returns the history of an incarnation, or `None` if the store has none of its files.
    ///
    /// # Errors
    /// Fails if the folder or the bucket cannot be read.
    pub async fn history(
        &self,
        catalog: &Catalog,
        region: &Region,
        incarnation: Incarnation,
    ) -> Result<Option<History>, StoreError> {
        let mut backups: Vec<Backup> = catalog.of(incarnation).cloned().collect();
        backups.sort_by_key(|backup| backup.head.log_index);
        let base_index = backups.last().map_or(0, |backup| backup.head.log_index);
        let (last_index, last_term, ends_at) = match (
            self.chain_after(incarnation, base_index).await?.newest,
            backups.last(),
        ) {
            (Some((segment, stored_at)), _) => match self.segment_head(segment).await? {
                Some(head) => (
                    segment.last,
                    head.segment.unwrap_or_default().last_term,
                    timestamp(head.made_at_ms),
                ),
                None => (segment.last, 0, stored_at.try_into().unwrap_or(Timestamp::MAX)),
            },
            (None, Some(backup)) => (base_index, 0, timestamp(backup.head.made_at_ms)),
            (None, None) => return Ok(None),
        };
        let mut history = History {
            incarnation,
            relation: Relation::Other,
            backups,
            last_index,
            last_term,
            ends_at,
        };
        history.relation = history.relation_to(region, catalog);
        Ok(Some(history))
    }
}
