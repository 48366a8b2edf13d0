//! Injects the planned faults and measures how long the cluster takes to recover.

mod backups;
mod between;
mod half_working;
mod machines;
mod upkeep;

use crate::chaos::plan::{Fault, FaultKind, Plan, Step, one_of};
use crate::chaos::roster::Publisher;
use anyhow::Context;
use kms_harness::cluster::{Cluster, STOP_WITHIN};
use kms_harness::fault_proxy::FaultProxy;
use kms_harness::ledger::{wait_until_working, within};
use kms_harness::names::NodeName;
use kms_harness::packet_filter::{start_all_nodes, start_node};
use kms_harness::region_links::RegionLinks;
use kms_harness::wait::until;
use kms_proto::kms::v1::CreateKeyRequest;
use nix::sys::signal::Signal;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const LEADER_WITHIN: Duration = Duration::from_secs(60);
const WORKING_WITHIN: Duration = Duration::from_secs(60);
/// The smallest region that keeps its quorum when one node fails.
const NODES_TO_LOSE_ONE: usize = 3;
const REGION_HELD_AT_LEAST: Duration = Duration::from_secs(4);

/// The result of one injected fault.
#[derive(Debug, Clone)]
pub struct FaultResult {
    /// The fault.
    pub fault: Fault,
    /// A description of the affected nodes and of what happened.
    pub detail: String,
    /// The time from killing a leader until a write and a read succeeded through every surviving node.
    pub failover: Option<Duration>,
    /// A description of anything that did not recover.
    pub not_recovered: Option<String>,
}

/// Injects faults into a cluster and repairs them.
#[derive(Debug)]
pub struct FaultInjector<'a> {
    cluster: &'a mut Cluster,
    publisher: Publisher,
    random: SmallRng,
    probes: BTreeMap<String, String>,
    links: RegionLinks,
    other_program: Option<PathBuf>,
}

impl<'a> FaultInjector<'a> {
    /// Creates a probe key in each region.
    ///
    /// # Errors
    /// Fails if a region does not respond.
    pub async fn new(cluster: &'a mut Cluster, publisher: Publisher, seed: u64) -> anyhow::Result<Self> {
        let mut probes = BTreeMap::new();
        for region in cluster.regions() {
            let node = cluster
                .nodes_of(region)
                .into_iter()
                .next()
                .context("the region has no nodes")?;
            let response = cluster
                .kms(&node)?
                .create_key(within(CreateKeyRequest::default(), WORKING_WITHIN))
                .await?;
            let key = response
                .into_inner()
                .key_metadata
                .context("CreateKey returned no metadata")?;
            probes.insert(region.clone(), key.key_id);
        }
        Ok(Self {
            links: RegionLinks::default(),
            cluster,
            publisher,
            random: SmallRng::seed_from_u64(seed),
            other_program: None,
            probes,
        })
    }

    /// Like [`Self::new`], and inserts the proxies that faults between the regions need.
    ///
    /// # Errors
    /// Fails if a region does not respond.
    pub async fn for_plan(
        cluster: &'a mut Cluster,
        publisher: Publisher,
        plan: &Plan,
    ) -> anyhow::Result<Self> {
        let mut injector = Self::new(cluster, publisher, plan.seed).await?;
        injector.links = RegionLinks::between(injector.cluster).await?;
        injector.other_program.clone_from(&plan.other_program);
        Ok(injector)
    }

    /// The cluster.
    pub fn cluster(&self) -> &Cluster {
        self.cluster
    }

    /// Waits for the step's quiet period, injects its fault, repairs it and waits for recovery.
    ///
    /// # Errors
    /// Fails if the fault could not be injected. A failure to recover is reported in the result instead.
    pub async fn inject(&mut self, step: &Step) -> anyhow::Result<FaultResult> {
        tokio::time::sleep(step.quiet).await;
        let region = &step.fault.region;
        let nodes = self.cluster.nodes_of(region);
        // If an earlier failure left the region with two nodes, another fault would prove nothing.
        anyhow::ensure!(
            nodes.len() >= NODES_TO_LOSE_ONE,
            "{region} has only {nodes:?} left"
        );
        let leader = until("a leader", LEADER_WITHIN, || self.cluster.leader(region)).await?;
        let any = one_of(&nodes, &mut self.random).context("the region has no nodes")?;
        let detail = match step.fault.kind {
            FaultKind::KillLeader => return self.kill_one(step, &leader, true).await,
            FaultKind::KillFollower => {
                let followers = self.others(&leader);
                let victim = one_of(&followers, &mut self.random).context("the region has no followers")?;
                return self.kill_one(step, victim, false).await;
            }
            FaultKind::WipeAndReplace => self.wipe(any).await?,
            FaultKind::StopRegion => return self.stop_region(step, region).await,
            FaultKind::KillAll => return self.kill_all(step).await,
            FaultKind::DropPackets => return self.drop_packets(step, &leader).await,
            FaultKind::DropLargePackets => return self.drop_large_packets(step, &leader).await,
            FaultKind::LimitFollower => return self.limit_follower(step, &leader).await,
            FaultKind::FreezeDisk => return self.freeze_disk(step, any).await,
            FaultKind::DamageBackup => return self.damage_backup(step).await,
            FaultKind::UnmountBackups => return self.unmount_backups(step).await,
            FaultKind::CutLinks => self.impair_links(step, FaultProxy::cut).await?,
            FaultKind::CutLinksOneWay => {
                let way = self.some_way();
                self.impair_links(step, |link| link.cut_one_way(way)).await?
            }
            FaultKind::DelayLinks => {
                let delay = Duration::from_millis(self.random.random_range(50..400));
                self.impair_links(step, |link| link.delay(delay)).await?
            }
            FaultKind::LimitLinks => {
                let bytes_per_second = self.random.random_range(1_000..8_000);
                self.impair_links(step, |link| link.limit(bytes_per_second))
                    .await?
            }
            FaultKind::BreakLinks => self.break_links(step).await?,
            FaultKind::FreezeNode => self.freeze(step, std::slice::from_ref(any)).await?,
            FaultKind::FreezeRegion => self.freeze(step, &nodes).await?,
            FaultKind::FillDisk => return self.fill_disk(step, any).await,
            FaultKind::FailSync => self.fail_sync(any).await?,
            FaultKind::FlipBit => self.flip_bit(any).await?,
            FaultKind::JumpClock => self.jump_clock(step, any).await?,
            FaultKind::RestartRolling => self.restart_rolling(step).await?,
            FaultKind::Churn => self.churn(step).await?,
            FaultKind::PromoteNeedlessly => self.promote_needlessly(step).await?,
            FaultKind::PromoteCutOff => self.promote_cut_off(step).await?,
        };
        let problems = self.ready(std::slice::from_ref(region)).await;
        Ok(done(step, detail, None, &problems))
    }

