//! Maintenance on a serving region: rolling upgrades and membership changes.

use super::FaultInjector;
use crate::chaos::plan::Step;
use anyhow::Context;
use kms_harness::faults;
use kms_harness::packet_filter::start_node_with;
use kms_harness::replacement::{add_node, remove_node, start_new_node};
use std::fs;
use tokio::task::block_in_place;

impl FaultInjector<'_> {
    /// Restarts the region's nodes one at a time. Each is upgraded to report a newer feature level, using the
    /// other binary if there is one. A node that was already upgraded is rolled back instead.
    pub(super) async fn restart_rolling(&self, step: &Step) -> anyhow::Result<String> {
        let region = &step.fault.region;
        let mut forward = 0;
        for node in self.cluster.nodes_of(region) {
            let level = self.cluster.status(&node).await?.newest_feature_level;
            block_in_place(|| self.cluster.stop(&node))?;
            let later = faults::file(self.cluster, &node, faults::NEWEST_LEVEL)?;
            let mut program = &self.cluster.binaries().kmsd;
            if later.exists() {
                fs::remove_file(later)?;
            } else {
                fs::write(later, (level + 1).to_string())?;
                program = self.other_program.as_ref().unwrap_or(program);
                forward += 1;
            }
            start_node_with(self.cluster, &node, program)?;
            self.cluster.region_ready(region).await?;
        }
        Ok(format!("nodes upgraded: {forward}; any others were rolled back"))
    }

    /// Adds a fourth node and removes the oldest, even if that is the leader.
    pub(super) async fn churn(&mut self, step: &Step) -> anyhow::Result<String> {
        let region = &step.fault.region;
        let oldest = self.cluster.nodes_of(region).into_iter().next();
        let oldest = oldest.context("the region has no nodes")?;
        let newcomer = start_new_node(self.cluster, region).await?;
        add_node(self.cluster, &newcomer).await?;
        remove_node(self.cluster, &oldest).await?;
        block_in_place(|| self.cluster.stop(&oldest))?;
        self.cluster.forget_node(&oldest)?;
        self.publish_members().await?;
        Ok(format!("{newcomer} replaced {oldest}"))
    }
}
