//! Continuous backup: the leader uploads its applied log entries as segments, reads each back, and records in the
//! log how far the store covers it.
//!
//! The archiver never delays a purge of the log, because destruction depends on purges and the disk would
//! fill. If it falls that far behind, it requests a full backup.

use super::Backups;
use super::coverage::{Coverage, Examined, digest_at, entry_of};
use super::create::{BackupCreator, EncryptingWriter, FRAME_BYTES};
use super::findings::Cause;
use super::sharing::Wait;
use super::store::{Segment, StoreError, StoredFile};
use crate::leader::propose_at;
use kms_backup::{Head, SegmentHead};
use kms_domain::model::command::RecordBackupProgress;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, Guard, State};
use kms_object_store::ErrorKind;
use kms_platform::object_stores::{Purpose, StoreHealth};
use kms_raft::View;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The least time between two segments, unless key material waits. Providers charge for each object.
const CHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// The number of entries that are uploaded without waiting for that interval, so that a purge of the log does not
/// overtake the archiver. It is well below the default of `consensus.keep_entries`.
const BACKLOG_ENTRIES_MAX: u64 = 2_000;

/// The time between two segments that hold only bookkeeping.
const BOOKKEEPING_INTERVAL: Duration = Duration::from_secs(300);

/// How often the archiver checks its timers and whether this node leads.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The longest delay after a failure. It is short, because new keys may wait for the store.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

/// Archives the log whenever this node leads.
pub(super) async fn run(backups: &Backups, health: &StoreHealth) {
    let creator = &backups.creator;
    let (progress, reports) = watch::channel(None);
    let archiver = Archiver {
        backups,
        creator,
        progress,
        coverage: None,
        uploaded_at: Instant::now(),
        newest_backup: None,
        has_uploaded: false,
    };
    tokio::join!(archiver.run(health), record_progress(creator, reports));
}

struct Archiver<'a> {
    backups: &'a Backups,
    creator: &'a BackupCreator,
    progress: watch::Sender<Option<RecordBackupProgress>>,
    /// Where the next segment starts, or `None` if the store must be examined first.
    coverage: Option<Box<Coverage>>,
    /// When the last successful upload began.
    uploaded_at: Instant,
    /// The newest backup at that time. A segment follows each backup at once, so that older backups lead to it.
    newest_backup: Option<jiff::Timestamp>,
    /// Whether a segment has been uploaded since the store was examined.
    has_uploaded: bool,
}

