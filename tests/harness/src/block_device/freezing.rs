//! Freezes the file system of a [`BlockDevice`], so that writes to it hang instead of failing.

use super::BlockDevice;
use crate::namespace::IDENTITY_FILE;
use anyhow::Context;
use nix::sys::stat::{major, minor};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Freezes the file system of its working folder, and thaws it for a moment every `$1` seconds. It thaws it
/// finally when its standard input is closed, which also happens if the test is killed. Working in the
/// folder prevents an unmount, after which the same path would name the file system below.
const FREEZER: &str = r#"
    trap '' HUP INT PIPE TERM
    while fsfreeze --freeze .; do
        echo
        read -r -t "$1"
        status=$?
        fsfreeze --unfreeze . || exit
        [ $status -gt 128 ] || exit 0
        sleep 0.003
    done
    exit 1
"#;

/// How a disk delays writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stall {
    /// No write completes.
    Frozen,
    /// Writes complete only during a few milliseconds every 1.5 seconds.
    Crawling,
}

/// A stalled file system, which is thawed on drop. A process that writes to it cannot exit until then.
#[derive(Debug)]
#[must_use]
pub struct Stalled {
    folder: PathBuf,
    freezer: Child,
}

impl BlockDevice {
    /// Stalls the file system, and returns once it is frozen.
    ///
    /// # Errors
    /// Fails if the folder is not on this device, or if `fsfreeze` fails.
    pub fn stall(&self, stall: Stall) -> anyhow::Result<Stalled> {
        ensure_backed_by(&self.folder, &self.image)?;
        let period_s = match stall {
            Stall::Frozen => "86400",
            Stall::Crawling => "1.5",
        };
        let freezer = Command::new("flock")
            .args([
                "--shared",
                IDENTITY_FILE,
                "bash",
                "-c",
                FREEZER,
                "freezer",
                period_s,
            ])
            .current_dir(&self.folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .context("cannot run flock")?;
        let mut stalled = Stalled {
            folder: self.folder.clone(),
            freezer,
        };
        let output = stalled.freezer.stdout.as_mut().context("no standard output")?;
        output
            .read_exact(&mut [0])
            .with_context(|| format!("cannot freeze {}", self.folder.display()))?;
        Ok(stalled)
    }
}

impl Drop for Stalled {
    fn drop(&mut self) {
        // Waiting closes the freezer's standard input.
        if !self.freezer.wait().is_ok_and(|status| status.success()) {
            tracing::error!("cannot freeze or thaw {}", self.folder.display());
        }
    }
}

/// Checks that `folder` is on the loop device of `image`. `fsfreeze` would freeze any file system that holds
/// it.
fn ensure_backed_by(folder: &Path, image: &Path) -> anyhow::Result<()> {
    let device = folder.metadata()?.dev();
    let attribute = format!(
        "/sys/dev/block/{}:{}/loop/backing_file",
        major(device),
        minor(device)
    );
    let backing = std::fs::read_to_string(attribute).unwrap_or_default();
    anyhow::ensure!(
        Path::new(backing.trim_end()) == image.canonicalize()?,
        "{} must not be frozen, because it is not a mount of {}",
        folder.display(),
        image.display()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::ensure_backed_by;
    use crate::scratch::Scratch;

    #[test]
    fn folder_that_is_not_a_mount_of_the_image_is_rejected() {
        let mut scratch = Scratch::new("freezing").unwrap();
        let image = scratch.path().join("disk.ext4");
        std::fs::write(&image, "").unwrap();
        let error = ensure_backed_by(scratch.path(), &image).unwrap_err();
        assert!(error.to_string().contains("must not be frozen"), "{error}");
        scratch.passed();
    }
}
