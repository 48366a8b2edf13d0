//! Scheduled backups: the leader writes them to the configured folder or bucket and deletes the oldest ones.

use super::create::BackupCreator;
use super::store::{BackupStore, StoreError, StoredBackup, timestamp};
use super::{archiver, coverage, seals_in};
use jiff::Timestamp;
use kms_object_store::ErrorKind;
use kms_platform::config::Config;
use kms_platform::object_stores::{Purpose, StoreHealth};
use kms_raft::View;
use kms_seal::{Provider, Seal};
use metrics::gauge;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// How often the node checks whether a backup is due.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// How often a bucket is listed while no backup is due. Providers charge for each listing.
const BUCKET_LIST_INTERVAL: Duration = Duration::from_secs(30);

/// The longest delay after a failed backup. The delay doubles up to this cap, so that a backup follows soon
/// after a full disk is cleared.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

/// How often the leader checks that the store still has all segments since the newest backup.
const COVERAGE_CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// How often the leader deletes old segments.
const SEGMENT_PRUNE_INTERVAL: Duration = Duration::from_secs(3_600);

/// How often the ages of the newest backup and of the oldest uncovered change are measured.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for reading the state to back up.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a backup waits for the one that the node is already writing.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);

/// A node's access to its region's stored backups, which the schedule and operators' requests share.
pub struct Backups {
    pub(super) store: BackupStore,
    interval: Duration,
    keep: usize,
    /// The time of the newest backup that the node knows of.
    newest: watch::Sender<Option<Timestamp>>,
    age_s: Mutex<Option<f64>>,
    /// Held while a backup is written.
    writing: tokio::sync::Mutex<()>,
    /// Tells the schedule that the archiver needs a full backup.
    pub(super) requested: Notify,
    /// Tells the archiver that this node has written a backup.
    pub(super) written: Notify,
    /// Tells the archiver that the store no longer holds what it has uploaded.
    pub(super) must_examine: AtomicBool,
    /// When this node last saw every change covered, in milliseconds since the Unix epoch.
    all_covered_at_ms: AtomicU64,
}

impl Backups {
    /// Returns `None` if backups are not configured.
    pub fn of(config: &Config) -> Option<Arc<Self>> {
        let backup = config.backup.as_ref()?;
        Some(Arc::new(Self {
            store: BackupStore::open(config).ok()?,
            interval: Duration::from_secs(u64::from(backup.every_h) * 3_600),
            keep: backup.keep,
            newest: watch::Sender::new(None),
            age_s: Mutex::new(None),
            writing: tokio::sync::Mutex::new(()),
            requested: Notify::new(),
            written: Notify::new(),
            must_examine: AtomicBool::new(false),
            all_covered_at_ms: AtomicU64::new(0),
        }))
    }

