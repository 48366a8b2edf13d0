//! Checks that a saturating load is not mistaken for a fault: it causes no election, makes no node unready,
//! and delays no revocation.

use crate::bench::operations::{Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::forming::READY_WITHIN;
use kms_harness::health::{Probe, enable_probes};
use kms_harness::ledger::{CALL_WITHIN, clients_of};
use kms_harness::load::LoadResult;
use kms_harness::replacement::wait_for_leader;
use kms_harness::revocation::Revocation;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::{until, until_true};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const REGION: &str = THREE_REGIONS[0];
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The number of callers of each operation on each node.
const MIX: [(Operation, usize); 6] = [
    (Operation::Encrypt, 28),
    (Operation::Decrypt, 16),
    (Operation::GenerateDataKey, 10),
    (Operation::SignP256, 4),
    (Operation::SignRsa2048, 2),
    (Operation::CreateKey, 4),
];

/// Saturates all three nodes of a region for `duration`. Keeps their logs if a limit is missed.
///
/// # Errors
/// Fails if the region does not start, or if no revocation succeeds.
pub async fn measure(duration: Duration) -> anyhow::Result<Vec<Figure>> {
    let cluster = TestCluster::make("bench-steady", &[REGION], 3, |_| ()).await?;
    enable_probes(&cluster)?;
    cluster.bring_up().await?;
    let leader = wait_for_leader(&cluster, REGION).await?;
    let fixture = Arc::new(Fixture::make(&mut cluster.kms(&leader)?).await?);
    for node in cluster.nodes() {
        let probe = Probe::of(&cluster, &node);
        let is_ready = || async { probe.is_ready(CALL_WITHIN).await == Some(true) };
        until_true(&format!("{node} to be ready"), READY_WITHIN, is_ready).await?;
    }
    let (term, logged) = (highest_term(&cluster).await?, count_logged_flaps(&cluster)?);

    let end = Instant::now() + duration;
    let (mut loads, mut polls) = (JoinSet::new(), JoinSet::new());
    for node in cluster.nodes() {
        polls.spawn(count_polled_flaps(Probe::of(&cluster, &node), end));
        let connections = Connections::open(&cluster, &cluster.address(&node, Endpoint::Client))?;
        for (operation, callers) in MIX {
            let (connections, fixture) = (connections.clone(), Arc::clone(&fixture));
            loads.spawn(async move {
                (
                    operation,
                    connections.closed(operation, &fixture, callers, duration).await,
                )
            });
        }
    }
    let (revocations, late_uses) = revoke_keys(&cluster, end).await?;
    let mut results: BTreeMap<Operation, Vec<LoadResult>> = BTreeMap::new();
    for (operation, result) in loads.join_all().await {
        results.entry(operation).or_default().push(result?);
    }

    let mut figures = Vec::new();
    for (operation, of_nodes) in results {
        figures.push(Figure::rate(
            format!("{operation}, per node"),
            &LoadResult::sum(&of_nodes)?,
        ));
    }
    let none =
        |name: &str, count: usize| Figure::plain(name, count as f64, "").must_be(Threshold::AtMost(0.0));
    figures.extend([
        Figure::plain("duration of the load", duration.as_secs_f64(), "s"),
        none(
            "elections",
            usize::try_from(highest_term(&cluster).await? - term)?,
        ),
        none("readiness flaps at /readyz", polls.join_all().await.iter().sum()),
        none(
            "readiness flaps in the logs",
            count_logged_flaps(&cluster)? - logged,
        ),
        Figure::plain("revocations", revocations as f64, ""),
        none("uses of a key after its revocation", late_uses),
    ]);
    if figures.iter().all(|figure| figure.met != Some(false)) {
        cluster.passed();
    }
    Ok(figures)
}

async fn highest_term(cluster: &Cluster) -> anyhow::Result<u64> {
    let mut term = 0;
    for node in cluster.nodes() {
        term = term.max(
            until("a node's term", READY_WITHIN, || cluster.status(&node))
                .await?
                .term,
        );
    }
    Ok(term)
}

/// Counts the log lines about lost readiness, which also reveal a flap between two polls.
fn count_logged_flaps(cluster: &Cluster) -> anyhow::Result<usize> {
    let mut count = 0;
    for node in cluster.nodes() {
        count += std::fs::read_to_string(cluster.node(&node).log())?
            .matches("not serving")
            .count();
    }
    Ok(count)
}

async fn count_polled_flaps(probe: Probe, end: Instant) -> usize {
    let (mut flaps, mut was_ready) = (0, true);
    while Instant::now() < end {
        let is_ready = probe.is_ready(CALL_WITHIN).await == Some(true);
        flaps += usize::from(was_ready && !is_ready);
        was_ready = is_ready;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    flaps
}

/// Disables one new key after another. Returns the number of keys, and of later uses that succeeded.
async fn revoke_keys(cluster: &Cluster, end: Instant) -> anyhow::Result<(usize, usize)> {
    let clients = clients_of(cluster, REGION)?;
    let (mut revocations, mut late_uses) = (0, 0);
    while Instant::now() < end {
        let revocation = until("a new key", READY_WITHIN, || Revocation::prepare(clients.clone())).await?;
        tokio::time::timeout(READY_WITHIN, revocation.disable(CALL_WITHIN)).await?;
        late_uses += revocation.count_uses(CALL_WITHIN).await;
        revocations += 1;
    }
    Ok((revocations, late_uses))
}
