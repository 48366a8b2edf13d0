//! Deletes old backups and segments, but only those of a region and its ancestors.

use super::{Backup, BackupStore, Catalog, Relation, StoreError};
use jiff::Timestamp;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::Incarnation;
use std::time::{Duration, SystemTime};

/// The files that a region may delete.
pub(crate) struct Deletable<'a> {
    store: &'a BackupStore,
    catalog: Catalog,
    incarnations: Vec<Incarnation>,
    /// Whether the store has no other history, so that a backup without a readable header must be ours.
    is_whole_store: bool,
}

impl BackupStore {
    pub(crate) async fn deletable_by(&self, region: &Region) -> Result<Deletable<'_>, StoreError> {
        let catalog = self.catalog().await?;
        for (_, error) in &catalog.unreadable {
            if let StoreError::Store(error) = error {
                return Err(error.clone().into());
            }
        }
        let histories = self.other_histories(&catalog, region).await?;
        let (ancestors, foreign): (Vec<_>, Vec<_>) = histories
            .iter()
            .partition(|history| history.relation == Relation::Ancestor);
        Ok(Deletable {
            store: self,
            catalog,
            incarnations: ancestors
                .iter()
                .map(|history| history.incarnation)
                .chain([region.incarnation])
                .collect(),
            is_whole_store: foreign.is_empty(),
        })
    }
}

impl Deletable<'_> {
    /// Deletes the backups before `proved` that are neither among the newest `keep` nor younger than `retention`.
    /// Without the last condition, a series of unscheduled backups would erase the history.
    pub(crate) async fn prune(
        &self,
        proved: &Backup,
        now: Timestamp,
        keep: usize,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let own = || {
            self.incarnations
                .iter()
                .flat_map(|incarnation| self.catalog.of(*incarnation))
        };
        // The clock must not make the proved backup a reason to delete one with more changes.
        let is_ahead = |backup: &Backup| {
            backup.incarnation() == proved.incarnation() && backup.head.log_index > proved.head.log_index
        };
        let mut times: Vec<_> = own().map(|backup| (backup.file.time, is_ahead(backup))).collect();
        if self.is_whole_store {
            times.extend(self.catalog.unreadable.iter().map(|(file, _)| (file.time, false)));
        }
        times.retain(|(time, _)| *time <= now);
        times.sort_unstable();
        times.truncate(times.len().saturating_sub(keep));

        for (time, is_ahead) in times {
            if time < proved.file.time && !is_ahead && now.duration_since(time).unsigned_abs() >= retention {
                self.store.store.delete(&self.store.name(time)).await?;
            }
        }
        Ok(())
    }

    /// Deletes the segments that were stored before `cutoff` and follow no stored backup.
    pub(crate) async fn prune_segments(&self, proved: &Backup, cutoff: SystemTime) -> Result<(), StoreError> {
        for &incarnation in &self.incarnations {
            let backups = self.catalog.readable.iter().chain([proved]);
            let oldest = backups
                .filter(|backup| backup.incarnation() == incarnation)
                .map(|backup| backup.head.log_index)
                .min();
            self.store
                .delete_segments(incarnation, oldest.unwrap_or(u64::MAX), cutoff)
                .await?;
        }
        Ok(())
    }
}
