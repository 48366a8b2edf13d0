//! A cluster that lives as long as one test.
//!
//! `.config/nextest.toml` decides which tests run at the same time.

pub use crate::cluster::THREE_REGIONS;
use crate::cluster::{Binaries, Cluster, Plan};
use crate::files::{private_folder, write_private};
use crate::names::NodeName;
use crate::ports::PortBlock;
use crate::scratch::Scratch;
use crate::wait::until;
use anyhow::Context;
use std::fs::File;
use std::io::Write;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::time::Duration;

/// How long to wait for the ports of the clusters in `tests/releases`. All their tests may have their turn first.
const RELEASES_WITHIN: Duration = Duration::from_secs(1_200);

/// The cluster of one test. Dropping it kills its processes. Its folder is kept unless the test calls
/// [`TestCluster::passed`].
#[derive(Debug)]
pub struct TestCluster {
    cluster: Cluster,
    // Field order matters: the folder is removed before the ports are released.
    scratch: Scratch,
    _ports: PortBlock,
}

impl TestCluster {
    /// Creates and starts a cluster, and waits until every node serves requests.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub async fn start(test: &str, regions: &[&str], nodes: u64) -> anyhow::Result<Self> {
        Self::start_with(test, regions, nodes, |_| ()).await
    }

    /// Like [`TestCluster::start`], but lets `change` adjust the plan first.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub async fn start_with(
        test: &str,
        regions: &[&str],
        nodes: u64,
        change: impl FnOnce(&mut Plan),
    ) -> anyhow::Result<Self> {
        let created = Self::make(test, regions, nodes, change).await?;
        created.cluster.bring_up().await?;
        Ok(created)
    }

    /// Writes the files of a cluster without starting it.
    ///
    /// # Errors
    /// Fails if the files cannot be written.
    pub async fn make(
        test: &str,
        regions: &[&str],
        nodes: u64,
        change: impl FnOnce(&mut Plan),
    ) -> anyhow::Result<Self> {
        let ports = PortBlock::take()?;
        let scratch = Scratch::new(test)?;
        let mut plan = Plan::new("test", regions, nodes, ports.base());
        change(&mut plan);
        Self::open_or_create(plan, scratch, ports)
    }

    /// Creates a cluster from a stored one in `tests/releases` and generates any missing files. Does not
    /// start it.
    ///
    /// # Errors
    /// Fails if the cluster's ports stay in use, or if files cannot be read or written.
    pub async fn from_release(store: &Path, regions: &[&str]) -> anyhow::Result<Self> {
        Self::from_release_with(store, regions, |_| ()).await
    }

    /// Like [`TestCluster::from_release`], but lets `change` adjust the plan first.
    ///
    /// # Errors
    /// Fails like [`TestCluster::from_release`].
    pub async fn from_release_with(
        store: &Path,
        regions: &[&str],
        change: impl FnOnce(&mut Plan),
    ) -> anyhow::Result<Self> {
        let ports = until(
            "another release test to free its ports",
            RELEASES_WITHIN,
            || async { PortBlock::take_release_block() },
        )
        .await?;
        let scratch = Scratch::new("releases")?;
        copy_folder(store, scratch.path())?;
        let mut plan = Plan::new("local", regions, 1, ports.base());
        change(&mut plan);
        Self::open_or_create(plan, scratch, ports)
    }

    /// Opens the cluster in `folder`, or creates one there with a node in each region. Does not start it.
    ///
    /// # Errors
    /// Fails if the cluster's ports are in use, or if files cannot be read or written.
    pub fn in_folder(folder: &Path, regions: &[&str]) -> anyhow::Result<Self> {
        let ports = if Cluster::is_in(folder) {
            PortBlock::take_again(Cluster::open(folder, binaries()?)?.plan().port_base)?
        } else {
            PortBlock::take()?
        };
        let plan = Plan::new("test", regions, 1, ports.base());
        Self::open_or_create(plan, Scratch::at(folder.to_owned())?, ports)
    }

    fn open_or_create(plan: Plan, scratch: Scratch, ports: PortBlock) -> anyhow::Result<Self> {
        let cluster = Cluster::open_or_create(scratch.path(), binaries()?, plan)?;
        Ok(Self {
            cluster,
            scratch,
            _ports: ports,
        })
    }

    /// Kills the processes and removes the files. Call it at the end of a successful test.
    pub fn passed(mut self) {
        self.scratch.passed();
    }
}

impl Deref for TestCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for TestCluster {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        let nodes = self.cluster.nodes();
        if let Err(error) = self.cluster.kill_all(&nodes) {
            tracing::error!(%error, "cannot kill a node of the test cluster");
        }
    }
}

/// Copies a folder with owner-only permissions, because files in a checkout can have any mode.
fn copy_folder(from: &Path, to: &Path) -> anyhow::Result<()> {
    private_folder(to)?;
    for entry in std::fs::read_dir(from).with_context(|| format!("{}", from.display()))? {
        let entry = entry?;
        let there = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &there)?;
        } else {
            write_private(&there, &std::fs::read(entry.path())?)?;
        }
    }
    Ok(())
}

/// Returns the binaries under test: those in `CONCORD_BINARIES`, or else a build of the current sources.
///
/// # Errors
/// Fails if they are missing or cannot be built.
pub fn binaries() -> anyhow::Result<Binaries> {
    let folder = crate::build::programs()?;
    let find = |name| {
        let path = folder.join(name);
        anyhow::ensure!(path.is_file(), "{} has not been built", path.display());
        Ok(path)
    };
    Ok(Binaries {
        kmsd: find("kmsd")?,
        kmsctl: find("kmsctl")?,
    })
}

/// Appends lines to a node's configuration file. The node reads them when it next starts.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn append_config(cluster: &Cluster, node: &NodeName, lines: &str) -> anyhow::Result<()> {
    let mut config = File::options().append(true).open(cluster.node(node).config())?;
    Ok(writeln!(config, "\n{lines}")?)
}

/// Returns whether the long tier is running (`scripts/test --long`).
pub fn long() -> bool {
    std::env::var("CONCORD_LONG").is_ok_and(|value| value == "yes")
}

/// Returns `long_rounds` in the long tier and `short` otherwise.
pub fn rounds(short: usize, long_rounds: usize) -> usize {
    if long() { long_rounds } else { short }
}
