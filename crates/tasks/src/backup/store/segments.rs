//! The segments of a region's archived log, named `CLUSTER-REGION-log/INCARNATION/LAST-FIRST.segment`.
//!
//! Indexes continue across a restore, so the incarnation separates histories. The last index leads the name,
//! so that a listing can start at the segment that contains a given entry.

use super::{BackupStore, HEAD_BYTES_MAX, StoreError};
use kms_backup::{Damage, Head, Reader};
use kms_domain::vocabulary::Incarnation;
use kms_object_store::{Download, ErrorKind, Location, Upload};
use std::collections::BTreeMap;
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
        match head.incarnation == self.incarnation.0
            && (first, head.log_index) == (Some(self.first), self.last)
        {
            true => Ok(()),
            false => Err(Damage::OtherSegment),
        }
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
pub(crate) struct Chain {
    /// The end of the unbroken run after the backup.
    pub(crate) end: Option<Segment>,
    /// The last segment, which differs from `end` if there is a gap.
    pub(crate) newest: Option<Segment>,
}

impl BackupStore {
    /// Lists the first segments that end after `index`, in the order of their ends, each with the time at which
    /// it was stored. There may be more only if it returns [`SEGMENTS_PER_PAGE_MAX`] or more.
    pub(crate) async fn segments_after(
        &self,
        incarnation: Incarnation,
        index: u64,
    ) -> Result<Vec<(Segment, SystemTime)>, StoreError> {
        let folder = format!("{}/{incarnation}", self.log_folder());
        // A dot sorts after the hyphen in a name.
        let (mut after, mut segments) = (format!("{index:020}."), Vec::new());
        while segments.len() < SEGMENTS_PER_PAGE_MAX {
            let entries = self
                .store
                .list(&folder, Some(&after), SEGMENTS_PER_PAGE_MAX)
                .await?;
            segments.extend(
                entries
                    .iter()
                    .filter_map(|entry| Some((Segment::parse(incarnation, &entry.name)?, entry.modified))),
            );
            match entries.get(SEGMENTS_PER_PAGE_MAX - 1) {
                Some(last) => after.clone_from(&last.name),
                None => break,
            }
        }
        Ok(segments)
    }

    /// Finds the segments after the entry at `index` by their names.
    pub(crate) async fn chain_after(
        &self,
        incarnation: Incarnation,
        index: u64,
    ) -> Result<Chain, StoreError> {
        let mut chain = Chain {
            end: None,
            newest: None,
        };
        let last_of = |segment: Option<Segment>| segment.map_or(index, |segment| segment.last);
        loop {
            let page = self.segments_after(incarnation, last_of(chain.newest)).await?;
            for (segment, _) in &page {
                chain.newest = Some(*segment);
                if segment.continues(last_of(chain.end)) {
                    chain.end = Some(*segment);
                }
            }
            if page.len() < SEGMENTS_PER_PAGE_MAX {
                return Ok(chain);
            }
        }
    }

    /// Reads a segment's header, without verifying its signature.
    pub(crate) async fn segment_head(&self, segment: Segment) -> Result<Head, StoreError> {
        let start = self
            .store
            .get_range(&self.path(segment), 0..HEAD_BYTES_MAX)
            .await?;
        let head = Reader::open_segment(&start[..]).map(|reader| reader.head().clone());
        head.and_then(|head| segment.check(&head).map(|()| head))
            .map_err(|damage| StoreError::Damaged(self.segment_location(segment), damage))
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

    /// Deletes the segments that were stored before `cutoff` and follow no stored backup.
    pub(crate) async fn prune_segments(&self, cutoff: SystemTime) -> Result<(), StoreError> {
        let mut oldest_indexes = BTreeMap::new();
        for backup in self.list().await? {
            let head = self.head(backup.time).await?;
            let oldest = oldest_indexes.entry(head.incarnation).or_insert(u64::MAX);
            *oldest = head.log_index.min(*oldest);
        }
        for folder in self.store.folders(&self.log_folder()).await? {
            if let Ok(incarnation) = folder.parse::<Incarnation>() {
                let oldest = oldest_indexes.get(&incarnation.0[..]).copied();
                self.delete_segments(incarnation, oldest.unwrap_or(u64::MAX), cutoff)
                    .await?;
            }
        }
        Ok(())
    }

    async fn delete_segments(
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
            for (segment, stored_at) in page {
                if segment.last > last || stored_at >= cutoff {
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
                .create(&self.marker_path(incarnation, index), "\n".into())
                .await?;
        }
        Ok(())
    }

    pub(crate) async fn has_rollback_marker(
        &self,
        incarnation: Incarnation,
        index: u64,
    ) -> Result<bool, StoreError> {
        match self.store.get(&self.marker_path(incarnation, index), 1).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            found => Ok(found.map(|_| true)?),
        }
    }

    fn marker_path(&self, incarnation: Incarnation, index: u64) -> String {
        format!("{}/{incarnation}-{index}.rolled-back", self.log_folder())
    }

    fn log_folder(&self) -> String {
        format!("{}log", self.prefix)
    }

    fn path(&self, segment: Segment) -> String {
        format!("{}/{}/{}", self.log_folder(), segment.incarnation, segment.name())
    }
}
