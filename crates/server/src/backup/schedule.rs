//! Scheduled backups: the leader writes them to the configured folder and deletes the oldest ones.

use super::create::{BackupCreator, Pieces};
use super::seals_in;
use crate::clock::Clock;
use crate::config::{Backup, Config};
use jiff::Timestamp;
use kms_seal::{Provider, Seal};
use metrics::gauge;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

/// How often the node checks whether a backup is due.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The longest delay after a failed backup. The delay doubles up to this cap, so that a backup follows soon
/// after a full disk is cleared.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

/// The timeout for reading the state to back up.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

const EXTENSION: &str = ".backup";

/// The format of the UTC time in a file name.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// The age in seconds of the newest backup, as the schedule last measured it: infinite if there is no backup.
/// Status calls read this instead of the folder, whose mount may hang.
#[derive(Clone, Default)]
pub(crate) struct BackupAge(Arc<Mutex<Option<f64>>>);

impl BackupAge {
    /// Returns the age, or `None` before the first measurement.
    pub(crate) fn seconds(&self) -> Option<f64> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, seconds: f64) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(seconds);
        gauge!("kms_backup_age_seconds").set(seconds);
    }
}

/// The backups of one region in a folder.
#[derive(Clone)]
struct BackupFolder {
    folder: PathBuf,
    prefix: String,
    node_id: u64,
    create_folder: bool,
}

impl BackupFolder {
    fn new(config: &Config, backup: &Backup) -> Self {
        Self {
            folder: backup.folder.clone(),
            prefix: format!("{}-{}-", config.cluster, config.region),
            node_id: config.node_id,
            create_folder: backup.create_folder,
        }
    }

    /// Lists this region's backups, oldest first, with the time from each file name. Ignores backups dated
    /// after `now`, which a wrong clock produced.
    fn list_until(&self, now: Timestamp) -> io::Result<Vec<(Timestamp, PathBuf)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            let time = name
                .and_then(|name| name.strip_prefix(&self.prefix)?.strip_suffix(EXTENSION))
                .and_then(|time| Timestamp::strptime(format!("{TIME}%z"), format!("{time}+0000")).ok());
            found.extend(time.filter(|time| *time <= now).map(|time| (time, path)));
        }
        found.sort();
        Ok(found)
    }

    /// Returns the time of the newest backup.
    fn newest(&self, now: Timestamp) -> Option<Timestamp> {
        Some(self.list_until(now).ok()?.pop()?.0)
    }

    /// Returns the seals that the newest backup carries, or `None` if it cannot be read.
    fn newest_seals(&self, now: Timestamp) -> Option<Vec<Seal>> {
        let file = File::open(self.list_until(now).ok()?.pop()?.1).ok()?;
        seals_in(kms_backup::Reader::open(io::BufReader::new(file)).ok()?.head()).ok()
    }

    /// Creates the folder if it is missing and that is allowed. A missing folder often means a missing mount.
    fn ensure_folder(&self) -> io::Result<()> {
        if self.folder.try_exists()? {
            return Ok(());
        }
        if !self.create_folder {
            let reason = "the folder does not exist, and backup.create_folder is false: mount or create it";
            return Err(io::Error::new(io::ErrorKind::NotFound, reason));
        }
        tracing::warn!(
            folder = %self.folder.display(),
            "creating the missing backup folder; if a mount is absent, backups now go to the local disk. \
             Set backup.create_folder = false to prevent that"
        );
        fs::create_dir_all(&self.folder)
    }

    /// Writes a backup, and then deletes all but the newest `keep`. The file gets its final name only when it
    /// is complete and durable.
    fn write(&self, mut pieces: Pieces, now: Timestamp, keep: usize) -> io::Result<PathBuf> {
        self.ensure_folder()?;
        let path = self
            .folder
            .join(format!("{}{}{EXTENSION}", self.prefix, now.strftime(TIME)));
        // Each node reuses one temporary name, so a file left by a crash is overwritten.
        let unfinished = self
            .folder
            .join(format!("{}unfinished-{}", self.prefix, self.node_id));
        let written = write_all(&unfinished, &mut pieces).and_then(|()| fs::rename(&unfinished, &path));
        if let Err(error) = written {
            // The file may not exist. If removing it fails, the next backup overwrites it.
            let _ = fs::remove_file(&unfinished);
            return Err(error);
        }
        File::open(&self.folder)?.sync_all()?;
        let backups = self.list_until(now)?;
        for (_, old) in backups.iter().take(backups.len().saturating_sub(keep)) {
            fs::remove_file(old)?;
        }
        Ok(path)
    }
}

fn write_all(path: &Path, pieces: &mut Pieces) -> io::Result<()> {
    use std::os::unix::fs::OpenOptionsExt;
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    let mut writer = kms_backup::PeriodicSyncWriter::new(&file);
    while let Some(piece) = pieces.blocking_recv() {
        writer.write_all(&piece.map_err(io::Error::other)?)?;
    }
    file.sync_all()
}

/// Returns the current time, which follows the region's time if this node's clock is wrong.
fn now(clock: &Clock) -> Timestamp {
    let now = i64::try_from(clock.now().0).unwrap_or(i64::MAX);
    Timestamp::from_millisecond(now).unwrap_or(Timestamp::MAX)
}

