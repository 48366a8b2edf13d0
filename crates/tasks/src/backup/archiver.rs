//! Continuous backup: the leader uploads its applied log entries as segments, and records in the log how far
//! the store covers it.
//!
//! The archiver never delays a purge of the log, because destruction depends on purges and the disk would
//! fill. If it falls that far behind, it requests a full backup.

use super::coverage::{self, Coverage, digest_at, entry_of};
use super::create::{BackupCreator, EncryptingWriter, FRAME_BYTES};
use super::schedule::Backups;
use super::store::{Segment, StoreError};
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
pub(super) async fn run(backups: &Backups, creator: &BackupCreator, health: &StoreHealth) {
    let (progress, reports) = watch::channel(None);
    let archiver = Archiver {
        backups,
        creator,
        progress,
        coverage: None,
        uploaded_at: Instant::now(),
        newest_backup: None,
    };
    tokio::join!(archiver.run(health), record_progress(creator, reports));
}

struct Archiver<'a> {
    backups: &'a Backups,
    creator: &'a BackupCreator,
    progress: watch::Sender<Option<RecordBackupProgress>>,
    /// Where the next segment starts, or `None` if the store must be examined first.
    coverage: Option<Coverage>,
    /// When the last successful upload began.
    uploaded_at: Instant,
    /// The newest backup at that time. A segment follows each backup at once, so that older backups lead to it.
    newest_backup: Option<jiff::Timestamp>,
}

impl Archiver<'_> {
    async fn run(mut self, health: &StoreHealth) {
        let mut retry_delay = POLL_INTERVAL;
        loop {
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
        if self.backups.must_examine.swap(false, Ordering::Relaxed) {
            self.coverage = None;
        }
        if self.creator.raft.view().state.is_backup_required() {
            self.backups.store.check_outlives_node()?;
        }
        match (self.creator.is_archiver(), self.coverage) {
            (true, None) => self.examine_store().await?,
            (true, Some(coverage)) => {
                if self.await_due(coverage).await {
                    self.extend(coverage).await?;
                }
            }
            // Applied entries are committed, and a region that has lost its quorum has no other node to store them.
            (false, Some(coverage)) => {
                let extended = self.extend(coverage).await;
                self.coverage = None;
                extended?;
            }
            (false, None) => sleep(POLL_INTERVAL).await,
        }
        Ok(())
    }

    /// Finds where to continue. If there is no such place, requests a full backup and waits a while for it.
    async fn examine_store(&mut self) -> Result<(), StoreError> {
        let (raft, written) = (&self.creator.raft, self.backups.written.notified());
        let found = coverage::find(&self.backups.store, self.creator).await?;
        self.progress.send_replace(found.map(|found| found.progress));
        self.coverage = found.filter(|found| found.can_extend(raft, &raft.view()));
        if self.coverage.is_none() {
            self.backups.requested.notify_one();
            drop(timeout(RETRY_DELAY_MAX, written).await);
        }
        Ok(())
    }

    /// Waits briefly until a segment is due, and returns whether it is.
    async fn await_due(&self, coverage: Coverage) -> bool {
        let covered = coverage.progress.covered_index;
        let is_due = |view: &Arc<View>| match view.last_change_index > covered {
            true => {
                view.state.waiting_material_count() > 0
                    || view.last_change_index - covered >= BACKLOG_ENTRIES_MAX
                    || self.uploaded_at.elapsed() >= CHANGE_INTERVAL
            }
            false => {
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

    /// Uploads all applied entries after `coverage`.
    async fn extend(&mut self, mut coverage: Coverage) -> Result<(), StoreError> {
        let (began, covered_at) = (Instant::now(), self.creator.clock.now());
        let newest_backup = self.backups.newest();
        let view = self.creator.raft.view();
        let is_stored = coverage.can_extend(&self.creator.raft, &view)
            && self
                .upload(coverage.progress.covered_index + 1, &view, covered_at)
                .await?;
        self.coverage = None;
        if let Some(covered_index) = view.applied_index().filter(|_| is_stored) {
            coverage.progress = RecordBackupProgress {
                covered_index,
                covered_at,
            };
            self.progress.send_replace(Some(coverage.progress));
            (self.coverage, self.uploaded_at, self.newest_backup) = (Some(coverage), began, newest_backup);
        }
        Ok(())
    }

    /// Uploads the entries from `first` to the end of `view`. Returns false if the region is fenced, the log
    /// does not hold the entries, or the segment exists. In the last case, examining the store shows whether
    /// that segment belongs to this log.
    async fn upload(&self, first: u64, view: &View, now: Timestamp) -> Result<bool, StoreError> {
        let raft = &self.creator.raft;
        let region = view.state.region().filter(|region| !region.fenced);
        let (Some(region), Some(last)) = (region, view.applied.filter(|last| last.index >= first)) else {
            return Ok(false);
        };
        let Some(last_digest) = digest_at(raft, last.index).await? else {
            return Ok(false);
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
        let mut upload = self.backups.store.upload(Segment {
            incarnation: region.incarnation,
            first,
            last: last.index,
        });
        upload.write(&piece).await?;
        let mut next = first;
        while next <= last.index {
            let records = raft.disk().log().read(next..last.index + 1, FRAME_BYTES).await?;
            if records.first().is_none_or(|record| record.index != next) {
                return Ok(false);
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
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            finished => Ok(finished.map(|()| true)?),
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
