//! The backups of one region in the configured folder or bucket.
//!
//! A backup is named `CLUSTER-REGION-TIME.backup`, so regions can share a location, and the time of each
//! backup is known from a listing.

mod segments;

pub(super) use segments::{SEGMENTS_PER_PAGE_MAX, Segment};

use super::Until;
use super::create::Pieces;
use jiff::{SignedDuration, Timestamp};
use kms_backup::{Damage, Head, Reader};
use kms_object_store::{Location, Store};
use kms_platform::config::Config;
use kms_platform::errors::OperationError;
use kms_storage::StorageError;
use std::time::Duration;

const EXTENSION: &str = ".backup";

/// The format of the UTC time in a name.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// The most objects that are listed, which is more than a century of hourly backups.
const LISTED_MAX: usize = 1_000_000;

/// The size limit of a backup's header, most of which is its seals.
const HEAD_BYTES_MAX: u64 = kms_seal::ENCODED_BYTES_MAX as u64 + 4_096;

/// How far a backup's name may be ahead of its header, or of the clock of the machine that restores it.
const TIME_TOLERANCE: SignedDuration = SignedDuration::from_mins(10);

/// The reason why a backup cannot be stored or found.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The folder or the bucket cannot be used.
    #[error(transparent)]
    Store(#[from] kms_object_store::Error),
    /// A file's header is damaged.
    #[error("{0}: {1}")]
    Damaged(Location, Damage),
    /// The store has changes that this region's log lacks, so writing to it could hide them from a restore.
    #[error("{0}. Nothing is written to the store until that is resolved: see docs/operations/backups.md")]
    Conflict(String),
    /// The node cannot read or encrypt its state.
    #[error(transparent)]
    Node(#[from] OperationError),
    /// The node cannot read its log.
    #[error(transparent)]
    Log(#[from] StorageError),
    /// Any other failure, described by the message.
    #[error("{0}")]
    Other(String),
}

/// A backup in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBackup {
    /// The time in the backup's name.
    pub time: Timestamp,
    /// The backup's path or URL.
    pub location: Location,
    /// The backup's size.
    pub bytes: u64,
}

/// The location of a region's scheduled backups.
pub struct BackupStore {
    store: Store,
    prefix: String,
    creates_folder: bool,
}

impl BackupStore {
    /// Prepares access to the location in `[backup]`. It performs no IO.
    ///
    /// # Errors
    /// Fails if the configuration has no such section.
    pub fn open(config: &Config) -> Result<Self, StoreError> {
        let backup = config.backup.as_ref();
        let missing = || StoreError::Other("the configuration has no [backup] section".to_owned());
        let backup = backup.ok_or_else(missing)?;
        Ok(Self {
            store: config.open_store(&backup.location())?,
            prefix: format!("{}-{}-", config.cluster, config.region),
            creates_folder: backup.creates_folder(),
        })
    }

    /// Returns the folder, or the prefix in a bucket.
    pub const fn location(&self) -> &Location {
        self.store.location()
    }

    /// Checks that the store is suitable for required backups.
    ///
    /// # Errors
    /// Fails for a folder that may be on the node's own disk.
    pub fn check_outlives_node(&self) -> Result<(), StoreError> {
        if self.location().is_bucket() || !self.creates_folder {
            return Ok(());
        }
        let reason = "the node may have created its backup folder on its own disk: mount a shared folder and set \
                      backup.create_folder = false, or use a bucket";
        Err(StoreError::Other(reason.to_owned()))
    }

    /// Lists this region's backups, oldest first.
    ///
    /// # Errors
    /// Fails if the folder or the bucket cannot be read.
    pub async fn list(&self) -> Result<Vec<StoredBackup>, StoreError> {
        let entries = self.store.list("", Some(&self.prefix), LISTED_MAX).await?;
        let backups = entries.into_iter().filter_map(|entry| {
            let time = entry.name.strip_prefix(&self.prefix)?.strip_suffix(EXTENSION)?;
            let time = Timestamp::strptime(format!("{TIME}%z"), format!("{time}+0000")).ok()?;
            (self.name(time) == entry.name).then(|| StoredBackup {
                time,
                location: self.location().join(&entry.name),
                bytes: entry.bytes,
            })
        });
        Ok(backups.collect())
    }

    /// Finds the newest backup for a restore that stops at `until`. It never falls back to an older one,
    /// because that could lose changes without the operator's consent.
    ///
    /// # Errors
    /// Fails if there is no backup, or if the last one by name may not be the newest.
    pub async fn newest_to_restore(
        &self,
        now: Timestamp,
        until: Option<Until>,
    ) -> Result<Location, StoreError> {
        let refused = |text: String| Err(StoreError::Other(text));
        let mut backups = self.list().await?;
        if let Some(until) = until {
            self.drop_later(&mut backups, until).await?;
        }
        let Some(StoredBackup { time, location, .. }) = backups.pop() else {
            let pattern = format!("{}*{EXTENSION}", self.prefix);
            return refused(format!("{} has no backup named {pattern}", self.location()));
        };
        if time.duration_since(now) > TIME_TOLERANCE {
            return refused(format!(
                "{location} is dated in the future, so this machine's clock or its writer's is wrong"
            ));
        }
        let made_at = timestamp(self.head(time).await?.made_at_ms);
        if time.duration_since(made_at) > TIME_TOLERANCE {
            return refused(format!(
                "{location} was created at {made_at:.0}, earlier than its name says, so it was renamed or replaced"
            ));
        }
        Ok(location)
    }

    /// Removes the backups that were taken after `until` from a listing.
    async fn drop_later(&self, backups: &mut Vec<StoredBackup>, until: Until) -> Result<(), StoreError> {
        let mut newest_incarnation = None;
        while let Some(backup) = backups.last() {
            let head = self.head(backup.time).await?;
            let incarnation = newest_incarnation.get_or_insert_with(|| head.incarnation.clone());
            if matches!(until, Until::Index(_)) && *incarnation != head.incarnation {
                return Err(StoreError::Other(format!(
                    "{until} is ambiguous, because the region was restored after {}: name a backup",
                    backup.location
                )));
            }
            if !until.is_before_backup(&head) {
                return Ok(());
            }
            backups.pop();
        }
        Err(StoreError::Other(format!(
            "{} has no backup from before {until}",
            self.location()
        )))
    }

    /// Returns the time of the newest backup until `now`.
    ///
    /// # Errors
    /// Fails if the folder or the bucket cannot be read.
    pub async fn newest_time(&self, now: Timestamp) -> Result<Option<Timestamp>, StoreError> {
        // A missing folder has no backups. The next one creates it, or reports why it cannot.
        if self.store.is_missing_folder().await? {
            return Ok(None);
        }
        Ok(self.times_until(now).await?.pop())
    }

    /// Returns the times of the backups, oldest first. It omits those after `now`, which a wrong clock
    /// produced.
    async fn times_until(&self, now: Timestamp) -> Result<Vec<Timestamp>, StoreError> {
        let times = self.list().await?.into_iter().map(|backup| backup.time);
        Ok(times.filter(|time| *time <= now).collect())
    }

    /// Reads the header of the backup of `time`, without verifying its signature.
    pub(super) async fn head(&self, time: Timestamp) -> Result<Head, StoreError> {
        let name = self.name(time);
        let start = self.store.get_range(&name, 0..HEAD_BYTES_MAX).await?;
        match Reader::open(&start[..]) {
            Ok(reader) => Ok(reader.head().clone()),
            Err(damage) => Err(StoreError::Damaged(self.location().join(&name), damage)),
        }
    }

    /// Writes the backup of `time`. It gets its name only when it is complete and durable.
    pub(super) async fn write(
        &self,
        mut pieces: Pieces,
        time: Timestamp,
    ) -> Result<StoredBackup, StoreError> {
        self.ensure_folder().await?;
        let name = self.name(time);
        let (mut upload, mut bytes) = (self.store.upload(&name), 0);
        while let Some(piece) = pieces.recv().await {
            let piece = piece.map_err(StoreError::Other)?;
            upload.write(&piece).await?;
            bytes += piece.len() as u64;
        }
        upload.finish().await?;
        Ok(StoredBackup {
            time,
            location: self.location().join(&name),
            bytes,
        })
    }

    /// Deletes the backups that are neither among the newest `keep` nor younger than `retention`, oldest first.
    /// Without the second condition, a series of unscheduled backups would erase the history.
    pub(super) async fn prune(
        &self,
        now: Timestamp,
        keep: usize,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let times = self.times_until(now).await?;
        let displaced = times[..times.len().saturating_sub(keep)].iter();
        for time in displaced.filter(|time| now.duration_since(**time).unsigned_abs() >= retention) {
            self.store.delete(&self.name(*time)).await?;
        }
        Ok(())
    }

    fn name(&self, time: Timestamp) -> String {
        format!("{}{}{EXTENSION}", self.prefix, time.strftime(TIME))
    }

    /// Creates the folder if it is missing and that is allowed. A missing folder often means a missing mount.
    async fn ensure_folder(&self) -> Result<(), StoreError> {
        if !self.store.is_missing_folder().await? {
            return Ok(());
        }
        if !self.creates_folder {
            let reason = "the folder does not exist, and backup.create_folder is false: mount or create it";
            return Err(StoreError::Other(reason.to_owned()));
        }
        tracing::warn!(
            folder = %self.location(),
            "creating the missing backup folder; if a mount is absent, backups now go to the local disk. \
             Set backup.create_folder = false to prevent that"
        );
        Ok(self.store.create_folder().await?)
    }
}

/// Converts milliseconds since the Unix epoch.
pub(super) fn timestamp(milliseconds: u64) -> Timestamp {
    let milliseconds = i64::try_from(milliseconds).unwrap_or(i64::MAX);
    Timestamp::from_millisecond(milliseconds).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests;
