//! Leads an installation into the phase of its episode, and begins the faults.

use super::Scene;
use super::episode::{Condition, Member, Phase};
use anyhow::{anyhow, bail, ensure};
use kms_harness::calls::SETTLED;
use kms_harness::wait::until;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// How long the callers work in a phase before it ends. Their first calls reach the backups and the audit archive meanwhile.
const WORK: Duration = Duration::from_secs(5);

impl Scene {
    /// Returns the tasks of the callers.
    pub(super) async fn reach_phase(&mut self) -> anyhow::Result<JoinSet<()>> {
        Box::pin(self.reach_ok()).await?;
        for member in Member::ALL {
            if self.episode.condition(member) == Some(Condition::Old) {
                self.machines.node(member).take_snapshot()?;
            }
        }
        let load = Box::pin(self.callers.start()).await;
        sleep(WORK).await;

        self.journal.begin_step("the phase begins");
        let node = self.machines.node(Member::A);
        match self.episode.phase {
            Phase::Normal => {}
            Phase::FailedOver => self.fail_over().await?,
            Phase::FailingBack => {
                self.fail_over().await?;
                node.start()?;
                self.await_failback().await?;
            }
            Phase::Recovered => {
                node.lose_disk()?;
                node.start()?;
                Box::pin(self.reach_ok()).await?;
            }
        }
        Ok(load)
    }

    async fn reach_ok(&mut self) -> anyhow::Result<()> {
        let outcome = Box::pin(self.operator.follow_advice(&self.machines)).await;
        self.operator.forget_recovery();
        outcome.map_err(|finding| anyhow!("before the faults: {}: {}", finding.guarantee, finding.what))
    }

    async fn fail_over(&self) -> anyhow::Result<()> {
        self.machines.node(Member::A).kill()?;
        until("the failover", SETTLED, || self.callers.create_key(Member::A)).await?;
        sleep(WORK).await;
        Ok(())
    }

    /// Returns shortly before, during or just after the failback, which takes about a second.
    async fn await_failback(&self) -> anyhow::Result<()> {
        let due_in_s = until("the countdown of the failback", SETTLED * 2, || async {
            let report = self.operator.status().await?;
            let text = report
                .answer(Member::A.region(), "failover")
                .map(|answer| answer.text.as_str());
            let (_, time) = text
                .and_then(|text| text.split_once("fails back in "))
                .unwrap_or_default();
            ensure!(time.contains(" second"), "status says {text:?}");
            Ok(time.split(' ').next().unwrap_or_default().parse()?)
        });
        sleep(Duration::from_secs(due_in_s.await?)).await;
        Ok(())
    }

    pub(super) async fn begin_faults(&mut self) -> anyhow::Result<()> {
        self.machines.take_away(&self.episode)?;
        self.machines.start_in_conditions(&self.episode).await?;

        for site in Member::SITES {
            if self.episode.condition(site) == Some(Condition::Full) {
                let Err(error) = self.callers.use_up_space(site).await else {
                    bail!("{} accepts changes on a full disk", site.region());
                };
                self.journal.note(&format!("a large change fails: {error:#}"));
            }
        }
        Ok(())
    }
}
