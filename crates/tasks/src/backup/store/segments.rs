//! The segments of a region's archived log, named `CLUSTER-REGION-log/INCARNATION/LAST-FIRST.segment`.
//!
//! Indexes continue across a restore, so the incarnation separates histories. The last index leads the name,
//! so that a listing can start at the segment that contains a given entry.

use super::{BackupStore, SHORT_HEAD_BYTES, StoreError, StoredFile};
use kms_backup::{Damage, Head, Reader};
use kms_domain::vocabulary::Incarnation;
use kms_object_store::{Download, Entry, ErrorKind, ListingWait, Location, Upload};
use std::time::SystemTime;

/// The most segments in one listing.
pub(crate) const SEGMENTS_PER_PAGE_MAX: usize = 10_000;

/// The position of a segment in a region's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) incarnation: Incarnation,
    pub(crate) first: u64,
    pub(crate) last: u64,
}

impl Segment {
    /// Whether the segment leaves no gap after the entry at `index`. Segments of two leaders may overlap.
    pub(crate) const fn continues(&self, index: u64) -> bool {
        self.first.saturating_sub(1) <= index
    }

    /// Checks that a file's header agrees with its name.
    pub(crate) fn check(&self, head: &Head) -> Result<(), Damage> {
        let first = head.segment.as_ref().map(|segment| segment.first_index);
        let has_same_entries = first == Some(self.first) && head.log_index == self.last;
        if head.incarnation != self.incarnation.0 || !has_same_entries {
            return Err(Damage::OtherSegment);
        }
        Ok(())
    }

    fn name(&self) -> String {
        format!("{:020}-{:020}.segment", self.last, self.first)
    }

    fn parse(incarnation: Incarnation, name: &str) -> Option<Self> {
        let (last, first) = name.strip_suffix(".segment")?.split_once('-')?;
        let segment = Self {
            incarnation,
            first: first.parse().ok()?,
            last: last.parse().ok()?,
        };
        (segment.name() == name).then_some(segment)
    }
}

/// The segments that follow a backup.
#[derive(Default)]
pub(in crate::backup) struct Chain {
    /// The unbroken run after the backup.
    pub(crate) files: Vec<StoredFile>,
    /// The last segment, even if it follows a gap, and when it was stored.
    pub(crate) newest: Option<(Segment, SystemTime)>,
}

impl BackupStore {
    /// Lists the first segments that end after `index`, in the order of their ends. There may be more
    /// only if it returns [`SEGMENTS_PER_PAGE_MAX`] or more.
    pub(crate) async fn segments_after(
        &self,
        incarnation: Incarnation,
        index: u64,
    ) -> Result<Vec<(Segment, Entry)>, StoreError> {
        let folder = format!("{}/{incarnation}", self.log_folder());
        // A dot sorts after the hyphen in a name.
        let mut after = format!("{index:020}.");
        let mut segments = Vec::new();
        while segments.len() < SEGMENTS_PER_PAGE_MAX {
            let entries = self
                .store
                .list(&folder, Some(&after), SEGMENTS_PER_PAGE_MAX)
                .await?;
            segments.extend(
                entries
                    .iter()
                    .filter_map(|entry| Some((Segment::parse(incarnation, &entry.name)?, entry.clone()))),
            );
            match entries.get(SEGMENTS_PER_PAGE_MAX - 1) {
                Some(last) => after.clone_from(&last.name),
                None => break,
            }
        }
        Ok(segments)
    }

    /// Finds the segments after the entry at `index` by their names.
    pub(in crate::backup) async fn chain_after(
        &self,
        incarnation: Incarnation,
        index: u64,
    ) -> Result<Chain, StoreError> {
        let mut chain = Chain::default();
        loop {
            let listed = chain.newest.map_or(index, |(segment, _)| segment.last);
            let page = self.segments_after(incarnation, listed).await?;
            for (segment, entry) in &page {
                chain.newest = Some((*segment, entry.modified));
                if segment.continues(chain.files.last().map_or(index, |file| file.last_index)) {
                    chain.files.push(self.segment_file(*segment, entry.bytes));
                }
            }
            if page.len() < SEGMENTS_PER_PAGE_MAX {
                return Ok(chain);
            }
        }
    }

