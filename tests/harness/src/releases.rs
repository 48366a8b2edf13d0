//! The `kmsd` programs of earlier releases.

use crate::cluster::Cluster;
use crate::names::NodeName;
use crate::summary::skipped;
use anyhow::Context;
use std::env::consts::ARCH;
use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of the previous release, the only one that runs beside this one.
pub const PREVIOUS: &str = "162629fc";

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

/// Unpacks a released binary into the cluster's folder, starts `nodes` with it, and returns its path.
pub fn start_released(cluster: &Cluster, packed: &Path, nodes: &[NodeName]) -> anyhow::Result<PathBuf> {
    let program = cluster.folder().join(packed.file_stem().context("no file name")?);
    unpack(packed, &program)?;
    for node in nodes {
        cluster.node(node).start(&program, &[])?;
    }
    Ok(program)
}

/// Restarts a node with another binary, and waits until its region is ready.
pub async fn restart_with_binary(cluster: &Cluster, node: &NodeName, binary: &Path) -> anyhow::Result<()> {
    cluster.stop(node)?;
    cluster.node(node).start(binary, &[])?;
    cluster.region_ready(&node.region).await
}
