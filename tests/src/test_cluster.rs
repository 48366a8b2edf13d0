//! A cluster that lives as long as one test. Small ones run side by side, a large one alone: nine nodes share two cores.

pub use crate::cluster::THREE_REGIONS;
use crate::cluster::{Binaries, Cluster, Plan};
use crate::files::{private_folder, write_private};
use crate::ports::PortBlock;
use crate::scratch::Scratch;
use crate::wait::until;
use anyhow::Context;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};

/// How long another process may keep the ports of released clusters.
const RELEASES_WITHIN: Duration = Duration::from_secs(300);

/// Nodes of the clusters that run side by side in one process.
const NODES_AT_ONCE: u32 = 6;

static NODES: Semaphore = Semaphore::const_new(NODES_AT_ONCE as usize);

/// Waits for room. The long forms tell figures, and have the machine to themselves.
async fn acquire_turn(nodes: u64) -> anyhow::Result<SemaphorePermit<'static>> {
    let nodes = if long() {
        NODES_AT_ONCE
    } else {
        u32::try_from(nodes)?.min(NODES_AT_ONCE)
    };
    Ok(NODES.acquire_many(nodes).await?)
}

/// A cluster of one test. Its processes are killed when it is dropped; its folder stays unless the test
/// [passed](TestCluster::passed).
#[derive(Debug)]
pub struct TestCluster {
    cluster: Cluster,
    // Dropped in this order: the folder before the ports are given back.
    scratch: Scratch,
    _ports: PortBlock,
    turn: Option<SemaphorePermit<'static>>,
}

impl TestCluster {
    /// Makes and starts a cluster, and waits until every node answers.
    ///
    /// # Errors
    /// When it does not come up.
    pub async fn start(test: &str, regions: &[&str], nodes: u64) -> anyhow::Result<Self> {
        Self::start_with(test, regions, nodes, |_| ()).await
    }

    /// As [`TestCluster::start`], with a plan that `change` has changed.
    ///
    /// # Errors
    /// When it does not come up.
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

    /// Makes the files of a cluster and starts nothing.
    ///
    /// # Errors
    /// When files cannot be written.
    pub async fn make(
        test: &str,
        regions: &[&str],
        nodes: u64,
        change: impl FnOnce(&mut Plan),
    ) -> anyhow::Result<Self> {
        let turn = acquire_turn(regions.len() as u64 * nodes).await?;
        let ports = PortBlock::take()?;
        let scratch = Scratch::new(test)?;
        let mut plan = Plan::new("test", regions, nodes, ports.base());
        change(&mut plan);
        Self::open_or_make(plan, scratch, ports, turn)
    }

    /// Makes a cluster around a store in `tests/releases`: what is not stored is made anew. Starts nothing.
    ///
    /// # Errors
    /// When the ports of that cluster stay taken, or files cannot be read or written.
    pub async fn of_release(store: &Path, regions: &[&str]) -> anyhow::Result<Self> {
        let turn = acquire_turn(regions.len() as u64).await?;
        let ports = until(
            "another release test to free its ports",
            RELEASES_WITHIN,
            || async { PortBlock::take_release_block() },
        )
        .await?;
        let scratch = Scratch::new("releases")?;
        copy_folder(store, scratch.path())?;
        let plan = Plan::new("local", regions, 1, ports.base());
        Self::open_or_make(plan, scratch, ports, turn)
    }

    fn open_or_make(
        plan: Plan,
        scratch: Scratch,
        ports: PortBlock,
        turn: SemaphorePermit<'static>,
    ) -> anyhow::Result<Self> {
        let cluster = Cluster::open_or_make(scratch.path(), binaries()?, plan)?;
        Ok(Self {
            cluster,
            scratch,
            _ports: ports,
            turn: Some(turn),
        })
    }
}

impl TestCluster {
    /// Lets other tests have their clusters from now on: for a test that lasts for minutes, and mostly waits.
    pub fn beside_others(&mut self) {
        self.turn = None;
    }

    /// Waits until other tests have ended, and keeps them waiting: for a test of what has to happen in time.
    ///
    /// # Errors
    /// Never, as nothing closes the queue.
    pub async fn alone(mut self) -> anyhow::Result<Self> {
        self.turn = None;
        self.turn = Some(NODES.acquire_many(NODES_AT_ONCE).await?);
        Ok(self)
    }

    /// The last word of a test: ends the processes and removes the files.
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

/// Copies a checkout's files, whose modes are anything, to where only their owner may read them.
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

/// The programs under test: in `CONCORD_BINARIES`, or beside the test's own folder in the target folder.
///
/// # Errors
/// When they have not been built.
pub fn binaries() -> anyhow::Result<Binaries> {
    let folder = match std::env::var_os("CONCORD_BINARIES") {
        Some(folder) => PathBuf::from(folder),
        None => {
            let own = std::env::current_exe()?;
            let folder = own.ancestors().find(|folder| folder.join("kmsd").is_file());
            folder
                .context("kmsd has not been built: run scripts/test, or cargo build --bins")?
                .to_owned()
        }
    };
    let binaries = Binaries {
        kmsd: folder.join("kmsd"),
        kmsctl: folder.join("kmsctl"),
    };
    anyhow::ensure!(
        binaries.kmsd.is_file(),
        "{} has not been built",
        binaries.kmsd.display()
    );
    anyhow::ensure!(
        binaries.kmsctl.is_file(),
        "{} has not been built",
        binaries.kmsctl.display()
    );
    Ok(binaries)
}

/// Whether the long forms are asked for (`scripts/test --long`).
pub fn long() -> bool {
    std::env::var("CONCORD_LONG").is_ok_and(|value| value == "yes")
}

/// `short` rounds, or `long` ones when the long forms are asked for.
pub fn rounds(short: usize, long_rounds: usize) -> usize {
    if long() { long_rounds } else { short }
}
