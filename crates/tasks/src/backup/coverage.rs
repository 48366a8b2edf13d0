//! Finds out how much of the log a restore from the backup store would recover. The store decides that, not
//! the replicated covered index, because its location or its contents may have changed.

use super::findings::{Cause, lock};
use super::progress::CountingReader;
use super::sharing::Wait;
use super::store::{Segment, StoredFile, timestamp};
use super::{Backup, BackupStore, Backups, Catalog, StoreError, background};
use futures_util::future::BoxFuture;
use kms_backup::{Damage, Entry, Reader};
use kms_crypto::wrap::RootKeyId;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::Timestamp;
use kms_raft::{Node, View};
use kms_storage::{LogRecord, StorageError};
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

/// The size up to which a file is read back in one request and at full priority.
const PROMPT_READ_BYTES_MAX: u64 = 8 << 20;

/// The number of segments after which a full backup starts a new chain, which bounds the time of a restore.
const CHAIN_SEGMENTS_MAX: usize = 2_000;

/// The least time between two such backups. A burst of new keys can write that many segments in seconds.
const CHAIN_AGE_MIN: Duration = Duration::from_secs(300);

/// Bytes counted for each segment in addition to its size, because a restore needs a request for each.
const SEGMENT_OVERHEAD_BYTES: u64 = 32 << 10;

/// The result of examining the store.
pub(super) enum Examined {
    /// A restore would not start from a backup of this incarnation.
    NoBackup,
    /// A restore would fail, or would lack covered entries.
    Damaged,
    Intact(Box<Coverage>),
}

/// Whether an examination asks the other members for the newest file, which costs each of them some reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sharing {
    Checked,
    LeftToCaller,
}

/// The files that a restore would read.
pub(super) struct Coverage {
    pub(super) base: Backup,
    /// That backup, and the unbroken run of segments after it.
    pub(super) files: Vec<StoredFile>,
    pub(super) last_index: u64,
    /// When the last file was written.
    pub(super) made_at: Timestamp,
    /// Whether the store is the region's own and is shared, so that its files may raise the covered index.
    pub(super) counts: bool,
    /// The region at the time of the examination.
    pub(super) region: Arc<Region>,
}

impl Coverage {
    /// Whether a segment can extend the coverage to `view`. Otherwise only a full backup can: the entries have
    /// been purged, or a restore needs the seals of a new root key.
    pub(super) fn can_extend(&self, raft: &Node, view: &View) -> bool {
        let purged = raft.disk().log().purged();
        purged.is_none_or(|purged| purged.index <= self.last_index)
            && view.state.root_key_id().map(RootKeyId) == self.base.head.root_key_id()
    }

    /// Whether a full backup should start a new chain. A large backup also waits for segments of half its size, so
    /// that the cost of backups for each change does not grow with the state.
    pub(super) fn is_too_long(&self, now: jiff::Timestamp) -> bool {
        let segments = self.files.iter().filter(|file| file.segment.is_some());
        let segment_bytes: u64 = segments.map(|file| file.bytes + SEGMENT_OVERHEAD_BYTES).sum();

        self.files.len() > CHAIN_SEGMENTS_MAX
            && segment_bytes >= self.base.file.bytes / 2
            && now
                .duration_since(timestamp(self.base.head.made_at_ms))
                .unsigned_abs()
                >= CHAIN_AGE_MIN
    }
}

