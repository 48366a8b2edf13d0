//! The `[backup]` section, and its relation to `[object_store]`.

use super::{Config, Findings};
use kms_object_store::{Location, Settings, Store};
use serde::Deserialize;
use std::path::PathBuf;

/// The settings for scheduled backups. Exactly one of `folder` and `url` is set.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Backup {
    /// The destination folder. The current leader writes the backups, so all nodes should share it.
    pub folder: Option<PathBuf>,
    /// The destination in a bucket, as `s3://BUCKET/PREFIX`.
    pub url: Option<Location>,
    /// The time between backups, in hours.
    #[serde(default = "Backup::every_h")]
    pub every_h: u32,
    /// The number of backups to keep.
    #[serde(default = "Backup::keep")]
    pub keep: usize,
    /// The time between rehearsals of a restore, in seconds.
    #[serde(default = "Backup::rehearse_every_s")]
    pub rehearse_every_s: u32,
    create_folder: Option<bool>,
}

impl Backup {
    /// Returns the destination.
    pub fn location(&self) -> Location {
        let folder = || Location::Folder(self.folder.clone().unwrap_or_default());
        self.url.clone().unwrap_or_else(folder)
    }

    /// Whether a missing folder is created, with a warning. Otherwise backups fail until it exists.
    pub fn creates_folder(&self) -> bool {
        self.create_folder.unwrap_or(true)
    }

    fn problem(&self) -> Option<(&'static str, &'static str)> {
        Some(match (&self.folder, &self.url) {
            (None, None) => ("backup.folder", "is required unless backup.url is set"),
            (Some(_), Some(_)) => ("backup.url", "cannot be combined with backup.folder"),
            (_, Some(url)) if !url.is_bucket() => (
                "backup.url",
                "must have the form s3://BUCKET/PREFIX; for a folder, set backup.folder",
            ),
            (Some(folder), _) if folder.to_string_lossy().contains("s3://") => {
                ("backup.folder", "must be a path; for a bucket, set backup.url")
            }
            (_, Some(_)) if self.create_folder.is_some() => {
                ("backup.create_folder", "has no effect with backup.url")
            }
            _ if self.every_h == 0 => ("backup.every_h", "must be at least 1"),
            _ if self.keep == 0 => ("backup.keep", "must be at least 1"),
            _ if self.rehearse_every_s == 0 => ("backup.rehearse_every_s", "must be at least 1"),
            _ => return None,
        })
    }

    const fn every_h() -> u32 {
        24
    }

    const fn rehearse_every_s() -> u32 {
        3_600
    }

    const fn keep() -> usize {
        7
    }
}

impl Config {
    /// Prepares access to a folder, or to a bucket on the server of `[object_store]`. It performs no IO.
    ///
    /// # Errors
    /// Fails for a bucket if there is no such section. Validation rules that out for configured locations.
    pub fn open_store(&self, location: &Location) -> kms_object_store::Result<Store> {
        Store::open(location, self.object_store.as_ref())
    }

    /// Returns the first setting that names a bucket.
    fn bucket_setting(&self) -> Option<&'static str> {
        let backups = self.backup.as_ref().and_then(|backup| backup.url.as_ref());
        let locations = [
            ("backup.url", backups),
            ("audit.archive", self.audit.archive.as_ref()),
        ];
        let mut locations = locations.into_iter();
        let found = locations.find(|(_, location)| location.is_some_and(Location::is_bucket));
        found.map(|(setting, _)| setting)
    }

    /// Returns the first problem with `[backup]` or `[object_store]`.
    pub(super) fn backup_problem(&self) -> Option<(&'static str, String)> {
        if let Some((setting, problem)) = self.backup.as_ref().and_then(Backup::problem) {
            return Some((setting, problem.to_owned()));
        }
        match &self.object_store {
            Some(settings) => settings.problem(),
            None => Some((
                self.bucket_setting()?,
                "names a bucket, so the configuration needs an [object_store] section".to_owned(),
            )),
        }
    }

    /// Checks the backup folder and the files of `[object_store]`. The latter never keep a node from starting.
    pub(super) fn check_backup_files(&self, found: &mut Findings) {
        if let Some(Err(error)) = self.object_store.as_ref().map(Settings::check_files) {
            found.warnings.push(format!("object_store: {error}"));
        }
        if self.object_store.is_some() && self.bucket_setting().is_none() {
            let warning =
                "object_store: nothing is written to it; set backup.url or audit.archive to a bucket";
            found.warnings.push(warning.to_owned());
        }
        if let Some(backup) = &self.backup
            && let Some(folder) = backup.folder.as_ref().filter(|folder| !folder.is_dir())
        {
            let missing = format!("backup: the folder {} does not exist", folder.display());
            if backup.creates_folder() {
                found
                    .warnings
                    .push(format!("{missing}, and the first backup will create it"))
            } else {
                found
                    .problems
                    .push(format!("{missing}, and backup.create_folder is false"))
            }
        }
    }
}
