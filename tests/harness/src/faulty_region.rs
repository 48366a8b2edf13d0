//! One region in a [namespace](crate::namespace), whose packets can be dropped and whose disks can be
//! stalled.

pub mod observation;

use crate::block_device::{BlockDevice, Stall, Stalled};
use crate::calls::create_key;
use crate::health::{Probe, enable_probes};
use crate::ledger::{CALL_WITHIN, clients_of, wait_until_working};
use crate::names::NodeName;
use crate::packet_filter;
use crate::replacement::{make_leader, wait_for_leader};
use crate::revocation::Revocation;
use crate::test_cluster::{THREE_REGIONS, TestCluster};
use crate::wait::{until, until_true};
use anyhow::Context;
use std::fs;
use std::time::Duration;

const REGION: &str = THREE_REGIONS[0];
const SETTLED_WITHIN: Duration = Duration::from_secs(60);

/// A node stores its peers' boot counts. This interval makes them change during even a short disk fault.
const BOOT_COUNT_INTERVAL_MS: u64 = 1_000;

/// One of a node's two file systems. Its log file is on neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disk {
    /// Holds the Raft log and the state.
    Data = 0,
    /// Holds the audit trail.
    Audit = 1,
}

/// A running region that is reused for one fault after another.
#[derive(Debug)]
pub struct FaultyRegion {
    /// The region's cluster.
    pub cluster: TestCluster,
    /// A key that is always enabled.
    pub key_id: String,
    /// The disks of node 1. Field order matters: they are unmounted after the nodes are killed.
    disks: Vec<BlockDevice>,
}

/// A healthy region just before a fault.
#[derive(Debug)]
pub struct Trial {
    /// The nodes, with the leader first.
    pub nodes: Vec<NodeName>,
    revocation: Revocation,
}

impl FaultyRegion {
    /// Starts a region for network faults.
    ///
    /// # Errors
    /// Fails outside a namespace, or if the region does not start.
    pub async fn start(test: &str, nodes: u64) -> anyhow::Result<Self> {
        Self::bring_up(
            TestCluster::make(test, &[REGION], nodes, |_| ()).await?,
            Vec::new(),
        )
        .await
    }

    /// Starts a region of three nodes, of which node 1 has disks that can be stalled.
    ///
    /// # Errors
    /// Fails outside a namespace, or if the region does not start.
    pub async fn start_with_disks(test: &str) -> anyhow::Result<Self> {
        let cluster = TestCluster::make(test, &[REGION], 3, |plan| {
            plan.boot_count_interval_ms = Some(BOOT_COUNT_INTERVAL_MS);
        })
        .await?;
        let files = cluster.node(&NodeName::new(REGION, 1));
        let disks = vec![
            BlockDevice::make(files.folder.join("data.ext4"), files.data())?,
            BlockDevice::make(files.folder.join("trail.ext4"), files.folder.join("trail"))?,
        ];
        let audit = "\n[audit]\nfolder = \"trail\"\nreserve_mib = 1\n";
        fs::write(files.config(), fs::read_to_string(files.config())? + audit)?;
        Self::bring_up(cluster, disks).await
    }

    async fn bring_up(cluster: TestCluster, disks: Vec<BlockDevice>) -> anyhow::Result<Self> {
        let mut region = Self {
            cluster,
            key_id: String::new(),
            disks,
        };
        packet_filter::install()?;
        enable_probes(&region.cluster)?;
        packet_filter::start_all_nodes(&region.cluster)?;
        Box::pin(region.cluster.bring_up()).await?;
        region.key_id = create_key(&mut region.cluster.kms(&NodeName::new(REGION, 1))?, false).await?;
        Ok(region)
    }

    /// Prepares for the next fault. If `leader_id` is given, that node becomes the leader.
    ///
    /// # Errors
    /// Fails if the region is not healthy.
    pub async fn prepare(&self, leader_id: Option<u64>) -> anyhow::Result<Trial> {
        let clients = clients_of(&self.cluster, REGION)?;
        let revocation = until("a new key", SETTLED_WITHIN, || {
            Revocation::prepare(clients.clone())
        })
        .await?;
        let leader = match leader_id {
            Some(id) => make_leader(&self.cluster, &NodeName::new(REGION, id)).await?,
            None => wait_for_leader(&self.cluster, REGION).await?,
        };
        let mut nodes = self.cluster.nodes();
        nodes.sort_by_key(|node| *node != leader);
        Ok(Trial { nodes, revocation })
    }

    /// Stalls disks of node 1 until the result is dropped.
    ///
    /// # Errors
    /// Fails if the region was started without disks, or if they cannot be frozen.
    pub fn stall(&self, disks: &[Disk], stall: Stall) -> anyhow::Result<Vec<Stalled>> {
        let device = |disk: Disk| {
            self.disks
                .get(disk as usize)
                .context("the region has no such disk")
        };
        disks.iter().map(|disk| device(*disk)?.stall(stall)).collect()
    }

    /// Ends a network fault, and waits until all nodes serve.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn heal(&self) -> anyhow::Result<()> {
        packet_filter::heal()?;
        packet_filter::reset_connections(&self.cluster)?;
        self.wait_until_all_serve().await
    }

    /// Waits until every node is ready, and serves a change and an Encrypt.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_until_all_serve(&self) -> anyhow::Result<()> {
        let nodes = self.cluster.nodes();
        for node in &nodes {
            let probe = Probe::of(&self.cluster, node);
            let is_ready = || async { probe.is_ready(CALL_WITHIN).await == Some(true) };
            until_true(&format!("{node} to be ready"), SETTLED_WITHIN, is_ready).await?;
        }
        wait_until_working(&self.cluster, &nodes, &self.key_id).await
    }

    /// Kills the nodes and removes their files. Call it at the end of a successful test.
    ///
    /// # Errors
    /// Fails if a node does not exit.
    pub fn passed(self) -> anyhow::Result<()> {
        self.cluster.kill_all(&self.cluster.nodes())?;
        drop(self.disks);
        self.cluster.passed();
        Ok(())
    }
}
