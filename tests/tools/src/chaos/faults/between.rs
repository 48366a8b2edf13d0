//! Faults between regions: link failures, and failovers from a region that is still running.

use super::{FaultInjector, WORKING_WITHIN};
use crate::chaos::plan::Step;
use anyhow::Context;
use kms_harness::fault_proxy::{Direction, FaultProxy};
use kms_harness::wait::until;
use rand::RngExt;
use serde_json::Value;
use std::time::Duration;

/// The minimum duration of a link fault. Region heartbeats are sent every second, so a shorter one could go
/// unnoticed.
const NOTICED_AFTER: Duration = Duration::from_millis(1_200);

/// How many times connections are reset during one fault.
const BREAKS: u32 = 10;

impl FaultInjector<'_> {
    /// Applies `impair` to all of the region's links, and repairs them after a while.
    pub(super) async fn impair_links(
        &self,
        step: &Step,
        impair: impl Fn(&FaultProxy),
    ) -> anyhow::Result<String> {
        self.links_in_use(step).await?;
        self.links.of(&step.fault.region).for_each(impair);
        let held = step.held + NOTICED_AFTER;
        tokio::time::sleep(held).await;
        self.links.repair(&step.fault.region);
        Ok(format!("for {} ms", held.as_millis()))
    }

    pub(super) async fn break_links(&mut self, step: &Step) -> anyhow::Result<String> {
        self.links_in_use(step).await?;
        for _ in 0..BREAKS {
            let (way, bytes) = (self.some_way(), self.random.random_range(1..2_000));
            self.links
                .of(&step.fault.region)
                .for_each(|link| link.break_after(way, bytes));
            tokio::time::sleep((step.held + NOTICED_AFTER) / BREAKS).await;
        }
        self.links.repair(&step.fault.region);
        Ok(format!("{BREAKS} times"))
    }

    pub(super) fn some_way(&mut self) -> Direction {
        if self.random.random() {
            Direction::Outbound
        } else {
            Direction::Inbound
        }
    }

    /// Waits until the region's links carry traffic. A fault on an unused link would test nothing.
    async fn links_in_use(&self, step: &Step) -> anyhow::Result<()> {
        let passed = || -> u64 {
            self.links
                .of(&step.fault.region)
                .map(|link| link.passed_bytes(Direction::Inbound))
                .sum()
        };
        let before = passed();
        until("the links to be used", WORKING_WITHIN, || async {
            anyhow::ensure!(passed() > before, "the links carry no traffic");
            Ok(())
        })
        .await
    }

    /// Declares the region lost while it keeps serving, and waits until it has rejoined.
    pub(super) async fn promote_needlessly(&self, step: &Step) -> anyhow::Result<String> {
        let promoted = self.promote(&step.fault.region).await?;
        self.await_return(&step.fault.region).await?;
        Ok(promoted)
    }

    /// Partitions the region and declares it lost, so that callers on both sides change the same keys for a
    /// while. Then repairs the links and waits until the region has rejoined.
    pub(super) async fn promote_cut_off(&self, step: &Step) -> anyhow::Result<String> {
        let lost = &step.fault.region;
        self.links_in_use(step).await?;
        self.links.cut_off(lost);
        tokio::time::sleep(step.held).await;
        let promoted = self.promote(lost).await?;
        tokio::time::sleep(step.held + NOTICED_AFTER).await;
        self.links.repair(lost);
        self.await_return(lost).await?;
        Ok(promoted)
    }

    async fn promote(&self, lost: &str) -> anyhow::Result<String> {
        let promote = [
            "promote",
            "--lost",
            lost,
            "--to",
            self.successor_of(lost)?,
            "--although-it-answers",
            "--yes",
        ];
        // Retry, because the command is rejected until the third region has responded since the previous
        // fault.
        let promoted = until("the promotion", WORKING_WITHIN, || async {
            self.disaster(lost, &promote)
        })
        .await?;
        Ok(format!("resolution {}", promoted["Resolution"]))
    }

    async fn await_return(&self, lost: &str) -> anyhow::Result<()> {
        until("the region to return", WORKING_WITHIN, || async {
            let losses = &self.disaster(lost, &["status"])?["Losses"];
            let regions = losses["Regions"]
                .as_array()
                .context("disaster status has no list of regions")?;
            anyhow::ensure!(
                regions.iter().all(|region| region["Returned"] == true),
                "{losses}"
            );
            Ok(())
        })
        .await
    }

    fn successor_of(&self, lost: &str) -> anyhow::Result<&str> {
        let successor = self.cluster.regions().iter().find(|region| *region != lost);
        Ok(successor.context("the cluster has no other region")?)
    }

    /// Runs `kmsctl disaster` in the successor region.
    fn disaster(&self, lost: &str, arguments: &[&str]) -> anyhow::Result<Value> {
        let command = [
            &[
                "--context",
                self.successor_of(lost)?,
                "--output",
                "json",
                "disaster",
            ],
            arguments,
        ]
        .concat();
        let response = tokio::task::block_in_place(|| self.cluster.kmsctl(&command))?;
        Ok(serde_json::from_str(&response)?)
    }
}