    /// Passes the current list of nodes to the callers and to the other regions.
    async fn publish_members(&mut self) -> anyhow::Result<()> {
        self.publisher.publish(self.cluster)?;
        self.links = until("new links", WORKING_WITHIN, || RegionLinks::between(self.cluster)).await?;
        Ok(())
    }

    fn others(&self, node: &NodeName) -> Vec<NodeName> {
        let nodes = self.cluster.nodes_of(&node.region);
        nodes.into_iter().filter(|other| other != node).collect()
    }

    async fn kill_one(&mut self, step: &Step, victim: &NodeName, leads: bool) -> anyhow::Result<FaultResult> {
        let survivors = self.others(victim);
        let began = Instant::now();
        tokio::task::block_in_place(|| self.cluster.kill(victim))?;
        let mut problems = Vec::new();
        let key = self
            .probes
            .get(&victim.region)
            .context("the region has no probe key")?;
        let working = wait_until_working(self.cluster, &survivors, key)
            .await
            .map(|()| began.elapsed());
        let failover = match &working {
            Ok(took) => leads.then_some(*took),
            Err(error) => {
                problems.push(format!("without {victim}: {error:#}"));
                None
            }
        };
        tokio::time::sleep(step.held).await;
        start_node(self.cluster, victim)?;
        problems.extend(self.ready(std::slice::from_ref(&victim.region)).await);
        let took = working.map_or_else(|_| "never".to_owned(), |took| format!("{} ms", took.as_millis()));
        Ok(done(
            step,
            format!("{victim}; time until the other nodes served: {took}"),
            failover,
            &problems,
        ))
    }

    async fn stop_region(&mut self, step: &Step, region: &str) -> anyhow::Result<FaultResult> {
        let nodes = self.cluster.nodes_of(region);
        let mut problems = Vec::new();
        for node in &nodes {
            self.cluster.node(node).signal(Signal::SIGTERM)?;
        }
        for node in &nodes {
            let files = self.cluster.node(node);
            if let Err(error) = tokio::task::block_in_place(|| files.wait_gone(STOP_WITHIN)) {
                problems.push(format!("SIGTERM to {node}: {error:#}"));
                self.cluster.kill(node)?;
            }
        }
        tokio::time::sleep(step.held + REGION_HELD_AT_LEAST).await;
        let began = Instant::now();
        for node in &nodes {
            start_node(self.cluster, node)?;
        }
        problems.extend(self.ready(&[region.to_owned()]).await);
        let took = began.elapsed().as_millis();
        Ok(done(
            step,
            format!("{region} served requests {took} ms after restart"),
            None,
            &problems,
        ))
    }

    async fn kill_all(&mut self, step: &Step) -> anyhow::Result<FaultResult> {
        let nodes = self.cluster.nodes();
        tokio::task::block_in_place(|| self.cluster.kill_all(&nodes))?;
        tokio::time::sleep(step.held).await;
        let began = Instant::now();
        start_all_nodes(self.cluster)?;
        let problems = self.ready(self.cluster.regions()).await;
        let took = began.elapsed().as_millis();
        Ok(done(
            step,
            format!("all nodes served requests {took} ms after restart"),
            None,
            &problems,
        ))
    }

    /// Waits until every node of these regions serves requests. Returns an error message for each region that
    /// does not.
    async fn ready(&self, regions: &[String]) -> Vec<String> {
        let mut problems = Vec::new();
        for region in regions {
            if let Err(error) = self.cluster.region_ready(region).await {
                problems.push(format!("{region}: {error:#}"));
            }
        }
        problems
    }
}

fn done(step: &Step, detail: String, failover: Option<Duration>, problems: &[String]) -> FaultResult {
    FaultResult {
        fault: step.fault.clone(),
        detail,
        failover,
        not_recovered: (!problems.is_empty()).then(|| problems.join("; ")),
    }
}
