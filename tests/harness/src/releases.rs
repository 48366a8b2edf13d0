//! The `kmsd` programs of earlier releases.

use crate::summary::skipped;
use anyhow::Context;
use std::env::consts::ARCH;
use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the path of `RELEASE-kmsd-ARCHITECTURE.xz` in the folder `CONCORD_RELEASED_PROGRAMS`, or reports
/// a skip.
pub fn released_binary(release: &str) -> Option<PathBuf> {
    let found = std::env::var_os("CONCORD_RELEASED_PROGRAMS")
        .map(|folder| PathBuf::from(folder).join(format!("{release}-kmsd-{ARCH}.xz")))
        .filter(|file| file.is_file());
    if found.is_none() {
        skipped(
            "rolling upgrades",
            &format!("CONCORD_RELEASED_PROGRAMS has no kmsd of {release} for {ARCH}"),
        );
    }
    found
}

pub fn unpack(packed: &Path, to: &Path) -> anyhow::Result<()> {
    let done = Command::new("xz")
        .arg("-dc")
        .arg(packed)
        .stdout(File::create(to)?)
        .status()
        .context("cannot run xz")?;
    anyhow::ensure!(done.success(), "xz cannot unpack {}", packed.display());
    Ok(std::fs::set_permissions(to, Permissions::from_mode(0o700))?)
}
