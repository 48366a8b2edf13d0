//! The state that a node's backup tasks and operators' requests share.
//!
//! The large entry points return boxed futures, because the code of an `async fn` is generated again in each
//! crate that polls it.

use super::contents::{carries, is_standalone};
use super::coverage::Examined;
use super::deleted_keys::RunningSearch;
use super::findings::{Cause, Findings, lock};
use super::progress::Progress;
use super::requests::RequestedBackup;
use super::schedule::{self, POLL_INTERVAL};
use super::{
    Backup, BackupCreator, BackupStore, StoreError, StoredBackup, archiver, inspection, rehearsal,
    seal_changes,
};
use futures_util::future::BoxFuture;
use jiff::Timestamp;
use kms_domain::model::rows::Region;
use kms_platform::config::Config;
use kms_platform::errors::OperationError;
use kms_platform::object_stores::StoreHealth;
use kms_platform::tls::NodeDialler;
use kms_proto::admin::v1::BackupChecks;
use kms_raft::View;
use kms_seal::Seal;
use kms_service::audit::Audit;
use metrics::gauge;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// How often a bucket is listed while no backup is due. Providers charge for each listing.
const BUCKET_LIST_INTERVAL: Duration = Duration::from_secs(30);

/// How often the leader deletes old segments.
const SEGMENT_PRUNE_INTERVAL: Duration = Duration::from_secs(3_600);

/// How long a restored region deletes nothing. A predecessor that still runs has written a segment by then.
const PRUNE_AFTER_RESTORE_MS: u64 = 3_600_000;

/// How often the metrics are updated.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for reading the region's current state.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a backup waits for the one that the node is already writing, unless that one is advancing.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);

/// The node's in-memory state of its backup store.
#[derive(Default)]
pub(super) struct Memory {
    /// The age of the newest backup, as last measured.
    age_s: Option<f64>,
    /// The backup from which a restore would start, unless the last examination found a problem.
    pub(super) base: Option<Backup>,
    /// The sizes of that backup and the later files, by their last index and name.
    pub(super) sizes: BTreeMap<(u64, String), u64>,
    /// The time of a backup whose chain is damaged, and the reason.
    pub(super) damage: Option<(Timestamp, String)>,
    /// The backup and the end of the last successful rehearsal.
    pub(super) proof: Option<(Backup, Instant)>,
    /// When the store last had the region's marker.
    pub(super) owned_at: Option<Instant>,
    /// When the whole region was down before this node started, if the node knows that.
    pub(super) region_downtime: Option<super::outdated::Downtime>,
    /// When a comparison last found key material that only another history has.
    pub(super) found_loss_at: Option<Instant>,
}

/// A node's access to its region's stored backups.
pub struct Backups {
    pub(super) config: Config,
    pub(super) creator: BackupCreator,
    pub(super) dialler: NodeDialler,
    pub(super) store: BackupStore,
    pub(super) interval: Duration,
    pub(super) rehearsal_interval: Duration,
    keep: usize,
    pub(super) findings: Findings,
    pub(super) memory: Mutex<Memory>,
    pub(super) key_search: Mutex<Option<RunningSearch>>,
    /// The recent requests of operators with their tokens, newest first.
    pub(super) requests: Mutex<VecDeque<(String, RequestedBackup)>>,
    pub(super) progress: Progress,
    /// The time of the newest backup that the node knows of.
    pub(super) newest: watch::Sender<Option<Timestamp>>,
    /// Whether calls need not wait for the check that follows the node's start.
    pub(super) first_check: watch::Sender<bool>,
    /// Held while a backup is written.
    pub(super) writing: tokio::sync::Mutex<()>,
    /// Held while the store is examined, which may adopt it.
    pub(super) examining: tokio::sync::Mutex<()>,
    /// Signals to the schedule that a full backup may be needed.
    pub(super) requested: Notify,
    /// Signals to the archiver that uploaded files may be missing from the store.
    pub(super) must_examine: AtomicBool,
    /// Signals to the schedule that a rehearsal may have made older backups unnecessary.
    pub(super) must_prune: AtomicBool,
    /// When this node last saw every change covered, in milliseconds since the Unix epoch.
    all_covered_at_ms: AtomicU64,
}

