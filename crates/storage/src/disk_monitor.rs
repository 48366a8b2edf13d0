//! Detects a disk that hangs or crawls. Such a disk returns no error, so the only sign is the time that its
//! writes take.
//!
//! Each write is timed on the thread that makes it, so a busy async runtime does not look like a slow disk.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use crate::error::StorageError;

/// The pause between two probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// A write that has been in progress for this long is hung. A probe may begin [`PROBE_INTERVAL`] after the
/// disk's last response, so a hung disk is detected within three seconds.
const HUNG_AFTER: Duration = Duration::from_millis(2_500);

/// Times the writes of one thread.
#[derive(Debug, Default)]
pub struct WriteTimer(Mutex<WriteTimes>);

#[derive(Debug, Default)]
struct WriteTimes {
    /// When the write in progress began.
    began: Option<Instant>,
    /// How long the last completed write took.
    last: Duration,
}

impl WriteTimer {
    /// Runs and times a write or a sync.
    pub fn time<T>(&self, write: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        self.times().began = Some(began);
        let result = write();
        *self.times() = WriteTimes {
            began: None,
            last: began.elapsed(),
        };
        result
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.in_progress_for() >= HUNG_AFTER
    }

    fn in_progress_for(&self) -> Duration {
        self.times().began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    fn times(&self) -> MutexGuard<'_, WriteTimes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Watches the disk of one folder. It observes the folder's writer, and probes the disk with writes of its
/// own, because the writer may be idle. Dropping the monitor ends the probes.
#[derive(Debug)]
pub struct DiskMonitor {
    folder: PathBuf,
    writer: Arc<WriteTimer>,
    probe: Arc<WriteTimer>,
    /// The thread is not joined, because it may be waiting for the disk.
    _stop: mpsc::Sender<()>,
}

impl DiskMonitor {
    /// Starts to probe the disk of `folder`. `writer` times the folder's real writes.
    ///
    /// # Errors
    /// [`StorageError::Io`] if the probing thread cannot start.
    pub fn start(folder: &Path, writer: Arc<WriteTimer>) -> Result<Self, StorageError> {
        let (stop, stopped) = mpsc::channel();
        let monitor = Self {
            folder: folder.to_owned(),
            writer,
            probe: Arc::default(),
            _stop: stop,
        };
        let folder = folder.to_owned();
        let timer = Arc::clone(&monitor.probe);
        let probe_until_stopped = move || {
            let mut file = None;
            while stopped.recv_timeout(PROBE_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                // A disk that returns an error is responding. The writer handles full and failing disks.
                file = timer.time(|| probe(&folder, file.take())).ok();
            }
        };
        let thread = std::thread::Builder::new().name("kms-disk-probe".to_owned());
        thread
            .spawn(probe_until_stopped)
            .map_err(StorageError::io("cannot start the thread that probes the disk"))?;
        Ok(monitor)
    }

    /// Returns the duration of the last probe, or of a write in progress if that is longer.
    pub fn latency(&self) -> Duration {
        let in_progress = self.probe.in_progress_for().max(self.writer.in_progress_for());
        in_progress.max(self.probe.times().last)
    }

    /// Describes the problem while the disk hangs.
    pub fn problem(&self) -> Option<String> {
        (self.probe.is_hung() || self.writer.is_hung())
            .then(|| format!("the disk of {} does not complete writes", self.folder.display()))
    }
}

/// Writes and syncs one byte, and returns the file for the next probe. The file has no name, so it never
/// appears in the folder or in a copy of it.
fn probe(folder: &Path, file: Option<File>) -> io::Result<File> {
    let file = file.map_or_else(|| tempfile::tempfile_in(folder), Ok)?;
    file.write_all_at(&[1], 0)?;
    file.sync_data()?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfinished_write_is_a_problem_until_it_completes() {
        let monitor = DiskMonitor {
            folder: "/data".into(),
            writer: Arc::default(),
            probe: Arc::default(),
            _stop: mpsc::channel().0,
        };
        for timer in [&monitor.writer, &monitor.probe] {
            timer.time(|| {
                timer.times().began = Instant::now().checked_sub(HUNG_AFTER);
                let problem = monitor.problem().unwrap();
                assert_eq!(problem, "the disk of /data does not complete writes");
                assert!(monitor.latency() >= HUNG_AFTER);
            });
            assert_eq!(monitor.problem(), None);
        }
    }

    #[test]
    fn probe_writes_without_adding_a_name_to_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let file = probe(folder.path(), None).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 1);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
