//! Temporary folders that are removed when a test passes and kept when it fails.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The temporary folder of one test.
///
/// Unless the test calls [`Scratch::passed`], the folder is kept and its path is printed. This preserves the
/// logs whether the test panics, returns an error or is interrupted.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
    passed: bool,
}

impl Scratch {
    /// Creates a folder in `CONCORD_TEST_DIR`, or in the system's temporary folder if that is not set.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn new(test: &str) -> anyhow::Result<Self> {
        let below = std::env::var_os("CONCORD_TEST_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
        let path = below.join(format!(
            "concord-{test}-{}-{:08x}",
            std::process::id(),
            rand::random::<u32>()
        ));
        Self::at(path)
    }

    /// Uses the folder `path`, and creates it if necessary.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn at(path: PathBuf) -> anyhow::Result<Self> {
        crate::files::private_folder(&path)?;
        Ok(Self { path, passed: false })
    }

    /// Marks the test as passed, so that the folder is removed on drop.
    pub fn passed(&mut self) {
        self.passed = true;
    }

    /// The folder's path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if !self.passed {
            eprintln!("the cluster's files and logs are kept in {}", self.path.display());
        } else if let Err(error) = std::fs::remove_dir_all(&self.path) {
            eprintln!("cannot remove {}: {error}", self.path.display());
        }
    }
}

/// Copies a folder with its owners, modes and times.
pub fn copy_folder(from: &Path, to: &Path) -> anyhow::Result<()> {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status()?;
    anyhow::ensure!(copied.success(), "cp of {} failed", from.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Scratch;

    #[test]
    fn folder_is_removed_only_if_the_test_passed() {
        let failed = Scratch::new("failed").expect("the folder should be created");
        let kept = failed.path().to_owned();
        drop(failed);
        assert!(kept.is_dir());
        let again = Scratch {
            path: kept.clone(),
            passed: true,
        };
        drop(again);
        assert!(!kept.exists());
    }
}