    /// Gives a bucket time to list the segments that lead from the entry `listed` to the entry `stored`. The
    /// caller finds out whether any is still missing.
    pub(crate) async fn await_segments(
        &self,
        incarnation: Incarnation,
        mut listed: u64,
        stored: u64,
    ) -> Result<(), StoreError> {
        if !self.location().is_bucket() {
            return Ok(());
        }

        let wait = ListingWait::start();
        loop {
            let chain = self.chain_after(incarnation, listed).await?;
            listed = chain.files.last().map_or(listed, |file| file.last_index);
            if listed >= stored || wait.is_over() {
                return Ok(());
            }
            wait.pause().await;
        }
    }

    /// Reads a segment's header, without verifying its signature. Returns `None` if the segment is damaged.
    pub(crate) async fn segment_head(&self, segment: Segment) -> Result<Option<Head>, StoreError> {
        let start = match self.read_start(&self.path(segment), SHORT_HEAD_BYTES).await {
            Err(StoreError::Damaged(_)) => return Ok(None),
            start => start?,
        };
        let head = Reader::open_segment(&start[..]).map(|reader| reader.head().clone());
        Ok(head.ok().filter(|head| segment.check(head).is_ok()))
    }

    pub(in crate::backup) fn segment_file(&self, segment: Segment, bytes: u64) -> StoredFile {
        StoredFile {
            name: self.path(segment),
            bytes,
            last_index: segment.last,
            segment: Some(segment),
        }
    }

    /// Looks up the size of a segment. Returns `None` if it is gone.
    pub(in crate::backup) async fn find_segment(
        &self,
        wanted: Segment,
    ) -> Result<Option<StoredFile>, StoreError> {
        let page = self
            .segments_after(wanted.incarnation, wanted.last.saturating_sub(1))
            .await?;
        let found = page.iter().find(|(segment, _)| *segment == wanted);
        Ok(found.map(|(_, entry)| self.segment_file(wanted, entry.bytes)))
    }

    pub(crate) async fn download(&self, segment: Segment) -> kms_object_store::Result<Download> {
        self.store.reader(&self.path(segment)).await
    }

    pub(crate) fn upload(&self, segment: Segment) -> Upload {
        self.store.upload(&self.path(segment))
    }

    pub(crate) fn segment_location(&self, segment: Segment) -> Location {
        self.location().join(&self.path(segment))
    }

    /// Deletes the segments that end at or before the entry `last`, and were stored before `cutoff`.
    pub(super) async fn delete_segments(
        &self,
        incarnation: Incarnation,
        last: u64,
        cutoff: SystemTime,
    ) -> Result<(), StoreError> {
        let mut deleted = 0;
        loop {
            let page = self.segments_after(incarnation, deleted).await?;
            if page.is_empty() {
                return Ok(());
            }
            for (segment, entry) in page {
                if segment.last > last || entry.modified >= cutoff {
                    return Ok(());
                }
                self.store.delete(&self.path(segment)).await?;
                deleted = segment.last;
            }
        }
    }

    /// Records that the region's log differs from the stored one, which ends at `index`. The log cannot show that
    /// any more once it has been purged past that entry.
    pub(crate) async fn mark_rollback(&self, incarnation: Incarnation, index: u64) -> Result<(), StoreError> {
        if !self.has_rollback_marker(incarnation, index).await? {
            self.store
                .create(&self.rollback_marker_path(incarnation, index), "\n".into())
                .await?;
        }
        Ok(())
    }

    pub(crate) async fn has_rollback_marker(
        &self,
        incarnation: Incarnation,
        index: u64,
    ) -> Result<bool, StoreError> {
        match self
            .store
            .get(&self.rollback_marker_path(incarnation, index), 1)
            .await
        {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) if error.kind() == ErrorKind::Cold => Ok(true),
            found => Ok(found.map(|_| true)?),
        }
    }

    fn rollback_marker_path(&self, incarnation: Incarnation, index: u64) -> String {
        format!("{}/{incarnation}-{index}.rolled-back", self.log_folder())
    }

    pub(super) fn log_folder(&self) -> String {
        format!("{}log", self.prefix)
    }

    fn path(&self, segment: Segment) -> String {
        format!("{}/{}/{}", self.log_folder(), segment.incarnation, segment.name())
    }
}
