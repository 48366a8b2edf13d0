//! Faults that leave a node half working: faulty links within its region, and a frozen file system.

use super::{FaultInjector, FaultResult, done};
use crate::chaos::plan::Step;
use anyhow::Context;
use kms_harness::block_device::{BlockDevice, Stall};
use kms_harness::cluster::Endpoint;
use kms_harness::disk_filling::change;
use kms_harness::ledger::{encrypt, update_description};
use kms_harness::names::NodeName;
use kms_harness::packet_filter::{self, BandwidthLimit};
use kms_harness::pattern::Pattern;
use kms_harness::replacement::make_leader;
use kms_harness::wait::until;
use rand::RngExt;
use std::time::Duration;

/// The minimum duration of these faults: longer than a node's readiness may be wrong.
const HELD_MIN: Duration = Duration::from_millis(4_700);

const SERVING_WITHIN: Duration = Duration::from_secs(30);
const CALL_WITHIN: Duration = Duration::from_secs(5);

impl FaultInjector<'_> {
    /// Applies a random pattern of connectivity to the leader's region.
    pub(super) async fn drop_packets(
        &mut self,
        step: &Step,
        leader: &NodeName,
    ) -> anyhow::Result<FaultResult> {
        let nodes = [vec![leader.clone()], self.others(leader)].concat();
        let pattern = Pattern::random(nodes.len().try_into()?, &mut self.random);
        let names = |majority: &Vec<usize>| majority.iter().map(|node| nodes[*node].clone()).collect();
        let majorities: Vec<Vec<NodeName>> = pattern.majorities().iter().map(names).collect();
        packet_filter::apply(self.cluster, &nodes, &pattern)?;
        let mut problems = Vec::from_iter(self.hold(step, &majorities).await);
        packet_filter::heal()?;
        problems.extend(self.ready(std::slice::from_ref(&leader.region)).await);
        Ok(done(step, format!("{pattern}, led by {leader}"), None, &problems))
    }

    /// Drops the leader's large packets, and gives it a change that needs one.
    pub(super) async fn drop_large_packets(
        &mut self,
        step: &Step,
        leader: &NodeName,
    ) -> anyhow::Result<FaultResult> {
        let bytes = self.random.random_range(1_400..9_000);
        packet_filter::drop_large_packets(self.cluster, leader, bytes)?;
        self.send_large_changes(leader, 1).await?;
        let mut problems = Vec::from_iter(self.hold(step, &[self.others(leader)]).await);
        packet_filter::heal()?;
        problems.extend(self.ready(std::slice::from_ref(&leader.region)).await);
        Ok(done(
            step,
            format!("above {bytes} bytes, on {leader}"),
            None,
            &problems,
        ))
    }

    /// Gives a follower a backlog behind a slow link. It must serve again while the link is still slow.
    pub(super) async fn limit_follower(
        &mut self,
        step: &Step,
        leader: &NodeName,
    ) -> anyhow::Result<FaultResult> {
        let follower = self.others(leader).pop().context("the region has no followers")?;
        let kbit_per_second = self.random.random_range(2_000..8_000);
        let limit = BandwidthLimit::towards(self.cluster.port(&follower, Endpoint::Raft), kbit_per_second)?;
        self.send_large_changes(leader, 40).await?;
        let mut problems = Vec::from_iter(self.hold(step, &[self.cluster.nodes_of(&leader.region)]).await);
        drop(limit);
        problems.extend(self.ready(std::slice::from_ref(&leader.region)).await);
        Ok(done(
            step,
            format!("{kbit_per_second} kbit/s to {follower}"),
            None,
            &problems,
        ))
    }

    /// Sends changes of 32 KiB, which the fault may cause to fail.
    async fn send_large_changes(&self, node: &NodeName, count: usize) -> anyhow::Result<()> {
        let key_id = self
            .probes
            .get(&node.region)
            .context("the region has no probe key")?;
        let mut kms = self.cluster.kms(node)?;
        for _ in 0..count {
            drop(change(&mut kms, key_id).await);
        }
        Ok(())
    }

    /// Freezes the file system of a node, which is the leader in two of three cases.
    pub(super) async fn freeze_disk(
        &mut self,
        step: &Step,
        victim: &NodeName,
    ) -> anyhow::Result<FaultResult> {
        let others = self.others(victim);
        let follows = self.random.random_ratio(1, 3);
        let leader = others.first().filter(|_| follows).unwrap_or(victim);
        let freeze = async |device: &BlockDevice| {
            make_leader(self.cluster, leader).await?;
            let stalled = device.stall(Stall::Frozen)?;
            let mut problems = Vec::from_iter(self.hold(step, std::slice::from_ref(&others)).await);
            drop(stalled);
            problems.extend(self.ready(std::slice::from_ref(&victim.region)).await);
            Ok(problems)
        };
        let mut problems = Box::pin(self.on_own_disk(victim, freeze)).await?;
        problems.extend(self.ready(std::slice::from_ref(&victim.region)).await);
        Ok(done(step, format!("{victim}, led by {leader}"), None, &problems))
    }

    /// Leaves a fault in place for a while. Returns a problem if there are majorities, but none of them
    /// serves.
    async fn hold(&self, step: &Step, majorities: &[Vec<NodeName>]) -> Option<String> {
        tokio::time::sleep(step.held + HELD_MIN).await;
        let served = until("a majority to serve during the fault", SERVING_WITHIN, || async {
            let mut outcome = Ok(());
            for majority in majorities {
                outcome = self.call_each(majority).await;
                if outcome.is_ok() {
                    break;
                }
            }
            outcome
        });
        served.await.err().map(|error| format!("{error:#}"))
    }

    async fn call_each(&self, nodes: &[NodeName]) -> anyhow::Result<()> {
        for node in nodes {
            let key_id = self
                .probes
                .get(&node.region)
                .context("the region has no probe key")?;
            let kms = self.cluster.kms(node)?;
            update_description(kms.clone(), key_id.clone(), CALL_WITHIN).await?;
            encrypt(kms, key_id.clone(), CALL_WITHIN).await?;
        }
        Ok(())
    }
}