impl Backups {
    /// Finds out whether the region may write to the store and what a restore would read, and records the findings.
    pub(super) fn examine(&self) -> BoxFuture<'_, Result<Examined, StoreError>> {
        self.examine_with(Sharing::Checked)
    }

    pub(super) fn examine_with(&self, sharing: Sharing) -> BoxFuture<'_, Result<Examined, StoreError>> {
        Box::pin(async move {
            let _examining = self.examining.lock().await;
            let examined = match self.find_coverage(sharing).await {
                Err(StoreError::Damaged(reason)) => {
                    self.findings.set(Cause::Damaged, Some(reason));
                    Ok(Examined::Damaged)
                }
                found => found.map(|coverage| {
                    self.findings.set(Cause::Damaged, None);
                    coverage.map_or(Examined::NoBackup, Examined::Intact)
                }),
            };
            if let Err(StoreError::Refused(cause, text)) = &examined {
                self.findings.set_only(*cause, text.clone());
            }
            lock(&self.memory).base = match &examined {
                Ok(Examined::Intact(coverage)) => Some(coverage.base.clone()),
                _ => None,
            };
            examined
        })
    }

    async fn find_coverage(&self, sharing: Sharing) -> Result<Option<Box<Coverage>>, StoreError> {
        // This precedes the listings, so that they must show every covered entry.
        let region = self.current_region().await?;
        self.store.ensure_folder().await?;
        let marker = self.store.marker().await?;
        let catalog = self.store.routine_catalog().await?;
        let files = Box::pin(self.await_own_files(&region, &catalog)).await?;
        let unknown = match Box::pin(self.check_ownership(&region, marker, &catalog)).await {
            // Backups in a store that covers nothing are better than none, if new keys do not wait anyway.
            Err(StoreError::Refused(Cause::UnknownStore, text)) if !region.backup_required => Some(text),
            checked => checked.map(|()| None)?,
        };
        let is_own = unknown.is_none();
        self.findings.set(Cause::UnknownStore, unknown);
        self.findings.set(Cause::OtherOwner, None);
        self.findings.set(Cause::Replaced, None);
        self.findings.set(Cause::RolledBack, None);

        let base = catalog
            .newest(self.creator.now())?
            .filter(|base| base.incarnation() == region.incarnation);
        let last_index = files.last().map_or(0, |file| file.last_index);
        if region.covered_at.is_some() && last_index < region.covered_index {
            let location = self.store.location();
            return Err(StoreError::Damaged(format!(
                "a restore from {location} would lack the log entries {} to {}",
                last_index + 1,
                region.covered_index
            )));
        }
        let (Some(base), Some(last)) = (base, files.last()) else {
            return Ok(None);
        };
        self.check_files(&region, base, &files).await?;
        if sharing == Sharing::Checked && is_own && self.creator.is_writer() {
            self.check_sharing(&last.name, Wait::ForOne).await?;
        }
        let last_head = match last.segment {
            Some(segment) if last_index > region.covered_index => self.store.segment_head(segment).await?,
            _ => None,
        };
        let made_at = Timestamp(last_head.as_ref().unwrap_or(&base.head).made_at_ms);
        Ok(Some(Box::new(Coverage {
            base: base.clone(),
            files,
            last_index,
            made_at: match region.covered_at {
                Some(covered_at) if last_index == region.covered_index => covered_at,
                _ => made_at,
            },
            counts: is_own && !self.findings.has(Cause::NotShared),
            region,
        })))
    }

    /// Like [`Self::own_files`], but gives the listing time to reach the covered index.
    async fn await_own_files(
        &self,
        region: &Region,
        catalog: &Catalog,
    ) -> Result<Vec<StoredFile>, StoreError> {
        let files = self.own_files(region, catalog).await?;
        let Some(listed) = files.last().map(|file| file.last_index) else {
            return Ok(files);
        };

        // A known problem explains the missing files, and its repair must not wait.
        let is_explained = self.findings.has(Cause::Damaged) || self.findings.has(Cause::UnknownStore);
        if listed >= region.covered_index || is_explained {
            return Ok(files);
        }

        self.store
            .await_segments(region.incarnation, listed, region.covered_index)
            .await?;
        self.own_files(region, catalog).await
    }

    /// Lists this incarnation's newest backup and the unbroken run of segments after it. Fails if the store has
    /// entries that the region's log lacks.
    pub(super) async fn own_files(
        &self,
        region: &Region,
        catalog: &Catalog,
    ) -> Result<Vec<StoredFile>, StoreError> {
        let base = catalog.newest_of(region.incarnation, self.creator.now());
        let base_index = base.map_or(region.covered_index, |base| base.head.log_index);
        let chain = self.store.chain_after(region.incarnation, base_index).await?;
        self.check_not_rolled_back(region, base, chain.newest.map(|(segment, _)| segment))
            .await?;
        Ok(base.map_or_else(Vec::new, |base| {
            [vec![self.store.file_of(base)], chain.files].concat()
        }))
    }

    /// Compares the log with the segment `newest`, or else with the backup `base`. Fails if the log lacks its entries,
    /// and fences the region if the file proves that.
    pub(super) async fn check_not_rolled_back(
        &self,
        region: &Region,
        base: Option<&Backup>,
        newest: Option<Segment>,
    ) -> Result<(), StoreError> {
        let (stored, head) = match newest {
            Some(segment) => (segment.last, self.store.segment_head(segment).await?),
            None => (
                base.map_or(region.covered_index, |base| base.head.log_index),
                None,
            ),
        };
        let view = self.current_view().await?;
        let own_digest = digest_at(&self.creator.raft, stored).await?;
        let digests = head.and_then(|head| head.segment).zip(own_digest);
        let is_shown = view.applied_index() < Some(stored)
            || digests
                .as_ref()
                .is_some_and(|(segment, own)| segment.last_digest != *own);

        if is_shown {
            let file = match newest {
                Some(segment) => self.store.find_segment(segment).await?,
                None => base.map(|base| self.store.file_of(base)),
            };
            if let Some(file) = file {
                Box::pin(self.fence_after_rollback(region, &file)).await;
            }
        }

        // The marker fences nothing: it is not signed, and the newest disks may have been put back since.
        if is_shown
            || (digests.is_none() && self.store.has_rollback_marker(region.incarnation, stored).await?)
        {
            self.store.mark_rollback(region.incarnation, stored).await?;
            return Err(StoreError::Refused(
                Cause::RolledBack,
                format!(
                    "the store has log entries up to index {stored} that this region lacks, so its disks were rolled back"
                ),
            ));
        }
        Ok(())
    }

    /// Checks that no file has changed its size, and reads back those that no leader has reported as covered.
    async fn check_files(
        &self,
        region: &Region,
        base: &Backup,
        files: &[StoredFile],
    ) -> Result<(), StoreError> {
        let mut unread = Vec::new();
        {
            let mut memory = lock(&self.memory);
            if let Some((_, reason)) = memory.damage.as_ref().filter(|(time, _)| *time == base.file.time) {
                return Err(StoreError::Damaged(reason.clone()));
            }

            memory
                .sizes
                .retain(|(last_index, _), _| *last_index >= base.head.log_index);
            for file in files {
                let key = (file.last_index, file.name.clone());
                let is_covered = region.covered_at.is_some() && file.last_index <= region.covered_index;
                if !memory.sizes.contains_key(&key) && !is_covered {
                    unread.push(file);
                    continue;
                }

                let written = *memory.sizes.entry(key).or_insert(file.bytes);
                if written != file.bytes {
                    let location = self.store.location().join(&file.name);
                    return Err(StoreError::Damaged(format!(
                        "{location} has {} bytes instead of {written}",
                        file.bytes
                    )));
                }
            }
        }

        for file in unread {
            self.read_back(region, file).await?;
        }
        Ok(())
    }

    /// Reads a whole file, checks that this incarnation has signed it, and remembers its size.
    pub(super) async fn read_back(&self, region: &Region, file: &StoredFile) -> Result<(), StoreError> {
        let segment = file.segment;
        let signer = region.signing_public;
        let verified = if file.bytes <= PROMPT_READ_BYTES_MAX {
            // One more byte shows whether the file has grown.
            let bytes = self.store.read_start(&file.name, file.bytes + 1).await?;
            let verifying = tokio::task::spawn_blocking(move || verify(&bytes[..], segment, signer));
            verifying
                .await
                .map_err(|error| StoreError::Other(error.to_string()))?
        } else {
            let store = BackupStore::open(&self.config)?;
            let name = file.name.clone();
            let step = self.progress.start("reading back a backup");
            let verifying = background::run(async move || {
                store
                    .store
                    .reader(&name)
                    .await
                    .map(|inner| verify(CountingReader { inner, step }, segment, signer))
            });
            verifying.await?.map_err(StoreError::unreadable)?
        };
        verified.map_err(|damage| StoreError::damaged(&self.store.location().join(&file.name), &damage))?;

        lock(&self.memory)
            .sizes
            .insert((file.last_index, file.name.clone()), file.bytes);
        Ok(())
    }
}

fn verify(file: impl Read, segment: Option<Segment>, signer: [u8; 32]) -> Result<(), Damage> {
    let mut reader = match segment {
        Some(segment) => {
            let reader = Reader::open_segment(file)?;
            segment.check(reader.head())?;
            reader
        }
        None => Reader::open(file)?,
    };
    if reader.head().signing_public != signer {
        return Err(Damage::Signature);
    }
    while reader.next_frame()?.is_some() {}
    Ok(())
}

/// Returns the digest of an entry, or `None` if the log does not hold it.
pub(super) async fn digest_at(raft: &Node, index: u64) -> Result<Option<Vec<u8>>, StorageError> {
    let records = raft.disk().log().read(index..index.saturating_add(1), 1).await?;
    Ok(records.first().map(|record| entry_of(record).digest()))
}

pub(super) fn entry_of(record: &LogRecord) -> Entry<'_> {
    Entry {
        term: record.term,
        index: record.index,
        payload: &record.payload,
    }
}