impl Backups {
    /// Returns `None` if backups are not configured.
    pub fn of(config: &Config, creator: BackupCreator, dialler: NodeDialler) -> Option<Arc<Self>> {
        let backup = config.backup.as_ref()?;
        Some(Arc::new(Self {
            config: config.clone(),
            creator,
            dialler,
            store: BackupStore::open(config).ok()?,
            interval: Duration::from_secs(u64::from(backup.every_h) * 3_600),
            rehearsal_interval: Duration::from_secs(backup.rehearse_every_s.into()),
            keep: backup.keep,
            findings: Findings::default(),
            memory: Mutex::default(),
            key_search: Mutex::default(),
            requests: Mutex::default(),
            progress: Progress::default(),
            newest: watch::Sender::new(None),
            first_check: watch::Sender::new(false),
            writing: tokio::sync::Mutex::new(()),
            examining: tokio::sync::Mutex::new(()),
            requested: Notify::new(),
            must_examine: AtomicBool::new(false),
            must_prune: AtomicBool::new(false),
            all_covered_at_ms: AtomicU64::new(0),
        }))
    }

    /// Returns the store.
    pub const fn store(&self) -> &BackupStore {
        &self.store
    }

    /// Returns the age in seconds of the newest backup, as the schedule last measured it: infinite if there
    /// is no backup, and `None` before the first measurement. It does not access the store, which may hang.
    pub fn age_s(&self) -> Option<f64> {
        lock(&self.memory).age_s
    }

    /// Describes how far this node is with writing or reading back a large backup, while that work advances.
    pub fn current_progress(&self) -> Option<String> {
        self.progress.current()
    }

    /// Reports the results of the checks, without accessing the store.
    pub fn checks(&self) -> BackupChecks {
        BackupChecks {
            proof_age_s: self.proof_age().map(|age| age.as_secs()),
            rehearsal_interval_s: self.rehearsal_interval.as_secs(),
            findings: self.findings.report(),
        }
    }

    /// Returns an upper bound for the age of the oldest change that the store lacks, which is the recovery
    /// point. It is `None` while the region is fenced, and before its log is first archived.
    ///
    /// Only the leader's result is reliable: a follower that has restarted takes its last entry for a change.
    pub fn lag(&self, view: &View, now_ms: u64) -> Option<Duration> {
        let region = view.state.region().filter(|region| !region.fenced)?;
        if view.last_change_index <= region.covered_index {
            self.all_covered_at_ms.store(now_ms, Ordering::Relaxed);
            return region.covered_at.map(|_| Duration::ZERO);
        }
        let since_ms = region
            .covered_at?
            .0
            .max(self.all_covered_at_ms.load(Ordering::Relaxed));
        Some(Duration::from_millis(now_ms.saturating_sub(since_ms).max(1)))
    }

