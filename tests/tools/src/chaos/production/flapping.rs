//! A site stops and starts at random, and nobody recovers it. Automatic steps must undo no revocation, and be few.

use super::credentials::Credential;
use super::installation::{FAILOVER_DELAY, SITES, other_site};
use super::operator::Operator;
use super::plan::{Step, Task};
use anyhow::{Context, ensure};
use kms_harness::packet_filter::start_all_nodes;
use rand::RngExt;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The revocations that a stand-in accepts.
const REVOCATIONS: [Task; 2] = [Task::DisableKey, Task::RevokeGrant];

/// How many of the newest revocations are tried after each start and stop. The step's claims try all of them.
const RECENT_REVOCATIONS: usize = 4;

/// The most automatic failovers of one site in `time`. Each needs the delay, and all but the first the wait for a return
/// that docs/concepts/failover.md states.
fn failovers_max(time: Duration) -> u32 {
    let (mut failovers, mut elapsed) = (0, FAILOVER_DELAY);
    while elapsed <= time {
        elapsed += FAILOVER_DELAY + Duration::from_secs(10 << failovers.min(5));
        failovers += 1;
    }
    failovers
}

impl Operator {
    pub(super) async fn flap(&mut self, step: &Step) -> anyhow::Result<()> {
        let site = step.region;
        let mut credentials = Vec::new();
        for task in REVOCATIONS
            .into_iter()
            .cycle()
            .take(4 + (self.flap_for.as_secs() / 60) as usize)
        {
            credentials.extend(Box::pin(self.prepare(&Step { task, ..*step })).await?);
        }

        let cluster = self.installation.cluster();
        let before = self.automatic_failovers(site).await?;
        let began = Instant::now();
        let mut outages = 0;
        while began.elapsed() < self.flap_for {
            // The first outage is certain to cause a failover. Some of the pauses are long enough for a failback.
            let delay_s = FAILOVER_DELAY.as_secs();
            let down_s = self
                .random
                .random_range(if outages == 0 { 2 * delay_s } else { 2 }..3 * delay_s);
            let up_s_max = if self.random.random_ratio(1, 3) {
                20 * delay_s
            } else {
                delay_s
            };
            let up_s = self.random.random_range(2..up_s_max);

            self.journal.note(&format!(
                "{site} is down for {down_s} s, and then up for {up_s} s"
            ));
            cluster.kill_all(&cluster.nodes_of(site))?;
            self.revoke_during(Duration::from_secs(down_s), credentials.pop())
                .await?;

            start_all_nodes(&cluster)?;
            let up = Duration::from_secs(up_s).min(self.flap_for.saturating_sub(began.elapsed()));
            self.revoke_during(up, credentials.pop()).await?;
            outages += 1;
        }

        let failovers = self.automatic_failovers(site).await?.saturating_sub(before);
        let bound = failovers_max(began.elapsed());
        let report = format!("{outages} outages have caused {failovers} failovers, of at most {bound}");
        self.journal.announce(&format!("   {report}"));
        ensure!((1..=bound).contains(&failovers), report);
        Ok(())
    }

    /// Lets `time` pass. Revokes a credential at a random moment, and keeps trying the newest revoked ones.
    async fn revoke_during(
        &mut self,
        time: Duration,
        mut credential: Option<Credential>,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        let moment = time.mul_f64(self.random.random());
        let cluster = self.installation.cluster();
        let nodes = Vec::from_iter(SITES.iter().flat_map(|site| cluster.nodes_of(site)));

        let mut pause = Duration::from_millis(500);
        while began.elapsed() < time {
            // A revocation that has failed promises nothing.
            if let Some(credential) = credential.take_if(|_| began.elapsed() >= moment)
                && self.terminal.run(&credential.revocation).await.is_ok()
            {
                self.revoked.push(credential);
            }

            for revoked in self.revoked.iter().rev().take(RECENT_REVOCATIONS) {
                let tries = nodes
                    .iter()
                    .map(|node| Box::pin(revoked.ensure_rejected(&cluster, node, &self.application)));
                futures_util::future::try_join_all(tries).await?;
            }

            // A site is most likely to lack a revocation just after its start.
            sleep(pause.min(time.saturating_sub(began.elapsed()))).await;
            pause = (pause * 3 / 2).min(Duration::from_secs(10));
        }
        Ok(())
    }

    /// The number of automatic failovers that the site's partner has recorded.
    async fn automatic_failovers(&self, site: &str) -> anyhow::Result<u32> {
        let cluster = self.installation.cluster();
        let status = cluster.status(&cluster.leader(other_site(site)).await?).await?;
        let mut peers = status.health.into_iter().flat_map(|health| health.peers);
        let peer = peers.find(|peer| peer.region == site);
        Ok(peer.context("the sites are not paired")?.automatic_failovers)
    }
}
