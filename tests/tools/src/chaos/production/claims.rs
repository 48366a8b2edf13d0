//! Tests what `kmsctl status` claims when it reports no problem.

use super::application::{Caller, Message};
use super::installation::{SITES, WITNESS, balancer_port};
use super::operator::Operator;
use super::plan::{Delay, Step};
use super::status::{Covered, await_ok};
use super::store_copy;
use crate::chaos::history::Finding;
use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::packet_filter::start_node;
use kms_harness::wait::until;
use rand::RngExt;
use std::fmt;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const LEADS_BACK: &str = "the advice of status leads back to OK";
const NO_REVOKED_CREDENTIAL: &str = "no revoked credential works anywhere";
const STORE_RESTORES: &str = "a copy of the store restores every used key";
const SURVIVES_REGION: &str = "losing a region fails no protected call";
const RESTARTS: &str = "every node can restart";

/// How long calls are made around the loss of a region. The balancer needs about three seconds.
const OUTAGE: Duration = Duration::from_secs(6);

/// The numbers of checks.
#[derive(Debug, Default)]
pub(super) struct Counts {
    rejections: usize,
    copies: usize,
    restored_ciphertexts: usize,
    lost_regions: usize,
    outage_calls: usize,
    restarts: usize,
    pub(super) failovers: usize,
    /// The failovers after which the successor has created a key and a grant.
    pub(super) managed_failovers: usize,
}

impl Counts {
    pub(super) const fn is_conclusive(&self) -> bool {
        let has_tested_claims = self.restored_ciphertexts > 0 && self.outage_calls > 0 && self.restarts > 0;
        has_tested_claims && self.managed_failovers == self.failovers
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} attempts with revoked credentials, {} ciphertexts from {} copies of the store, \
             {} calls during {} losses of a region, {} restarts, \
             a new key and grant after {} of {} failovers",
            self.rejections,
            self.restored_ciphertexts,
            self.copies,
            self.outage_calls,
            self.lost_regions,
            self.restarts,
            self.managed_failovers,
            self.failovers
        )
    }
}

/// Waits until status reports no problem, and tests its claims. Those that restart nodes come last, because a restart
/// could repair what the others should find.
pub(super) async fn check(operator: &mut Operator, step: &Step, counts: &mut Counts) -> Result<(), Finding> {
    let broken = |claim| move |error| Finding::broken(claim, &error);
    let settled = Box::pin(await_ok(operator, step.task.delay(step.region))).await;
    let covered = settled.map_err(broken(LEADS_BACK))?;
    let filed = operator.file_root_key(step.region).await;
    filed.map_err(broken(STORE_RESTORES))?;

    let rejected = try_revoked_credentials(operator).await;
    counts.rejections += rejected.map_err(broken(NO_REVOKED_CREDENTIAL))?;
    let restored = Box::pin(store_copy::restore(operator, step.region, covered)).await;
    counts.restored_ciphertexts += restored.map_err(broken(STORE_RESTORES))?;
    counts.copies += 1;
    if !step.restarts {
        return Ok(());
    }

    let served = Box::pin(lose_region(operator, covered)).await;
    counts.outage_calls += served.map_err(broken(SURVIVES_REGION))?;
    counts.lost_regions += 1;
    counts.restarts += restart_all(operator).await.map_err(broken(RESTARTS))?;
    let settled = Box::pin(await_ok(operator, Delay::Usual)).await;
    settled.map_err(broken(LEADS_BACK))?;
    let rejected = try_revoked_credentials(operator).await;
    counts.rejections += rejected.map_err(broken(NO_REVOKED_CREDENTIAL))?;
    Ok(())
}

/// Tries every revoked credential at every node, and returns the number of attempts.
async fn try_revoked_credentials(operator: &Operator) -> anyhow::Result<usize> {
    let cluster = operator.installation.cluster();
    let nodes = cluster.nodes();
    for credential in &operator.revoked {
        for node in &nodes {
            Box::pin(credential.ensure_rejected(&cluster, node, &operator.application)).await?;
        }
    }
    Ok(operator.revoked.len() * nodes.len())
}

/// Kills one region while the callers of both sites, with policies and with grants, use their keys. Returns the number of calls.
async fn lose_region(operator: &mut Operator, covered: Covered) -> anyhow::Result<usize> {
    // The loss of the witness is the least likely to matter.
    let lost = [SITES[0], SITES[0], SITES[1], SITES[1], WITNESS][operator.random.random_range(0..5)];
    let kill_after = Duration::from_millis(operator.random.random_range(100..1_000));
    let messages = operator.application.messages()[..covered.messages].to_vec();
    let cluster = operator.installation.cluster();
    let kill = async {
        sleep(kill_after).await;
        operator.journal.note(&format!("claim: killing {lost}"));
        tokio::task::block_in_place(|| cluster.kill_all(&cluster.nodes_of(lost)))
    };

    let application = &operator.application;
    let grantee = operator.grantee.as_ref().context("there is no grantee")?;
    let use_keys = async |site| {
        let by_policy = application.caller(site)?;
        let by_grant = application.caller_at(balancer_port(site), site, &grantee.credentials)?;
        let (first, second) = tokio::try_join!(
            Box::pin(use_keys(&by_policy, site, &messages)),
            Box::pin(use_keys(&by_grant, site, &grantee.messages)),
        )?;
        anyhow::Ok(first + second)
    };
    let ((), first, second) = tokio::try_join!(kill, use_keys(SITES[0]), use_keys(SITES[1]))
        .with_context(|| format!("without {lost}"))?;
    Ok(first + second)
}

/// Encrypts and decrypts during [`OUTAGE`], and then decrypts all of the site's messages.
async fn use_keys(caller: &Caller, site: &str, messages: &[Message]) -> anyhow::Result<usize> {
    let began = Instant::now();
    let mut calls = 0;
    for message in messages
        .iter()
        .rev()
        .filter(|message| message.owner == site)
        .cycle()
    {
        caller.decrypt(&[caller.encrypt(&message.key).await?]).await?;
        calls += 2;
        if began.elapsed() > OUTAGE {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(calls + caller.decrypt(messages).await?)
}

/// Kills and starts all nodes, and returns their number.
async fn restart_all(operator: &Operator) -> anyhow::Result<usize> {
    let cluster = operator.installation.cluster();
    let nodes = cluster.nodes();
    operator.journal.note("claim: restarting every node");
    cluster.kill_all(&nodes)?;
    // The loop below reports a node that has exited, with the end of its log.
    for node in &nodes {
        drop(start_node(&cluster, node));
    }
    let deadline = Instant::now() + SETTLED;
    for node in &nodes {
        let left = deadline.saturating_duration_since(Instant::now());
        let what = format!("{node} to serve");
        let serving = until(&what, left, || async {
            match cluster.status(node).await?.not_serving_reason {
                Some(reason) => anyhow::bail!(reason),
                None => Ok(()),
            }
        });
        serving.await.with_context(|| {
            let log = std::fs::read_to_string(cluster.node(node).log()).unwrap_or_default();
            format!(
                "the log of {node} ends with {:?}",
                log.lines().last().unwrap_or_default()
            )
        })?;
    }
    Ok(nodes.len())
}
