//! Scheduled backups: the leader writes them to the configured folder or bucket and deletes the oldest ones.

use super::create::BackupCreator;
use super::seals_in;
use super::store::{BackupStore, StoreError, StoredBackup, timestamp};
use jiff::Timestamp;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::object_stores::{Purpose, StoreHealth};
use kms_seal::{Provider, Seal};
use metrics::gauge;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

/// How often the node checks whether a backup is due.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// How often a bucket is listed while no backup is due. Providers charge for each listing.
const BUCKET_LIST_INTERVAL: Duration = Duration::from_secs(30);

/// The longest delay after a failed backup. The delay doubles up to this cap, so that a backup follows soon
/// after a full disk is cleared.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

/// The timeout for reading the state to back up.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a backup waits for the one that the node is already writing.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);

/// A node's access to its region's stored backups, which the schedule and operators' requests share.
pub struct Backups {
    store: BackupStore,
    interval: Duration,
    keep: usize,
    /// The time of the newest backup that the node knows of.
    newest: watch::Sender<Option<Timestamp>>,
    age_s: Mutex<Option<f64>>,
    /// Held while a backup is written.
    writing: tokio::sync::Mutex<()>,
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
        }))
    }

    /// Returns the age in seconds of the newest backup, as the schedule last measured it: infinite if there
    /// is no backup, and `None` before the first measurement. It does not access the store, which may hang.
    pub fn age_s(&self) -> Option<f64> {
        *self.age_s.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates backups when they are due, and updates the age metric. The metric is updated independently, so
    /// it keeps growing while the store hangs.
    pub async fn run_schedule(self: Arc<Self>, creator: BackupCreator, health: StoreHealth) {
        let mut newest = self.newest.subscribe();
        let report_age = async {
            loop {
                drop(tokio::time::timeout(POLL_INTERVAL, newest.changed()).await);
                let age = newest
                    .borrow()
                    .map(|newest| now(&creator.clock).duration_since(newest).as_secs_f64());
                let age_s = age.unwrap_or(f64::INFINITY);
                *self.age_s.lock().unwrap_or_else(PoisonError::into_inner) = Some(age_s);
                gauge!("kms_backup_age_seconds").set(age_s);
            }
        };
        let schedule = Schedule {
            backups: &self,
            creator: &creator,
            listed_at: None,
            carried: None,
            must_prune: false,
        };
        tokio::join!(Box::pin(schedule.run(&health)), report_age);
    }

    /// Writes a backup that contains every acknowledged change, after any that this node is already writing.
    pub async fn write(&self, creator: &BackupCreator) -> Result<StoredBackup, StoreError> {
        let busy = |_| StoreError::Other("another backup is still being written".to_owned());
        let turn = tokio::time::timeout(TURN_TIMEOUT, self.writing.lock());
        let _writing = turn.await.map_err(busy)?;
        // Names have no fraction of a second.
        if self.newest().map(Timestamp::as_second) == Some(now(&creator.clock).as_second()) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let time = Timestamp::from_second(now(&creator.clock).as_second()).unwrap_or(Timestamp::MAX);
        let pieces = creator.begin(Instant::now() + READ_TIMEOUT).await;
        let pieces = pieces.map_err(|error| StoreError::Other(error.to_string()))?;
        let written = self.store.write(pieces, time).await?;
        self.newest.send_replace(Some(time));
        tracing::info!(file = %written.location, "the region was backed up");
        Ok(written)
    }

    /// Deletes all but the newest `keep` backups.
    pub async fn prune(&self, creator: &BackupCreator) -> Result<(), StoreError> {
        let reader = creator.clone();
        let has_seals = tokio::task::spawn_blocking(move || !reader.current_seals().is_empty());
        // A backup without seals may be impossible to open, so it must not displace others.
        if !has_seals.await.unwrap_or(false) {
            tracing::error!("keeping all older backups, because this node has lost its seals");
            return Ok(());
        }
        self.store.prune(now(&creator.clock), self.keep).await
    }

    fn newest(&self) -> Option<Timestamp> {
        *self.newest.borrow()
    }
}

/// Returns the current time, which follows the region's time if this node's clock is wrong.
fn now(clock: &Clock) -> Timestamp {
    timestamp(clock.now().0)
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
    /// The time and the seals of the backup whose header was read last.
    carried: Option<(Timestamp, Vec<Seal>)>,
    /// Whether the backups that the last one displaced are still to be deleted.
    must_prune: bool,
}

impl Schedule<'_> {
    async fn run(mut self, health: &StoreHealth) {
        let location = self.backups.store.location().clone();
        let mut failures = 0;
        let mut tick = tokio::time::interval(POLL_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            let (error, delay_max) = match self.round().await {
                Ok(()) => {
                    failures = 0;
                    if location.is_bucket() {
                        health.succeeded(Purpose::Backup);
                    }
                    continue;
                }
                Err(Failed::List(error)) => (error, BUCKET_LIST_INTERVAL),
                Err(Failed::Write(error)) => {
                    tracing::error!(%location, %error, "the scheduled backup failed");
                    (error, RETRY_DELAY_MAX)
                }
                Err(Failed::Prune(error)) => {
                    tracing::error!(%error, "cannot delete old backups");
                    (error, RETRY_DELAY_MAX)
                }
            };
            // A folder that cannot be used shows as a missing or old backup instead.
            if location.is_bucket() && matches!(error, StoreError::Store(_)) {
                health.failed(Purpose::Backup, &error);
            }
            self.listed_at = None;
            tokio::time::sleep(retry_delay(failures).min(delay_max)).await;
            failures = failures.saturating_add(1);
        }
    }

    async fn round(&mut self) -> Result<(), Failed> {
        let is_recent = |at: Instant| at.elapsed() < BUCKET_LIST_INTERVAL;
        let is_known = self.backups.store.location().is_bucket() && self.listed_at.is_some_and(is_recent);
        // A backup that seems due may have been written by another node since the last listing.
        if !is_known || self.must_write().await {
            self.find_newest().await.map_err(Failed::List)?;
            if self.must_write().await {
                self.backups.write(self.creator).await.map_err(Failed::Write)?;
                self.must_prune = true;
            }
        }
        if self.must_prune && self.is_writer() {
            self.backups.prune(self.creator).await.map_err(Failed::Prune)?;
        }
        self.must_prune = false;
        Ok(())
    }

    async fn find_newest(&mut self) -> Result<(), StoreError> {
        let store = &self.backups.store;
        let times = match store.times_until(now(&self.creator.clock)).await {
            // A missing folder has no backups. The next one creates it, or reports why it cannot.
            Err(_) if !store.location().is_bucket() => Vec::new(),
            times => times?,
        };
        self.backups.newest.send_replace(times.last().copied());
        self.listed_at = Some(Instant::now());
        Ok(())
    }

    fn is_writer(&self) -> bool {
        self.creator.raft.is_leader() && self.creator.is_state_current()
    }

    /// Whether this node is the writer, and the newest backup is older than the interval, the root key or a
    /// seal.
    async fn must_write(&mut self) -> bool {
        // An operator's request may be writing a backup right now.
        if !self.is_writer() || self.backups.writing.try_lock().is_err() {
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
        is_due(
            newest,
            now(&self.creator.clock),
            self.backups.interval,
            changed_at,
        ) || self.lacks_a_seal(newest, current).await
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
