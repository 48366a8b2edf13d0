//! How much of a trail is archived. Retention and the node's status use this.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Keeps the progress for a node that restarts while the store is unreachable. Uploads never rely on this
/// file, so it is not synced.
const FILE: &str = "archived";

/// The progress of a trail's uploads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ArchiveStatus {
    /// The last line that is archived; 0 if there is none.
    pub archived: u64,
    /// The number of lines that wait for their upload.
    pub backlog: u64,
    /// The time up to which the trail is archived, in milliseconds since the Unix epoch.
    pub until_ms: u64,
    /// The number of lines that were deleted before their upload, since the trail was opened.
    pub lost: u64,
}

pub(crate) struct Progress {
    file: PathBuf,
    location: String,
    status: Mutex<ArchiveStatus>,
}

impl Progress {
    /// Loads the progress from a trail's folder. Progress towards another location does not count.
    pub(crate) fn load(folder: &Path, location: &str) -> Self {
        let file = folder.join(FILE);
        let saved = fs::read(&file).ok();
        let saved = saved.and_then(|json| serde_json::from_slice::<(String, u64, u64)>(&json).ok());
        let (_, archived, until_ms) = saved.filter(|(of, ..)| of == location).unwrap_or_default();
        Self {
            file,
            location: location.to_owned(),
            status: Mutex::new(ArchiveStatus {
                archived,
                until_ms,
                ..ArchiveStatus::default()
            }),
        }
    }

    /// Returns the status, except for its backlog.
    pub(crate) fn status(&self) -> MutexGuard<'_, ArchiveStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records how far the archive reaches. Blocks on the disk.
    pub(super) fn save(&self, archived: u64, until_ms: u64) {
        let mut status = self.status();
        status.archived = archived;
        status.until_ms = until_ms;
        drop(status);
        let json = serde_json::json!([self.location, archived, until_ms]);
        if let Err(error) = fs::write(&self.file, json.to_string()) {
            tracing::warn!(%error, "cannot save the progress of the audit archive");
        }
    }
}