    /// Returns the age in seconds of the newest backup, as the schedule last measured it: infinite if there
    /// is no backup, and `None` before the first measurement. It does not access the store, which may hang.
    pub fn age_s(&self) -> Option<f64> {
        *self.age_s.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// Creates backups when they are due, archives the log, and deletes old files.
    pub async fn run(self: Arc<Self>, creator: BackupCreator, health: StoreHealth) {
        let schedule = Schedule {
            backups: &self,
            creator: &creator,
            listed_at: None,
            checked_at: Some(Instant::now()),
            carried: None,
            must_prune: false,
        };
        tokio::join!(
            Box::pin(schedule.run(&health)),
            Box::pin(archiver::run(&self, &creator, &health)),
            Box::pin(self.prune_segments(&creator)),
            self.measure(&creator),
        );
    }

    /// Updates the metrics without accessing the store, so that they keep growing while it hangs.
    async fn measure(&self, creator: &BackupCreator) {
        let mut newest = self.newest.subscribe();
        // A backup counts as missing only after the store has had time to respond.
        drop(timeout(POLL_INTERVAL, newest.changed()).await);
        loop {
            let age = self.newest().map(|newest| creator.now().duration_since(newest));
            let age_s = age.map_or(f64::INFINITY, |age| age.as_secs_f64());
            *self.age_s.lock().unwrap_or_else(PoisonError::into_inner) = Some(age_s);
            gauge!("kms_backup_age_seconds").set(age_s);
            let lag = self.lag(&creator.raft.view(), creator.clock.now().0);
            gauge!("kms_backup_lag_seconds").set(match creator.is_archiver() {
                true => lag.map_or(f64::INFINITY, |lag| lag.as_secs_f64()),
                false => 0.0,
            });
            drop(timeout(MEASURE_INTERVAL, newest.changed()).await);
        }
    }

    /// Writes a backup that contains every acknowledged change, after any that this node is already writing.
    pub async fn write(&self, creator: &BackupCreator) -> Result<StoredBackup, StoreError> {
        let busy = |_| StoreError::Other("another backup is still being written".to_owned());
        let turn = timeout(TURN_TIMEOUT, self.writing.lock());
        let _writing = turn.await.map_err(busy)?;
        // Names have no fraction of a second.
        if self.newest().map(Timestamp::as_second) == Some(creator.now().as_second()) {
            sleep(Duration::from_secs(1)).await;
        }
        let time = Timestamp::from_second(creator.now().as_second()).unwrap_or(Timestamp::MAX);
        let pieces = creator.begin(Instant::now() + READ_TIMEOUT).await?;
        let written = self.store.write(pieces, time).await?;
        self.newest.send_replace(Some(time));
        self.written.notify_waiters();
        tracing::info!(file = %written.location, "the region was backed up");
        Ok(written)
    }

    /// Deletes the backups that `keep` no longer retains.
    pub async fn prune(&self, creator: &BackupCreator) -> Result<(), StoreError> {
        let reader = creator.clone();
        let has_seals = tokio::task::spawn_blocking(move || !reader.current_seals().is_empty());
        // A backup without seals may be impossible to open, so it must not displace others.
        if !has_seals.await.unwrap_or(false) {
            tracing::error!("keeping all older backups, because this node has lost its seals");
            return Ok(());
        }
        self.store.prune(creator.now(), self.keep, self.retention()).await
    }

    /// Deletes old segments. That can take many minutes, so it runs apart from the schedule.
    async fn prune_segments(&self, creator: &BackupCreator) {
        loop {
            sleep(SEGMENT_PRUNE_INTERVAL).await;
            let now = UNIX_EPOCH + Duration::from_millis(creator.clock.now().0);
            if let Some(cutoff) = now.checked_sub(self.retention())
                && creator.is_archiver()
                && let Err(error) = self.store.prune_segments(cutoff).await
            {
                tracing::error!(%error, "cannot delete old log segments");
            }
        }
    }

    /// The time that `keep` scheduled backups span.
    fn retention(&self) -> Duration {
        self.interval
            .saturating_mul(u32::try_from(self.keep).unwrap_or(u32::MAX))
    }

    pub(super) fn newest(&self) -> Option<Timestamp> {
        *self.newest.borrow()
    }
}

/// The step of a round that failed.
enum Failed {
    List(StoreError),
    Write(StoreError),
    Prune(StoreError),
}

/// The state of the task that creates backups when they are due.
struct Schedule<'a> {
    backups: &'a Backups,
    creator: &'a BackupCreator,
    /// When the store was last listed. It is `None` after a failure, so that the next round tries the store.
    listed_at: Option<Instant>,
    /// When the coverage was last checked, or `None` if it is in doubt.
    checked_at: Option<Instant>,
    /// The time and the seals of the backup whose header was read last.
    carried: Option<(Timestamp, Vec<Seal>)>,
    /// Whether the backups that the last one displaced are still to be deleted.
    must_prune: bool,
}