    /// Creates backups when they are due, archives the log, checks both, and deletes old files.
    pub fn run(self: Arc<Self>, health: StoreHealth, audit: Arc<Audit>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(
                Box::pin(schedule::run(&self, &health)),
                Box::pin(archiver::run(&self, &health)),
                Box::pin(inspection::run(&self, &health)),
                Box::pin(rehearsal::run(&self, &audit)),
                Box::pin(seal_changes::run(&self)),
                Box::pin(self.prune_segments_periodically()),
                self.measure(),
            );
        })
    }

    /// Updates the metrics without accessing the store, so that they keep growing while it hangs.
    async fn measure(&self) {
        let creator = &self.creator;
        let mut newest = self.newest.subscribe();
        gauge!("kms_backup_rehearsal_interval_seconds").set(self.rehearsal_interval);
        // A backup counts as missing only after the store has had time to respond.
        drop(timeout(POLL_INTERVAL, newest.changed()).await);

        loop {
            let age = self.newest().map(|newest| creator.now().duration_since(newest));
            let age_s = age.map_or(f64::INFINITY, |age| age.as_secs_f64());
            lock(&self.memory).age_s = Some(age_s);
            gauge!("kms_backup_age_seconds").set(age_s);

            let lag = self.lag(&creator.raft.view(), creator.clock.now().0);
            let lag_s = lag.map_or(f64::INFINITY, |lag| lag.as_secs_f64());
            gauge!("kms_backup_lag_seconds").set(if creator.is_writer() { lag_s } else { 0.0 });
            gauge!("kms_backup_proof_age_seconds")
                .set(self.proof_age().map_or(f64::INFINITY, |age| age.as_secs_f64()));

            // Only the leader keeps these up to date.
            if !creator.is_writer() {
                self.findings.clear();
                lock(&self.memory).base = None;
            }
            self.findings.update_metric();

            drop(timeout(MEASURE_INTERVAL, newest.changed()).await);
        }
    }

    /// Writes a backup at an operator's request, and reads it back.
    ///
    /// # Errors
    /// Fails if the store cannot be used, has newer changes, or is not the region's own.
    pub fn write_checked(&self) -> BoxFuture<'_, Result<StoredBackup, StoreError>> {
        Box::pin(async move {
            self.examine().await?;
            let written = self.write().await?;
            match self.verified_base().await? {
                Some(_) => Ok(written),
                None => Err(StoreError::Other(format!(
                    "{} was written, but cannot be read back",
                    written.location
                ))),
            }
        })
    }

    /// Returns the backup from which a restore would start, after reading all of it.
    async fn verified_base(&self) -> Result<Option<Backup>, StoreError> {
        let Examined::Intact(coverage) = self.examine().await? else {
            return Ok(None);
        };
        Box::pin(self.read_back(&coverage.region, &self.store.file_of(&coverage.base))).await?;
        Ok(Some(coverage.base))
    }

    /// Writes a backup that contains every acknowledged change, after any that this node is already writing. The
    /// caller must have examined or claimed the store.
    pub async fn write(&self) -> Result<StoredBackup, StoreError> {
        let _writing = loop {
            match timeout(TURN_TIMEOUT, self.writing.lock()).await {
                Ok(turn) => break turn,
                Err(_) if self.progress.current().is_some() => {}
                Err(_) => {
                    return Err(StoreError::Other(
                        "another backup is still being written".to_owned(),
                    ));
                }
            }
        };

        // Names have no fraction of a second, and another node may have used this one.
        let now = self.creator.now();
        if self.store.newest_time(now).await?.map(Timestamp::as_second) == Some(now.as_second()) {
            sleep(Duration::from_secs(1)).await;
        }
        let time = Timestamp::from_second(self.creator.now().as_second()).unwrap_or(Timestamp::MAX);

        let pieces = self.creator.begin(Instant::now() + READ_TIMEOUT).await?;
        let step = self.progress.start("writing a backup");
        let written = Box::pin(self.store.write(pieces, time, Some(step))).await?;
        self.newest.send_replace(Some(time));
        tracing::info!(file = %written.location, "the region was backed up");
        Ok(written)
    }

    /// Returns those of `seals` that open the backup from which a restore would start.
    ///
    /// # Errors
    /// Fails if the store cannot be used, has newer changes, or is not the region's own.
    pub fn usable_seals<'a>(&'a self, seals: &'a [Seal]) -> BoxFuture<'a, Result<Vec<Seal>, StoreError>> {
        Box::pin(async move {
            self.requested.notify_one();
            let Some(Backup { head, .. }) = self.verified_base().await? else {
                return Ok(Vec::new());
            };
            let opens = |seal: &&Seal| {
                carries(&head, seal) || (is_standalone(seal) && head.root_key_id() == Some(seal.root_key))
            };
            Ok(seals.iter().filter(opens).cloned().collect())
        })
    }

    /// Deletes the backups that `keep` no longer retains, if this node has proved a later one.
    pub async fn prune(&self) -> Result<(), StoreError> {
        let Some(proved) = self.proved() else {
            return Ok(());
        };
        let reader = self.creator.clone();
        let has_seals = tokio::task::spawn_blocking(move || !reader.current_seals().is_empty());
        // A backup without seals may be impossible to open, so it must not displace others.
        if !has_seals.await.unwrap_or(false) {
            tracing::error!("keeping all older backups, because this node has lost its seals");
            return Ok(());
        }
        let deletable = Box::pin(self.store.deletable_by(&*self.current_region().await?)).await?;
        deletable
            .prune(&proved, self.creator.now(), self.keep, self.retention())
            .await
    }

    /// Deletes old segments. That can take many minutes, so it runs apart from the schedule.
    async fn prune_segments_periodically(&self) {
        loop {
            sleep(SEGMENT_PRUNE_INTERVAL).await;
            if !self.creator.is_writer() {
                continue;
            }
            if let Err(error) = self.prune_segments().await {
                tracing::error!(%error, "cannot delete old log segments");
            }
        }
    }

    async fn prune_segments(&self) -> Result<(), StoreError> {
        let now = UNIX_EPOCH + Duration::from_millis(self.creator.clock.now().0);
        let (Some(proved), Some(cutoff)) = (self.proved(), now.checked_sub(self.retention())) else {
            return Ok(());
        };
        let deletable = self.store.deletable_by(&*self.current_region().await?).await?;
        deletable.prune_segments(&proved, cutoff).await
    }

    /// Returns the backup of the last successful rehearsal, if older files may be deleted now.
    fn proved(&self) -> Option<Backup> {
        let restored_at = self.creator.raft.view().state.region()?.restored_at;
        let clock = &self.creator.clock;
        let log_time = self.creator.raft.view().state.log_time();
        let is_held = clock.remaining_hold(log_time, clock.now()).is_some();
        if is_held || restored_at.is_some_and(|at| clock.now().since_ms(at) < PRUNE_AFTER_RESTORE_MS) {
            return None;
        }
        let memory = lock(&self.memory);
        memory.base.as_ref()?;
        memory.proof.as_ref().map(|(backup, _)| backup.clone())
    }

    fn proof_age(&self) -> Option<Duration> {
        lock(&self.memory).proof.as_ref().map(|(_, at)| at.elapsed())
    }

    /// Keeps the chain of `base` from covering anything more, and requests a full backup.
    pub(super) fn report_damage(&self, base: &Backup, reason: String) {
        let mut memory = lock(&self.memory);
        if memory
            .base
            .as_ref()
            .is_none_or(|current| current.file.time == base.file.time)
        {
            self.findings.set(Cause::Damaged, Some(reason.clone()));
            memory.damage = Some((base.file.time, reason));
            self.must_examine.store(true, Ordering::Relaxed);
            self.requested.notify_one();
        }
    }

    /// The time that `keep` scheduled backups span.
    fn retention(&self) -> Duration {
        self.interval
            .saturating_mul(u32::try_from(self.keep).unwrap_or(u32::MAX))
    }

    pub(super) const fn list_interval(&self) -> Duration {
        if self.store.location().is_bucket() {
            BUCKET_LIST_INTERVAL
        } else {
            POLL_INTERVAL
        }
    }

    pub(super) fn newest(&self) -> Option<Timestamp> {
        *self.newest.borrow()
    }

    pub(super) async fn current_view(&self) -> Result<Arc<View>, OperationError> {
        Ok(self.creator.raft.read(Instant::now() + READ_TIMEOUT).await?)
    }

    pub(super) async fn current_region(&self) -> Result<Arc<Region>, OperationError> {
        let region = self
            .current_view()
            .await?
            .state
            .region()
            .filter(|region| !region.fenced)
            .cloned();
        region
            .ok_or_else(|| OperationError::Unavailable("the region is fenced or not bootstrapped".to_owned()))
    }
}
