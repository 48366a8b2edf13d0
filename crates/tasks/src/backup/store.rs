//! The backups of one region in the configured folder or bucket.
//!
//! A backup is named `CLUSTER-REGION-TIME.backup`, so regions can share a location, and the time of each
//! backup is known from a listing.

mod catalog;
mod histories;
mod marker;
mod origin;
mod retention;
mod segments;

pub use catalog::{Backup, Catalog};
pub(super) use histories::settle;
pub use histories::{History, Relation};
pub(super) use marker::Marker;
pub(super) use segments::{SEGMENTS_PER_PAGE_MAX, Segment};

use super::create::Pieces;
use super::findings::Cause;
use super::progress::Step;
use bytes::Bytes;
use jiff::Timestamp;
use kms_backup::{Damage, Head};
use kms_object_store::{ErrorKind, ListingWait, Location, Patience, Store};
use kms_platform::config::Config;
use kms_platform::errors::OperationError;
use kms_storage::StorageError;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const EXTENSION: &str = ".backup";

/// The format of the UTC time in a name.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// The most objects that are listed, which is more than a century of hourly backups.
const LISTED_MAX: usize = 1_000_000;

/// The size limit of a header without seals. Most headers with seals fit too.
const SHORT_HEAD_BYTES: u64 = 4_096;

/// The reason why a backup cannot be stored or found.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The folder or the bucket cannot be used.
    #[error(transparent)]
    Store(#[from] kms_object_store::Error),
    /// A file is missing, unreadable or altered, although the store responds.
    #[error("{0}")]
    Damaged(String),
    /// Writing to the store would protect nothing, or could hide its contents from a restore.
    #[error("{1}. Nothing is written to the store until that is resolved: see docs/operations/backups.md")]
    Refused(Cause, String),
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

impl StoreError {
    /// Classifies the failure to read a file that must exist.
    pub(super) fn unreadable(error: kms_object_store::Error) -> Self {
        match error.kind() {
            ErrorKind::Unreachable => Self::Store(error),
            _ => Self::Damaged(error.to_string()),
        }
    }

    pub(super) fn damaged(location: &Location, damage: &Damage) -> Self {
        match damage {
            // An interrupted download says nothing about the file.
            Damage::Io(_) => Self::Other(format!("{location}: {damage}")),
            _ => Self::Damaged(format!("{location}: {damage}")),
        }
    }
}

/// A backup or a segment.
#[derive(Debug, Clone)]
pub(super) struct StoredFile {
    /// The name within the store.
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) last_index: u64,
    pub(super) segment: Option<Segment>,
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
    pub(super) store: Store,
    prefix: String,
    creates_folder: bool,
    /// The headers in the last catalog, by the time and the size of their backups.
    heads: Mutex<BTreeMap<(Timestamp, u64), Arc<Head>>>,
    /// The errors of the backups that were found in cold storage, by their time.
    cold: Mutex<BTreeMap<Timestamp, String>>,
    /// The number of the newest marker, as last read.
    marker_number: Mutex<Option<u64>>,
    /// Receives lines about the progress of a replay.
    pub(super) report: fn(&str),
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
            heads: Mutex::default(),
            cold: Mutex::default(),
            marker_number: Mutex::default(),
            report: |_| {},
        })
    }

    /// Makes reads wait for a bucket that is temporarily unable to serve, and reports the progress of a replay.
    #[must_use]
    pub fn with_patience(self, patience: Patience) -> Self {
        Self {
            store: self.store.with_patience(Some(patience)),
            report: patience.report,
            ..self
        }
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
        let entries = self
            .store
            .list_starting_with("", &self.prefix, LISTED_MAX)
            .await?;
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

    /// Reads up to `length` bytes of a file that must exist.
    pub(super) async fn read_start(&self, name: &str, length: u64) -> Result<Bytes, StoreError> {
        let read = self.try_read_start(name, length).await?;
        read.map_err(|error| StoreError::Damaged(error.to_string()))
    }

    /// Like [`Self::read_start`]. The outer error concerns the store, and the inner one only this file.
    async fn try_read_start(
        &self,
        name: &str,
        length: u64,
    ) -> Result<kms_object_store::Result<Bytes>, StoreError> {
        match self.store.get_range(name, 0..length).await {
            Err(error) if error.kind() != ErrorKind::Cold => {}
            read => return Ok(read),
        }

        // A server that has lost one object may respond as if it were unavailable, so another object decides.
        self.marker().await?;
        Ok(self.store.get_range(name, 0..length).await)
    }

    /// Writes the backup of `time`. It gets its name only when it is complete and durable.
    pub(super) async fn write(
        &self,
        mut pieces: Pieces,
        time: Timestamp,
        mut step: Option<Step>,
    ) -> Result<StoredBackup, StoreError> {
        self.ensure_folder().await?;
        let name = self.name(time);
        let mut upload = self.store.upload(&name);
        while let Some(piece) = pieces.recv().await {
            let piece = piece.map_err(StoreError::Other)?;
            upload.write(&piece).await?;
            if let Some(step) = &mut step {
                step.advance(piece.len());
            }
        }
        let bytes = upload.finish().await?;

        self.await_backup(time).await?;
        Ok(StoredBackup {
            time,
            location: self.location().join(&name),
            bytes,
        })
    }

    /// Waits until a bucket lists the backup of `time`. Until then, the schedule would write further ones.
    async fn await_backup(&self, time: Timestamp) -> Result<(), StoreError> {
        if !self.location().is_bucket() {
            return Ok(());
        }

        let wait = ListingWait::start();
        while !wait.is_over() {
            let listed = self.list().await?;
            if listed.iter().any(|backup| backup.time == time) {
                return Ok(());
            }
            wait.pause().await;
        }

        Err(StoreError::Other(format!(
            "{} was written, but the bucket does not list it yet, so a restore would not find it",
            self.location().join(&self.name(time))
        )))
    }

    pub(super) fn name(&self, time: Timestamp) -> String {
        format!("{}{}{EXTENSION}", self.prefix, time.strftime(TIME))
    }

    /// Returns the subfolder with the records of added and removed seals.
    pub(super) fn seals_folder(&self) -> String {
        format!("{}seals", self.prefix)
    }

    /// Returns the name of the object that shows a multipart upload to have worked.
    pub(super) fn upload_check_name(&self) -> String {
        format!("{}checks/multipart-upload", self.prefix)
    }

    /// Creates the folder if it is missing and that is allowed. A missing folder often means a missing mount.
    pub(super) async fn ensure_folder(&self) -> Result<(), StoreError> {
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
