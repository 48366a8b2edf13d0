//! The headers of the stored backups, and the choice of the one from which a restore starts.

use super::{BackupStore, SHORT_HEAD_BYTES, StoreError, StoredBackup, StoredFile, timestamp};
use crate::backup::Until;
use crate::backup::findings::lock;
use futures_util::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use kms_backup::{Damage, Head, Reader};
use kms_domain::vocabulary::Incarnation;
use kms_object_store::{ErrorKind, Location};
use std::sync::Arc;

/// The size limit of a backup's header, most of which is its seals.
const HEAD_BYTES_MAX: u64 = kms_seal::ENCODED_BYTES_MAX as u64 + SHORT_HEAD_BYTES;

/// The limit on concurrent header reads.
const READS_MAX: usize = 4;

/// How far a backup's name may be ahead of its header.
const TIME_TOLERANCE: SignedDuration = SignedDuration::from_mins(10);

/// A stored backup whose header can be read.
#[derive(Debug, Clone)]
pub struct Backup {
    /// Its entry in the listing.
    pub file: StoredBackup,
    /// Its header. The signature has not been verified.
    pub head: Arc<Head>,
}

impl Backup {
    pub(crate) fn incarnation(&self) -> Incarnation {
        self.head.incarnation[..]
            .try_into()
            .map_or(Incarnation::UNKNOWN, Incarnation)
    }
}

/// All backups under a region's name, in the order of their names.
#[derive(Default)]
pub struct Catalog {
    pub(crate) readable: Vec<Backup>,
    /// The backups whose header cannot be read, with the reason.
    pub unreadable: Vec<(StoredBackup, StoreError)>,
}

/// Orders backups by their names, except that a wrong clock cannot make one the newest for years.
fn rank(file: &StoredBackup, now: Timestamp) -> (bool, Timestamp) {
    (file.time <= now, file.time)
}

impl Catalog {
    pub(crate) fn of(&self, incarnation: Incarnation) -> impl Iterator<Item = &Backup> {
        self.readable
            .iter()
            .filter(move |backup| backup.incarnation() == incarnation)
    }

    /// Returns the backup that has the most of an incarnation's log, whatever its date.
    pub(crate) fn newest_of(&self, incarnation: Incarnation, now: Timestamp) -> Option<&Backup> {
        self.of(incarnation)
            .max_by_key(|backup| (backup.head.log_index, rank(&backup.file, now)))
    }

    /// Returns the backup that was written last, by any incarnation.
    pub(crate) fn last_written(&self, now: Timestamp) -> Option<&Backup> {
        self.readable.iter().max_by_key(|backup| rank(&backup.file, now))
    }

    /// Returns the backup from which a restore starts: the newest of the incarnation that wrote last. It never
    /// falls back to an older one, because that could lose changes without the operator's consent.
    pub(crate) fn newest(&self, now: Timestamp) -> Result<Option<&Backup>, StoreError> {
        let last = self.last_written(now);
        let is_later = |file| last.is_none_or(|last| rank(file, now) > rank(&last.file, now));
        match self.unreadable.iter().rfind(|(file, _)| is_later(file)) {
            Some((_, StoreError::Store(error))) => return Err(error.clone().into()),
            Some((_, error)) => return Err(StoreError::Damaged(error.to_string())),
            None => {}
        }
        let Some(last) = last else { return Ok(None) };
        let made_at = timestamp(last.head.made_at_ms);
        if last.file.time.duration_since(made_at) > TIME_TOLERANCE {
            return Err(StoreError::Damaged(format!(
                "{} was created at {made_at:.0}, earlier than its name says, so it was renamed or replaced",
                last.file.location
            )));
        }
        Ok(self.newest_of(last.incarnation(), now))
    }
}

impl BackupStore {
    /// Lists the backups with their headers. Each header is read only once.
    ///
    /// # Errors
    /// Fails if the folder or the bucket cannot be listed.
    pub async fn catalog(&self) -> Result<Catalog, StoreError> {
        lock(&self.cold).clear();
        self.routine_catalog().await
    }

    /// Like [`Self::catalog`], but does not try again to read the backups that were in cold storage.
    pub(crate) async fn routine_catalog(&self) -> Result<Catalog, StoreError> {
        let reads = stream::iter(self.list().await?).map(|file| async move {
            let known = lock(&self.heads).get(&(file.time, file.bytes)).cloned();
            match known {
                Some(head) => (Ok(head), file),
                None => (self.head(file.time).await.map(Arc::new), file),
            }
        });
        let mut reads = reads.buffered(READS_MAX);
        let mut catalog = Catalog::default();
        while let Some((head, file)) = reads.next().await {
            match head {
                Ok(head) => catalog.readable.push(Backup { file, head }),
                Err(error) => catalog.unreadable.push((file, error)),
            }
        }
        *lock(&self.heads) = catalog
            .readable
            .iter()
            .map(|Backup { file, head }| ((file.time, file.bytes), Arc::clone(head)))
            .collect();
        Ok(catalog)
    }

    async fn head(&self, time: Timestamp) -> Result<Head, StoreError> {
        if let Some(reason) = lock(&self.cold).get(&time) {
            return Err(StoreError::Damaged(reason.clone()));
        }

        let name = self.name(time);
        let mut length = SHORT_HEAD_BYTES;
        loop {
            let start = match self.try_read_start(&name, length).await? {
                Ok(start) => start,
                Err(error) => {
                    if error.kind() == ErrorKind::Cold {
                        lock(&self.cold).insert(time, error.to_string());
                    }
                    return Err(StoreError::Damaged(error.to_string()));
                }
            };

            match Reader::open(&start[..]) {
                Ok(reader) => return Ok(reader.head().clone()),
                Err(Damage::Cut { .. }) if length < HEAD_BYTES_MAX => length = HEAD_BYTES_MAX,
                Err(damage) => return Err(StoreError::damaged(&self.location().join(&name), &damage)),
            }
        }
    }

    pub(in crate::backup) fn file_of(&self, backup: &Backup) -> StoredFile {
        StoredFile {
            name: self.name(backup.file.time),
            bytes: backup.file.bytes,
            last_index: backup.head.log_index,
            segment: None,
        }
    }

    /// Finds the newest backup for a restore that stops at `until`.
    ///
    /// # Errors
    /// Fails if there is no backup, or if one that may be the newest is damaged.
    pub async fn newest_to_restore(
        &self,
        now: Timestamp,
        until: Option<Until>,
    ) -> Result<Location, StoreError> {
        let mut catalog = self.catalog().await?;
        let last_writer = catalog.last_written(now).map(Backup::incarnation);
        if let Some(until) = until {
            catalog
                .readable
                .retain(|backup| !until.is_before_backup(&backup.head));
        }
        if let Some(Until::Time(time)) = until {
            catalog.unreadable.retain(|(file, _)| file.time <= time);
        }
        Err(StoreError::Other(match (catalog.newest(now)?, until) {
            (Some(backup), Some(until @ Until::Index(_))) if Some(backup.incarnation()) != last_writer => {
                format!(
                    "{until} is ambiguous, because the region was restored after {}: name a backup",
                    backup.file.location
                )
            }
            (Some(backup), _) => return Ok(backup.file.location.clone()),
            (None, Some(until)) => format!("{} has no backup from before {until}", self.location()),
            (None, None) => format!("{} has no backup named {}*.backup", self.location(), self.prefix),
        }))
    }
}
