//! Checks that a running node could open its data files again. It keeps them open, so it would not otherwise
//! notice that one has been replaced, or has another owner or mode.

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access, geteuid};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const LOG_FILE: &str = "log.redb";

/// The subfolder of the audit trail with its chain of changes, which a start also opens.
const CHANGES_FOLDER: &str = "changes";

/// The entries of the data folder that a start needs. A node can do without its image, and the snapshot, the
/// seals and the certificates have their own checks.
const NEEDED_ENTRIES: [&str; 4] = [LOG_FILE, "lock", "reserve", "snapshots"];

/// The most inaccessible files that are reported.
const REPORTED_FILES_MAX: usize = 20;

/// The data folder and the audit trail of a running node.
pub(super) struct DataFiles {
    data_folder: PathBuf,
    audit_folder: PathBuf,
    /// The inode of the log that the node has open.
    log_inode: Option<u64>,
}

impl DataFiles {
    /// Remembers which file is the log. The node must already have opened it.
    pub(super) fn new(data_folder: PathBuf, audit_folder: PathBuf) -> Self {
        Self {
            log_inode: inode(&data_folder.join(LOG_FILE)),
            data_folder,
            audit_folder,
        }
    }

    /// Returns what would prevent the next start. Blocks on disk I/O.
    pub(super) fn problems(&self) -> Vec<String> {
        let mut paths = vec![self.data_folder.clone()];
        paths.extend(NEEDED_ENTRIES.map(|name| self.data_folder.join(name)));
        paths.extend(chain_paths(&self.audit_folder));
        paths.extend(chain_paths(&self.audit_folder.join(CHANGES_FOLDER)));

        let inaccessible = paths.iter().filter_map(|path| access_problem(path));
        let mut problems = Vec::from_iter(self.replaced_log());
        problems.extend(inaccessible.take(REPORTED_FILES_MAX));
        problems.extend(owner_problem(&self.data_folder));
        problems
    }

    fn replaced_log(&self) -> Option<String> {
        let path = self.data_folder.join(LOG_FILE);
        if inode(&path)? == self.log_inode? {
            return None;
        }
        Some(format!(
            "{} is no longer the file that the node writes; move the original back, or replace the node",
            path.display()
        ))
    }
}

fn inode(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().map(|metadata| metadata.ino())
}

/// Lists the folder and the files of one chain of the audit trail.
fn chain_paths(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths = vec![folder.to_owned()];
    paths.extend(
        entries
            .map(|entry| entry.path())
            .filter(|path| is_trail_file(path)),
    );
    paths
}

/// Whether the audit trail has written this file. The names of its segments and indexes are numbers.
fn is_trail_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let stem = name.split('.').next().unwrap_or_default();
    stem.parse::<u64>().is_ok() || name == "active.journal" || name == "reserve"
}

/// Asks the kernel instead of opening the file, because closing it again could release the node's locks.
fn access_problem(path: &Path) -> Option<String> {
    // A start only reads the compressed segments of the audit trail and their indexes.
    let is_closed = path
        .extension()
        .is_some_and(|kind| kind == "lz4" || kind == "index");
    let mut needed = AccessFlags::R_OK;
    needed.set(AccessFlags::W_OK, !is_closed);
    needed.set(AccessFlags::X_OK, path.is_dir());

    match access(path, needed) {
        // A start creates what is missing, except for the log, which the check of the configuration finds.
        Ok(()) | Err(Errno::ENOENT) => None,
        Err(error) => Some(format!(
            "cannot open {} ({}); the node's user (uid {}) must be able to read and write it",
            path.display(),
            error.desc(),
            geteuid()
        )),
    }
}

/// A start sets the mode of the data folder, which only its owner and privileged users may do.
fn owner_problem(folder: &Path) -> Option<String> {
    let metadata = fs::metadata(folder).ok()?;
    if metadata.uid() == geteuid().as_raw() {
        return None;
    }

    let error = fs::set_permissions(folder, metadata.permissions()).err()?;
    Some(format!(
        "cannot set the permissions of {}: {error}; it must belong to the node's user (uid {})",
        folder.display(),
        geteuid()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_of_both_audit_chains_are_checked() {
        let data = tempfile::tempdir().unwrap();
        let audit = data.path().join("audit");
        fs::create_dir_all(audit.join(CHANGES_FOLDER)).unwrap();
        let files = DataFiles::new(data.path().to_owned(), audit.clone());
        assert!(files.problems().is_empty());

        // Not even root can open a link to itself.
        for name in ["1.jsonl", "changes/1.jsonl"] {
            std::os::unix::fs::symlink("1.jsonl", audit.join(name)).unwrap();
        }
        assert_eq!(files.problems().len(), 2);
    }
}