/// Creates backups when they are due, and updates the backup age metric. Returns immediately if backups are
/// not configured.
///
/// The metric is updated independently, so it keeps growing if the folder is on a hung network mount. Such a
/// mount blocks only one thread.
pub(crate) async fn run_schedule(creator: BackupCreator, config: Config, reported: BackupAge) {
    let Some(backup) = &config.backup else {
        return;
    };
    let (found, mut newest) = watch::channel(None);
    let report_age = async {
        loop {
            drop(tokio::time::timeout(POLL_INTERVAL, newest.changed()).await);
            let age = newest
                .borrow()
                .map(|newest| now(&creator.clock).duration_since(newest).as_secs_f64());
            reported.set(age.unwrap_or(f64::INFINITY));
        }
    };
    tokio::join!(create_when_due(&creator, &config, backup, &found), report_age);
}

/// Creates a backup whenever the newest one is older than the interval, the root key or a seal, while this
/// node is the leader and the region is not fenced.
async fn create_when_due(
    creator: &BackupCreator,
    config: &Config,
    backup: &Backup,
    found: &watch::Sender<Option<Timestamp>>,
) {
    let interval = Duration::from_secs(u64::from(backup.every_h) * 3_600);
    let mut pause = Duration::ZERO;
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let (backups, now) = (BackupFolder::new(config, backup), now(&creator.clock));
        let listed = backups.clone();
        let newest = tokio::task::spawn_blocking(move || listed.newest(now))
            .await
            .ok()
            .flatten();
        found.send_replace(newest);
        // A fenced region's state is stale. Its backup would look like the newest one, and could displace a
        // better one.
        let serves = creator
            .raft
            .view()
            .state
            .region()
            .is_some_and(|region| !region.fenced);
        if !(serves && creator.raft.is_leader()) {
            continue;
        }
        if let Some(newest) = newest
            && now.duration_since(newest).unsigned_abs() < interval
            && !is_outdated(creator, &backups, newest, now).await
        {
            continue;
        }
        let created = match creator.begin(Instant::now() + READ_TIMEOUT).await {
            Ok(pieces) => {
                let (creator, keep) = (creator.clone(), backup.keep);
                let writing = tokio::task::spawn_blocking(move || {
                    // A backup without seals may be impossible to open, so it must not displace others.
                    if creator.current_seals().is_empty() {
                        tracing::error!("keeping all older backups, because this node has lost its seals");
                        return backups.write(pieces, now, usize::MAX);
                    }
                    backups.write(pieces, now, keep)
                });
                let written = writing
                    .await
                    .map_err(io::Error::other)
                    .and_then(|written| written);
                written.map_err(|error| error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        match created {
            Ok(file) => {
                found.send_replace(Some(now));
                pause = Duration::ZERO;
                tracing::info!(file = %file.display(), "the region was backed up");
            }
            Err(error) => {
                tracing::error!(folder = %backup.folder.display(), %error, "the scheduled backup failed");
                tokio::time::sleep(pause).await;
                pause = RETRY_DELAY_MAX.min(POLL_INTERVAL.max(pause * 2));
            }
        }
    }
}

/// Whether the newest backup, which was written at `newest`, predates the root key or lacks one of its seals.
async fn is_outdated(
    creator: &BackupCreator,
    backups: &BackupFolder,
    newest: Timestamp,
    now: Timestamp,
) -> bool {
    let (creator, backups) = (creator.clone(), backups.clone());
    let checked = tokio::task::spawn_blocking(move || {
        let changed = creator.seals_changed_at();
        let second = changed.and_then(|time| i64::try_from(time.0 / 1_000).ok());
        // The current second is excluded, because a backup's name has no fraction of a second.
        if second.is_some_and(|second| (newest.as_second()..now.as_second()).contains(&second)) {
            return true;
        }
        // Shares and passphrases are stored some time after their creation, so a later backup can lack them.
        let mut current = creator.current_seals();
        current.retain(|seal| seal.provider() != Provider::File);
        let lacks_one = |carried: Vec<Seal>| {
            let is_carried = |seal: &Seal| carried.iter().any(|other| other.name == seal.name);
            !current.iter().all(is_carried)
        };
        !current.is_empty() && backups.newest_seals(now).is_some_and(lacks_one)
    });
    checked.await.unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(day: u8) -> Timestamp {
        format!("2026-03-{day:02}T10:00:00Z").parse().unwrap()
    }

    fn backups(folder: &Path, region: &str) -> BackupFolder {
        BackupFolder {
            folder: folder.to_owned(),
            prefix: format!("concord-{region}-"),
            node_id: 1,
            create_folder: true,
        }
    }

    fn write(backups: &BackupFolder, day: u8, keep: usize) -> io::Result<PathBuf> {
        let (pieces, receiver) = tokio::sync::mpsc::channel(1);
        pieces.try_send(Ok(vec![day])).unwrap();
        drop(pieces);
        backups.write(receiver, at(day), keep)
    }

    #[test]
    fn region_counts_and_removes_only_its_own_backups() {
        let folder = tempfile::tempdir().unwrap();
        let (short, long) = (backups(folder.path(), "eu"), backups(folder.path(), "eu-west"));
        for day in 1..=3 {
            write(&long, day + 5, 2).unwrap();
            write(&short, day, 2).unwrap();
        }
        assert_eq!(short.newest(at(4)), Some(at(3)));
        for backups in [&short, &long] {
            assert_eq!(backups.list_until(at(20)).unwrap().len(), 2);
        }
    }

    #[test]
    fn backup_dated_in_the_future_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let backups = backups(folder.path(), "eu");
        let wrong = write(&backups, 25, 2).unwrap();
        assert_eq!(backups.newest(at(3)), None);
        for day in 1..=3 {
            write(&backups, day, 2).unwrap();
        }
        assert_eq!(backups.newest(at(3)), Some(at(3)));
        assert_eq!(backups.list_until(at(3)).unwrap().len(), 2);
        assert!(wrong.exists());
    }
}