impl Schedule<'_> {
    async fn run(mut self, health: &StoreHealth) {
        let location = self.backups.store.location().clone();
        let mut failures = 0;
        loop {
            let (error, delay_max, is_costly) = match self.round().await {
                Ok(()) => {
                    failures = 0;
                    if location.is_bucket() {
                        health.succeeded(Purpose::Backup);
                    }
                    self.pause(POLL_INTERVAL).await;
                    continue;
                }
                Err(Failed::List(error)) => (error, BUCKET_LIST_INTERVAL, false),
                Err(Failed::Write(error)) => {
                    tracing::error!(%location, %error, "the scheduled backup failed");
                    (error, RETRY_DELAY_MAX, true)
                }
                Err(Failed::Prune(error)) => {
                    tracing::error!(%error, "cannot delete old backups");
                    (error, RETRY_DELAY_MAX, false)
                }
            };
            // A folder that cannot be used shows as a missing or old backup instead.
            if location.is_bucket() && matches!(error, StoreError::Store(_)) {
                health.failed(Purpose::Backup, &error);
            }
            self.listed_at = None;
            let retry_at = Instant::now() + retry_delay(failures).min(delay_max).max(POLL_INTERVAL);
            // The archiver's requests must not repeat a failing backup every few seconds, unless keys wait for it.
            while self.pause(retry_at - Instant::now()).await
                && is_costly
                && self.creator.raft.view().state.waiting_material_count() == 0
            {}
            failures = failures.saturating_add(1);
        }
    }

    /// Waits for `delay`, or until the archiver requests a backup. Returns whether it did.
    async fn pause(&mut self, delay: Duration) -> bool {
        let is_requested = timeout(delay, self.backups.requested.notified()).await.is_ok();
        if is_requested {
            self.checked_at = None;
        }
        is_requested
    }

    async fn round(&mut self) -> Result<(), Failed> {
        let is_recent = |at: Instant| at.elapsed() < BUCKET_LIST_INTERVAL;
        let is_known = self.backups.store.location().is_bucket() && self.listed_at.is_some_and(is_recent);
        let must_check = self.creator.is_archiver()
            && self
                .checked_at
                .is_none_or(|at| at.elapsed() >= COVERAGE_CHECK_INTERVAL);
        // A backup that seems due may have been written by another node since the last listing.
        if !is_known || must_check || self.must_write().await {
            self.find_newest().await.map_err(Failed::List)?;
            let is_due = self.must_write().await;
            // The check also keeps a stale region from writing a backup that is due.
            let is_needed = (is_due || must_check)
                && match self.lacks_coverage().await {
                    // A file that can never be read must not stop the schedule. The archiver reports it.
                    Err(StoreError::Store(error)) if error.kind() != ErrorKind::Unreachable => false,
                    checked => checked.map_err(Failed::List)?,
                };
            if is_due || is_needed {
                self.backups.write(self.creator).await.map_err(Failed::Write)?;
                self.must_prune = true;
            }
        }
        if self.must_prune && self.creator.is_writer() {
            self.backups.prune(self.creator).await.map_err(Failed::Prune)?;
        }
        self.must_prune = false;
        Ok(())
    }

    async fn find_newest(&mut self) -> Result<(), StoreError> {
        let store = &self.backups.store;
        let newest = match store.newest_time(self.creator.now()).await {
            // The next backup reports why the folder cannot be used.
            Err(_) if !store.location().is_bucket() => None,
            newest => newest?,
        };
        // Another writer's backup may be from a region that supersedes this one.
        if self.backups.newest.send_replace(newest) != newest {
            self.checked_at = None;
        }
        self.listed_at = Some(Instant::now());
        Ok(())
    }

    /// Whether the archiver cannot continue without a full backup.
    async fn lacks_coverage(&mut self) -> Result<bool, StoreError> {
        if !self.creator.is_archiver() {
            return Ok(false);
        }
        let found = coverage::find(&self.backups.store, self.creator).await;
        if matches!(found, Ok(None) | Err(StoreError::Conflict(_))) {
            self.backups.must_examine.store(true, Ordering::Relaxed);
        }
        self.checked_at = Some(Instant::now());
        let (found, raft) = (found?, &self.creator.raft);
        Ok(found.is_none_or(|found| !found.can_extend(raft, &raft.view())))
    }

    /// Whether this node is the writer, and the newest backup is older than the interval, the root key or a
    /// seal.
    async fn must_write(&mut self) -> bool {
        // An operator's request may be writing a backup right now.
        if !self.creator.is_writer() || self.backups.writing.try_lock().is_err() {
            return false;
        }
        let Some(newest) = self.backups.newest() else {
            return true;
        };
        let creator = self.creator.clone();
        let seals =
            tokio::task::spawn_blocking(move || (creator.seals_changed_at(), creator.current_seals()));
        let (changed_at, current) = seals.await.unwrap_or_default();
        let changed_at = changed_at.map(|time| timestamp(time.0));
        is_due(newest, self.creator.now(), self.backups.interval, changed_at)
            || self.lacks_a_seal(newest, current).await
    }

    /// Whether the backup of `time` lacks one of the `current` seals. Shares and passphrases are stored some
    /// time after their creation, so a later backup can lack them. An unreadable backup lacks none.
    async fn lacks_a_seal(&mut self, time: Timestamp, mut current: Vec<Seal>) -> bool {
        current.retain(|seal| seal.provider() != Provider::File);
        if current.is_empty() {
            return false;
        }
        if self.carried.as_ref().is_none_or(|(known, _)| *known != time) {
            let head = self.backups.store.head(time).await.ok();
            self.carried = head.and_then(|head| Some((time, seals_in(&head).ok()?)));
        }
        self.carried.as_ref().is_some_and(|(_, carried)| {
            let is_carried = |seal: &Seal| carried.iter().any(|other| other.name == seal.name);
            !current.iter().all(is_carried)
        })
    }
}

