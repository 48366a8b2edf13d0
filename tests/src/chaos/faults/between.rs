//! What happens between regions: links fail, and operators name a region lost that is not.

use super::{FaultInjector, WORKING_WITHIN};
use crate::chaos::plan::Step;
use crate::fault_proxy::{FaultProxy, Way};
use crate::wait::until;
use anyhow::Context;
use rand::RngExt;
use serde_json::Value;
use std::time::Duration;

/// Regions greet each other every second: so long a fault lasts at least, to be noticed.
const NOTICED_AFTER: Duration = Duration::from_millis(1_200);

/// How often connections break while that lasts.
const BREAKS: u32 = 10;

impl FaultInjector<'_> {
    /// Does something to all links of the region for a while.
    pub(super) async fn impair_links(
        &self,
        step: &Step,
        impair: impl Fn(&FaultProxy),
    ) -> anyhow::Result<String> {
        self.links_in_use(step).await?;
        self.links.of(&step.fault.region).for_each(impair);
        let held = step.held + NOTICED_AFTER;
        tokio::time::sleep(held).await;
        self.links.mend(&step.fault.region);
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
        self.links.mend(&step.fault.region);
        Ok(format!("{BREAKS} times"))
    }

    pub(super) fn some_way(&mut self) -> Way {
        if self.random.random() {
            Way::There
        } else {
            Way::Back
        }
    }

    /// A fault of a link that nobody uses is none.
    async fn links_in_use(&self, step: &Step) -> anyhow::Result<()> {
        let passed = || -> u64 {
            self.links
                .of(&step.fault.region)
                .map(|link| link.passed_bytes(Way::Back))
                .sum()
        };
        let before = passed();
        until("the links to be used", WORKING_WITHIN, || async {
            anyhow::ensure!(passed() > before, "the links carry no traffic");
            Ok(())
        })
        .await
    }

    /// Names the region lost while its callers go on, and waits until it has found its place again.
    pub(super) async fn promote_needlessly(&self, step: &Step) -> anyhow::Result<String> {
        let promoted = self.promote(&step.fault.region).await?;
        self.await_return(&step.fault.region).await?;
        Ok(promoted)
    }

    /// The same where it cannot hear of that: callers on both sides of the cut change the same keys for a while.
    pub(super) async fn promote_cut_off(&self, step: &Step) -> anyhow::Result<String> {
        let lost = &step.fault.region;
        self.links_in_use(step).await?;
        self.links.cut_off(lost);
        tokio::time::sleep(step.held).await;
        let promoted = self.promote(lost).await?;
        tokio::time::sleep(step.held + NOTICED_AFTER).await;
        self.links.mend(lost);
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
        // Refused while the third region has not been heard since the fault before.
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

    /// Runs `kmsctl disaster` in the region that takes over.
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