impl Archiver<'_> {
    async fn run(mut self, health: &StoreHealth) {
        let mut retry_delay = POLL_INTERVAL;
        let mut has_warned = false;
        loop {
            let store = &self.backups.store.store;
            if store.ignores_conditions() && !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    location = %store.location(),
                    "the server ignores If-None-Match, so each name is looked up before it is written"
                );
            }

            match Box::pin(self.step()).await {
                Ok(()) => {
                    health.succeeded(Purpose::LogArchive);
                    retry_delay = POLL_INTERVAL;
                }
                Err(error) => {
                    match error {
                        StoreError::Node(_) => tracing::warn!(%error, "cannot archive the log; retrying"),
                        _ => health.failed(Purpose::LogArchive, &error),
                    }
                    sleep(retry_delay).await;
                    retry_delay = RETRY_DELAY_MAX.min(2 * retry_delay);
                }
            }
        }
    }

    async fn step(&mut self) -> Result<(), StoreError> {
        let must_examine = self.backups.must_examine.swap(false, Ordering::Relaxed);
        if must_examine
            || self
                .coverage
                .as_ref()
                .is_some_and(|coverage| self.is_outdated(coverage))
        {
            self.coverage = None;
        }
        if self.creator.raft.view().state.is_backup_required() {
            self.backups.store.check_outlives_node()?;
        }
        if !self.creator.is_writer() {
            // Applied entries are committed, and a region that has lost its quorum has no other node to store them.
            let extended = self.extend().await;
            self.coverage = None;
            sleep(POLL_INTERVAL).await;
            return extended;
        }
        if self.coverage.is_none() {
            self.examine_store().await?;
        }
        let Some(coverage) = &self.coverage else {
            return Ok(());
        };

        let is_due = self.await_due(coverage.last_index).await;
        if is_due {
            self.extend().await?;
        }
        Ok(())
    }

    /// Whether the store may have started or stopped to count since it was examined.
    fn is_outdated(&self, coverage: &Coverage) -> bool {
        let findings = &self.backups.findings;
        let state = &self.creator.raft.view().state;
        let has_other_store = state
            .region()
            .is_none_or(|region| region.backup_store != coverage.region.backup_store);
        coverage.counts == (findings.has(Cause::NotShared) || findings.has(Cause::UnknownStore))
            || has_other_store
    }

    /// Finds where to continue. If there is no such place, requests a full backup and waits a while for it.
    async fn examine_store(&mut self) -> Result<(), StoreError> {
        let raft = &self.creator.raft;
        let mut newest = self.backups.newest.subscribe();
        self.progress.send_replace(None);
        self.has_uploaded = false;
        if let Examined::Intact(coverage) = self.backups.examine().await? {
            self.report(&coverage);
            self.coverage = coverage.can_extend(raft, &raft.view()).then_some(coverage);
        }
        if self.coverage.is_none() {
            self.backups.requested.notify_one();
            drop(timeout(RETRY_DELAY_MAX, newest.changed()).await);
        }
        Ok(())
    }

    fn report(&self, coverage: &Coverage) {
        if coverage.counts
            && !self.is_outdated(coverage)
            && !self.backups.must_examine.load(Ordering::Relaxed)
        {
            self.progress.send_replace(Some(RecordBackupProgress {
                covered_index: coverage.last_index,
                covered_at: coverage.made_at,
            }));
        }
    }

    /// Waits briefly until a segment is due, and returns whether it is.
    async fn await_due(&self, covered: u64) -> bool {
        let is_due = |view: &Arc<View>| {
            if view.last_change_index > covered {
                view.state.waiting_material_count() > 0
                    || view.last_change_index - covered >= BACKLOG_ENTRIES_MAX
                    || self.uploaded_at.elapsed() >= CHANGE_INTERVAL
            } else {
                view.applied_index() > Some(covered)
                    && (self.uploaded_at.elapsed() >= BOOKKEEPING_INTERVAL
                        || self.backups.newest() != self.newest_backup)
            }
        };
        let mut views = self.creator.raft.watch_views();
        let due = async {
            // The channel closes when the node stops.
            if views.wait_for(is_due).await.map(drop).is_err() {
                std::future::pending::<()>().await;
            }
        };
        timeout(POLL_INTERVAL, due).await.is_ok()
    }

    /// Uploads all applied entries after the coverage. Unless that succeeds, the store is examined again.
    async fn extend(&mut self) -> Result<(), StoreError> {
        let began = Instant::now();
        let made_at = self.creator.clock.now();
        let newest_backup = self.backups.newest();
        let view = self.creator.raft.view();
        let Some(mut coverage) = self
            .coverage
            .take()
            .filter(|coverage| coverage.can_extend(&self.creator.raft, &view))
        else {
            return Ok(());
        };
        let Some(file) = self.upload(coverage.last_index + 1, &view, made_at).await? else {
            return Ok(());
        };

        // A mount can disappear at any time, so the marker is read after every upload.
        let region = &coverage.region;
        let (marker, ()) = tokio::try_join!(
            self.backups.store.marker(),
            Box::pin(self.backups.read_back(region, &file))
        )?;
        if coverage.counts && !self.backups.is_own(region, marker) {
            return Ok(());
        }
        // Older files could have been copied to each node's own disk.
        if coverage.counts && !std::mem::replace(&mut self.has_uploaded, true) {
            self.backups.check_sharing(&file.name, Wait::ForOne).await?;
        }

        coverage.last_index = file.last_index;
        coverage.made_at = made_at;
        self.report(&coverage);
        (self.coverage, self.uploaded_at, self.newest_backup) = (Some(coverage), began, newest_backup);
        Ok(())
    }

    /// Uploads the entries from `first` to the end of `view`. Returns `None` if the region is fenced, the log
    /// does not hold the entries, or the segment exists. In the last case, examining the store shows whether
    /// that segment belongs to this log.
    async fn upload(
        &self,
        first: u64,
        view: &View,
        now: Timestamp,
    ) -> Result<Option<StoredFile>, StoreError> {
        let raft = &self.creator.raft;
        let region = view.state.region().filter(|region| !region.fenced);
        let (Some(region), Some(last)) = (region, view.applied.filter(|last| last.index >= first)) else {
            return Ok(None);
        };
        let Some(last_digest) = digest_at(raft, last.index).await? else {
            return Ok(None);
        };

        let head = Head {
            segment: Some(SegmentHead {
                first_index: first,
                last_term: last.term,
                last_digest,
            }),
            ..Head::default()
        };
        let (mut writer, piece) = EncryptingWriter::begin(&self.creator.keyring, view, now, head)?;
        let segment = Segment {
            incarnation: region.incarnation,
            first,
            last: last.index,
        };
        let mut upload = self.backups.store.upload(segment);
        upload.write(&piece).await?;

        let mut next = first;
        while next <= last.index {
            let records = raft.disk().log().read(next..last.index + 1, FRAME_BYTES).await?;
            if records.first().is_none_or(|record| record.index != next) {
                return Ok(None);
            }
            let mut frame = Vec::new();
            for record in &records {
                entry_of(record).append_to(&mut frame);
            }
            upload.write(&writer.frame(records.len() as u64, &frame)?).await?;
            next += records.len() as u64;
            // Recent entries come from memory, so nothing above has let a request run.
            tokio::task::yield_now().await;
        }

        upload.write(&writer.end()?).await?;
        match upload.finish().await {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(None),
            finished => Ok(Some(self.backups.store.segment_file(segment, finished?))),
        }
    }
}

/// Replicates the archiver's progress, while the next segment is already being uploaded.
async fn record_progress(
    creator: &BackupCreator,
    mut reports: watch::Receiver<Option<RecordBackupProgress>>,
) {
    let raft = &creator.raft;
    while reports.changed().await.is_ok() {
        loop {
            let progress = *reports.borrow_and_update();
            let progress =
                progress.filter(|progress| raft.is_leader() && is_new(&raft.view().state, progress));
            let Some(command) = progress.map(Command::RecordBackupProgress) else {
                break;
            };
            if !propose_at(raft, creator.clock.now(), Guard::default(), command).await {
                sleep(CHANGE_INTERVAL).await;
            }
        }
    }
}

/// Whether recording the progress would raise the covered index or release material.
fn is_new(state: &State, progress: &RecordBackupProgress) -> bool {
    progress.covered_index > state.covered_index()
        || state
            .materials_covered_by(progress.covered_index)
            .next()
            .is_some()
}