/// Whether the backup of `newest` is as old as the interval, or may predate the last change of the seals.
fn is_due(
    newest: Timestamp,
    now: Timestamp,
    interval: Duration,
    seals_changed_at: Option<Timestamp>,
) -> bool {
    // The current second is excluded, because a backup's name has no fraction of a second.
    let since_newest = newest.as_second()..now.as_second();
    now.duration_since(newest).unsigned_abs() >= interval
        || seals_changed_at.is_some_and(|time| since_newest.contains(&time.as_second()))
}

/// Returns the pause after a failure that follows `earlier_failures` others, before its cap is applied.
fn retry_delay(earlier_failures: u32) -> Duration {
    match earlier_failures.checked_sub(1) {
        None => Duration::ZERO,
        Some(doublings) => POLL_INTERVAL.saturating_mul(2_u32.saturating_pow(doublings)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn at(time: &str) -> Timestamp {
        format!("2026-03-01T{time}Z").parse().unwrap()
    }

    #[test]
    fn backup_is_due_exactly_after_the_interval() {
        for (now, expected) in [
            ("10:00:00", false),
            ("10:59:59.999", false),
            ("11:00:00", true),
            ("23:00:00", true),
        ] {
            assert_eq!(is_due(at("10:00:00"), at(now), HOUR, None), expected, "{now}");
        }
    }

    /// A change in the second of the newest backup may have followed it. One in the current second waits, so
    /// that the next backup is certain to be later.
    #[test]
    fn change_of_seals_makes_a_backup_due_in_the_next_second() {
        for (changed, expected) in [
            ("09:59:59.999", false),
            ("10:00:00.500", true),
            ("10:04:59.999", true),
            ("10:05:00.100", false),
            ("10:30:00", false),
        ] {
            let is_due = is_due(at("10:00:00"), at("10:05:00.900"), HOUR, Some(at(changed)));
            assert_eq!(is_due, expected, "{changed}");
        }
    }

    #[test]
    fn retry_delay_doubles_up_to_its_cap() {
        let delay_s = |failures| retry_delay(failures).min(RETRY_DELAY_MAX).as_secs();
        let delays = [0, 1, 2, 3, 6, 7, u32::MAX].map(delay_s);
        assert_eq!(delays, [0, 5, 10, 20, 160, 300, 300]);
    }
}
