//! Keeps the stopped sites for later runs, because creating a million protected keys takes long.
//!
//! The nodes' files contain their own paths and ports, so each run copies the saved cluster to the same folder.

use crate::bench::sites::REGIONS;
use kms_harness::cluster::Cluster;
use kms_harness::scratch::copy_folder;
use kms_harness::test_cluster::TestCluster;
use std::fs;
use std::path::{Path, PathBuf};

/// A folder with the saved cluster, and the copy that a run uses.
pub(super) struct Store {
    saved: PathBuf,
    running: PathBuf,
}

impl Store {
    pub(super) fn new(folder: &Path) -> anyhow::Result<Self> {
        fs::create_dir_all(folder)?;
        let folder = folder.canonicalize()?;
        Ok(Self {
            saved: folder.join("saved-cluster"),
            running: folder.join("running-cluster"),
        })
    }

    pub(super) fn has_cluster(&self) -> bool {
        Cluster::is_in(&self.saved)
    }

    /// Returns a copy of the saved cluster, or else a new cluster. Neither is started.
    pub(super) fn open(&self) -> anyhow::Result<TestCluster> {
        // A failed run leaves its files behind.
        remove_cluster(&self.running)?;
        if self.has_cluster() {
            copy_folder(&self.saved, &self.running)?;
        }
        TestCluster::in_folder(&self.running, &REGIONS)
    }

    /// Replaces the saved cluster with the running one, whose nodes must have stopped.
    pub(super) fn save(&self) -> anyhow::Result<()> {
        // An interrupted copy must not pass for a saved cluster.
        let partial = self.saved.with_extension("partial");
        remove_cluster(&partial)?;
        copy_folder(&self.running, &partial)?;

        remove_cluster(&self.saved)?;
        Ok(fs::rename(partial, &self.saved)?)
    }
}

fn remove_cluster(folder: &Path) -> anyhow::Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    Ok(())
}
