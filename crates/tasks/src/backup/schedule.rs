//! Scheduled backups: the leader writes them to the configured folder or bucket and deletes the oldest ones.

use super::coverage::Examined;
use super::findings::lock;
use super::store::timestamp;
use super::{BackupCreator, Backups, StoreError};
use jiff::Timestamp;
use kms_object_store::ErrorKind;
use kms_platform::object_stores::{Purpose, StoreHealth};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How often the node checks whether a backup is due.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The longest delay after a failed backup. The delay doubles up to this cap, so that a backup follows soon
/// after a full disk is cleared.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

/// The number of repairs in a row after which the pause between them doubles, up to an hour. A store that damages
/// every file would otherwise be filled with backups.
const PROMPT_REPAIRS_MAX: u32 = 6;
const REPAIR_DELAY_MAX: Duration = Duration::from_secs(3_600);

pub(super) async fn run(backups: &Backups, health: &StoreHealth) {
    let schedule = Schedule {
        backups,
        creator: &backups.creator,
        listed_at: None,
        is_requested: false,
        repairs: 0,
        repaired_at: Instant::now(),
    };
    schedule.run(health).await;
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
    /// Whether another task has found that a full backup may be needed.
    is_requested: bool,
    /// The number of recent backups that replaced a damaged chain, and the time of the last.
    repairs: u32,
    repaired_at: Instant,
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
                Err(Failed::List(error)) => (error, self.backups.list_interval(), false),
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
            self.await_retry(retry_at, is_costly).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Waits until `retry_at`, or until another task requests a backup. The archiver's requests must not
    /// repeat a costly failure every few seconds, so after one they count only if keys are waiting.
    async fn await_retry(&mut self, retry_at: Instant, is_costly: bool) {
        loop {
            let is_requested = self.pause(retry_at - Instant::now()).await;
            if !is_requested || !is_costly {
                return;
            }
            if self.creator.raft.view().state.waiting_material_count() > 0 {
                return;
            }
        }
    }

    /// Waits for `delay`, or until another task requests a backup. Returns whether it did.
    async fn pause(&mut self, delay: Duration) -> bool {
        let is_requested = timeout(delay, self.backups.requested.notified()).await.is_ok();
        self.is_requested |= is_requested;
        is_requested
    }

    async fn round(&mut self) -> Result<(), Failed> {
        let is_known = self
            .listed_at
            .is_some_and(|at| at.elapsed() < self.backups.list_interval());
        let was_requested = std::mem::take(&mut self.is_requested);
        let is_requested = was_requested && self.is_free_to_write();
        // A backup that seems due may have been written by another node since the last listing.
        if !is_known || is_requested || self.must_write().await {
            self.find_newest().await.map_err(Failed::List)?;
            let is_due = self.must_write().await;
            if is_due || is_requested {
                self.write_if_needed(is_due).await?;
            }
        }
        if self.backups.must_prune.load(Ordering::Relaxed) && self.creator.is_writer() {
            self.backups.prune().await.map_err(Failed::Prune)?;
            self.backups.must_prune.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// The examination also keeps a stale or foreign region from writing a backup that is due.
    async fn write_if_needed(&mut self, is_due: bool) -> Result<(), Failed> {
        let raft = &self.creator.raft;
        if self.repaired_at.elapsed() > 2 * REPAIR_DELAY_MAX {
            self.repairs = 0;
        }
        let repair_delay = retry_delay(self.repairs.saturating_sub(PROMPT_REPAIRS_MAX)).min(REPAIR_DELAY_MAX);
        let examined = self.backups.examine().await;
        let is_repair = matches!(examined, Ok(Examined::Damaged | Examined::NoBackup));
        let is_needed = match examined {
            Ok(Examined::Intact(coverage)) => {
                self.must_write().await
                    || coverage.is_too_long(self.creator.now())
                    || (self.creator.is_writer() && !coverage.can_extend(raft, &raft.view()))
            }
            Ok(_) => self.repaired_at.elapsed() >= repair_delay,
            // A store that refuses reads may still keep a backup, but nothing shows that this state is the newest.
            Err(StoreError::Store(error)) if error.kind() != ErrorKind::Unreachable => {
                is_due && !raft.view().state.is_backup_required()
            }
            Err(error) => return Err(Failed::List(error)),
        };
        if is_needed {
            self.backups.write().await.map_err(Failed::Write)?;
            if is_repair {
                self.repairs += 1;
                self.repaired_at = Instant::now();
            }
        }
        Ok(())
    }

    async fn find_newest(&mut self) -> Result<(), StoreError> {
        let store = &self.backups.store;
        let newest = match store.newest_time(self.creator.now()).await {
            // The next backup reports why the folder cannot be used.
            Err(_) if !store.location().is_bucket() => None,
            newest => newest?,
        };
        // A change starts an inspection, because another writer's backup may be from a copy of this region.
        let is_first = self.backups.age_s().is_none();
        self.backups
            .newest
            .send_if_modified(|known| std::mem::replace(known, newest) != newest || is_first);
        self.listed_at = Some(Instant::now());
        Ok(())
    }

    /// Whether this node is the writer, and no operator's request is writing a backup right now.
    fn is_free_to_write(&self) -> bool {
        self.creator.is_writer() && self.backups.writing.try_lock().is_ok()
    }

    /// Whether this node is the writer, and the newest backup is older than the interval, the root key or a
    /// seal.
    async fn must_write(&self) -> bool {
        if !self.is_free_to_write() {
            return false;
        }
        let Some(newest) = self.backups.newest() else {
            return true;
        };
        let creator = self.creator.clone();
        let base = lock(&self.backups.memory).base.clone();
        let seals = tokio::task::spawn_blocking(move || {
            (
                creator.seals_changed_at(),
                base.and_then(|base| creator.seal_missing_from(&base.head)),
            )
        });
        let (changed_at, missing) = seals.await.unwrap_or_default();
        let changed_at = changed_at.map(|time| timestamp(time.0));
        is_due(newest, self.creator.now(), self.backups.interval, changed_at) || missing.is_some()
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
pub(super) fn retry_delay(earlier_failures: u32) -> Duration {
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
