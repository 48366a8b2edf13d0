//! The root key files and shares that the operator keeps. Attempts that were interrupted leave some that open nothing.

use super::terminal::ATTEMPT;
use kms_harness::files::{private_folder, write_private};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Where a root key file has the key's id. See docs/reference/formats.md.
const ID_BYTES: Range<usize> = 10..26;

/// One region's folder of secrets.
pub(super) struct Safe(PathBuf);

impl Safe {
    pub(super) fn of(installation: &Path, region: &str) -> Self {
        Self(installation.join("safe").join(region))
    }

    /// Stores the root key that `kmsctl setup` has generated.
    pub(super) fn keep_first_key(&self, file: &Path) -> anyhow::Result<()> {
        private_folder(&self.0)?;
        write_private(&self.first_key(), &fs::read(file)?)
    }

    pub(super) fn first_key(&self) -> PathBuf {
        self.0.join("0.key")
    }

    /// Returns the option with which a command stores a new root key.
    pub(super) fn key_file_out(&self) -> String {
        format!(" --key-file-out {}/{ATTEMPT}.key", self.0.display())
    }

    /// Returns the option with which a command stores new shares.
    pub(super) fn shares_out(&self) -> String {
        format!(" --shares-out {}/{ATTEMPT}", self.0.display())
    }

    /// Returns the file of the root key with this id.
    pub(super) fn key_file(&self, id: &str) -> Option<PathBuf> {
        let id_in = |file: &Path| {
            let bytes = fs::read(file).ok()?;
            Some(String::from_iter(
                bytes.get(ID_BYTES)?.iter().map(|byte| format!("{byte:02x}")),
            ))
        };
        newest_first(&self.0).find(|file| id_in(file).is_some_and(|found| found == id))
    }

    /// Returns the options that present the newest shares of the root key with this id.
    pub(super) fn share_files(&self, id: &str) -> Option<String> {
        newest_first(&self.0).find_map(|folder| {
            let names_key = |file: &PathBuf| fs::read_to_string(file).is_ok_and(|text| text.contains(id));
            let files = newest_first(&folder).filter(names_key);
            let options = String::from_iter(files.map(|file| format!(" --share-file {}", file.display())));
            (!options.is_empty()).then_some(options)
        })
    }
}

fn newest_first(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort();
    paths.into_iter().rev()
}
