//! A leader with a stalled disk or a partly working network does not stop its region, and a node that cannot
//! serve says so. `scripts/bench partitions` checks the time limits, with many more patterns.

use anyhow::Context;
use kms_harness::block_device::Stall;
use kms_harness::calls::{CALL, any_kms, create_key, reported};
use kms_harness::client::exception;
use kms_harness::disk_filling::change;
use kms_harness::faulty_region::observation::Limits;
use kms_harness::faulty_region::{Disk, FaultyRegion, Trial};
use kms_harness::health::{Probe, kmsctl_status};
use kms_harness::ledger::{encrypt, update_description};
use kms_harness::names::NodeName;
use kms_harness::namespace::isolated;
use kms_harness::packet_filter;
use kms_harness::pattern::Pattern;
use kms_harness::replacement::{leader_other_than, wait_for_leader};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::{until, until_true};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const REGION: &str = "us-east-1";

const LIMITS: Limits = Limits {
    call: Duration::from_secs(5),
    stable: Duration::from_secs(1),
    total: Duration::from_secs(30),
};

/// The exit status of `kmsctl status` when something is failing.
const FAILING: i32 = 10;

/// Checks that all nodes of one of the majorities serve, and that no node uses a key that they have disabled.
async fn ensure_served(
    region: &FaultyRegion,
    trial: &Trial,
    majorities: &[Vec<usize>],
) -> anyhow::Result<()> {
    let observed = region.observe(trial, majorities, LIMITS).await?;
    anyhow::ensure!(
        observed.served_after.is_some(),
        "no majority serves; the leader was {}",
        trial.nodes[0]
    );
    Ok(())
}

/// Applies a pattern, and checks that a fully connected majority serves.
async fn partition(region: &FaultyRegion, trial: &Trial, blocked: &str) -> anyhow::Result<()> {
    let pattern = Pattern::parse(trial.nodes.len().try_into()?, blocked)?;
    packet_filter::apply(&region.cluster, &trial.nodes, &pattern)?;
    let served = ensure_served(region, trial, &pattern.majorities()).await;
    served.with_context(|| format!("pattern {pattern}"))
}

async fn survives_patterns(nodes: u64, patterns: &[&str]) -> anyhow::Result<()> {
    let region = FaultyRegion::start("patterns", nodes).await?;
    for blocked in patterns {
        partition(&region, &region.prepare(None).await?, blocked).await?;
        region.heal().await?;
    }
    region.passed()
}

/// Waits until a node is unready, and rejects calls with the retryable error that involves no waiting.
async fn wait_until_failing_fast(region: &FaultyRegion, node: &NodeName) -> anyhow::Result<()> {
    let (probe, kms) = (Probe::of(&region.cluster, node), region.cluster.kms(node)?);
    let is_unready = || async { probe.is_ready(CALL).await == Some(false) };
    until_true(&format!("{node} to be unready"), LIMITS.total, is_unready).await?;
    until(&format!("{node} to fail fast"), LIMITS.total, || async {
        for outcome in [
            encrypt(kms.clone(), region.key_id.clone(), CALL).await,
            update_description(kms.clone(), region.key_id.clone(), CALL).await,
        ] {
            let status = outcome.err().context("a call succeeded")?;
            let name = exception(&status);
            let is_retryable =
                ["DependencyTimeoutException", "KMSInternalException"].contains(&name.as_str());
            anyhow::ensure!(
                is_retryable && status.message().contains("has been unable to serve"),
                "{name}: {status}"
            );
        }
        Ok(())
    })
    .await
}

/// Lets each run of `kmsctl status` finish, unlike `until`, so that a failure always shows its report.
async fn wait_for_status(region: &FaultyRegion, code: i32, text: &str) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        let output = kmsctl_status(&region.cluster).await?;
        let report = String::from_utf8_lossy(&output.stdout);
        let unwrapped = report.split_whitespace().collect::<Vec<_>>().join(" ");
        if output.status.code() == Some(code) && unwrapped.contains(text) {
            return Ok(());
        }
        anyhow::ensure!(
            began.elapsed() < LIMITS.total,
            "kmsctl status should exit with {code} and print {text:?}, but has {}\n{report}",
            output.status
        );

        // Each attempt starts a program, which competes with the nodes for the processors.
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Stalls disks of node 1 while node `leader_id` leads. The other two must serve under a leader of their own.
async fn survives_stall(
    region: &FaultyRegion,
    leader_id: u64,
    disks: &[Disk],
    stall: Stall,
) -> anyhow::Result<()> {
    let (trial, victim) = (region.prepare(Some(leader_id)).await?, NodeName::new(REGION, 1));
    let others = (0..3).filter(|node| trial.nodes[*node] != victim).collect();
    let checks = async {
        let stalled = region.stall(disks, stall)?;
        ensure_served(region, &trial, &[others]).await?;
        leader_other_than(&region.cluster, &victim).await?;
        if stall == Stall::Frozen {
            wait_until_failing_fast(region, &victim).await?;
            // One lost node is a warning, but an audit trail that cannot be written is always failing.
            let code = if disks.iter().any(|disk| matches!(disk, Disk::Audit)) {
                FAILING
            } else {
                0
            };
            wait_for_status(region, code, "does not complete writes").await?;
        }
        drop(stalled);
        region.wait_until_all_serve().await?;
        wait_for_status(region, 0, REGION).await
    };
    Box::pin(checks)
        .await
        .with_context(|| format!("{stall:?} {disks:?}"))
}

/// Both disks freeze, as they do by default, when the audit trail is in the data folder.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_frozen_disk_is_replaced_and_unready() -> anyhow::Result<()> {
    isolated(async || {
        let region = FaultyRegion::start_with_disks("frozen-disk").await?;
        survives_stall(&region, 1, &[Disk::Data, Disk::Audit], Stall::Frozen).await?;
        region.passed()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn leader_with_frozen_trail_or_crawling_disk_is_replaced() -> anyhow::Result<()> {
    isolated(async || {
        let region = FaultyRegion::start_with_disks("stalled-disk").await?;
        survives_stall(&region, 1, &[Disk::Audit], Stall::Frozen).await?;
        survives_stall(&region, 1, &[Disk::Data], Stall::Crawling).await?;
        region.passed()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_serves_with_either_disk_of_any_node_frozen() -> anyhow::Result<()> {
    isolated(async || {
        let region = FaultyRegion::start_with_disks("either-disk").await?;
        for (leader_id, disk) in [(1, Disk::Data), (2, Disk::Data), (2, Disk::Audit)] {
            survives_stall(&region, leader_id, &[disk], Stall::Frozen).await?;
        }
        region.passed()
    })
    .await
}

/// One node is down, so an election needs the vote of the follower that still receives heartbeats.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_reaches_one_of_four_followers_is_replaced() -> anyhow::Result<()> {
    isolated(async || {
        let region = FaultyRegion::start("one-follower", 5).await?;
        let trial = region.prepare(None).await?;
        region.cluster.kill(&trial.nodes[4])?;
        partition(&region, &trial, "ac,ca,ad,da").await?;
        region.passed()
    })
    .await
}

/// The follower in the minority still receives heartbeats from the former leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn minority_with_the_leader_is_unready_and_fails_fast() -> anyhow::Result<()> {
    const SPLIT: &str = "ac,ca,ad,da,ae,ea,bc,cb,bd,db,be,eb";
    isolated(async || {
        let region = FaultyRegion::start("minority", 5).await?;
        let trial = region.prepare(None).await?;
        partition(&region, &trial, SPLIT).await?;
        wait_until_failing_fast(&region, &trial.nodes[1]).await?;
        wait_until_failing_fast(&region, &trial.nodes[0]).await?;
        // Without the links of one more node, no majority is left, although node b still receives heartbeats.
        let no_majority = Pattern::parse(5, &format!("{SPLIT},ce,ec,de,ed"))?;
        packet_filter::apply(&region.cluster, &trial.nodes, &no_majority)?;
        wait_for_status(&region, FAILING, "has no quorum").await?;
        // As on a real network, nothing resets the stalled connections.
        packet_filter::heal()?;
        region.wait_until_all_serve().await?;
        region.passed()
    })
    .await
}

/// No node can connect to the leader; the leader can connect to none; each follower lacks one direction.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn followers_serve_when_leader_is_connected_one_way() -> anyhow::Result<()> {
    isolated(async || survives_patterns(3, &["ba,ca", "ab,ac", "ab,ca"]).await).await
}

/// The leader keeps a quorum, but belongs to no fully connected majority. First its two followers cannot
/// reach each other, and then only one follower can connect to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn connected_majority_serves_although_leader_has_a_quorum() -> anyhow::Result<()> {
    isolated(async || survives_patterns(5, &["ad,da,ae,ea,bc,cb", "ca,da,ea"]).await).await
}

/// The followers hold their calls during the election, instead of failing fast.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn killed_leader_fails_no_call_on_the_other_nodes() -> anyhow::Result<()> {
    let cluster = TestCluster::start("no-failed-call", &[REGION], 3).await?;
    let key_id = create_key(&mut any_kms(&cluster, REGION)?, false).await?;
    let leader = wait_for_leader(&cluster, REGION).await?;
    let (is_replaced, mut callers) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
    for node in cluster.nodes().iter().filter(|node| **node != leader) {
        for changes in [false, true] {
            let (kms, key_id, is_replaced) = (cluster.kms(node)?, key_id.clone(), Arc::clone(&is_replaced));
            encrypt(kms.clone(), key_id.clone(), CALL).await?;
            callers.spawn(async move {
                loop {
                    let is_last = is_replaced.load(Ordering::Relaxed);
                    if changes {
                        update_description(kms.clone(), key_id.clone(), CALL).await?
                    } else {
                        encrypt(kms.clone(), key_id.clone(), CALL).await?
                    }
                    if is_last {
                        return anyhow::Ok(());
                    }
                }
            });
        }
    }
    cluster.kill(&leader)?;
    leader_other_than(&cluster, &leader).await?;
    is_replaced.store(true, Ordering::Relaxed);
    for outcome in callers.join_all().await {
        outcome?;
    }
    cluster.passed();
    Ok(())
}

/// The lagging voter still responds to heartbeats, which are small.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_to_a_lagging_or_dead_voter_is_refused() -> anyhow::Result<()> {
    isolated(async || {
        let region = FaultyRegion::start("refused-transfer", 3).await?;
        let (cluster, trial) = (&region.cluster, region.prepare(Some(1)).await?);
        let (leader, target) = (&trial.nodes[0], NodeName::new(REGION, 3));
        let is_refused = async |reason: &str| {
            let term = cluster.status(leader).await?.term;
            let transfer = cluster.kmsctl(&["region", "transfer-leader", "--to", "3"]);
            let error = transfer.err().context("the transfer succeeded")?.to_string();
            anyhow::ensure!(error.contains(reason), "{error}");
            anyhow::ensure!(
                cluster.status(leader).await?.term == term,
                "the leader was deposed"
            );
            Ok(())
        };
        packet_filter::drop_large_packets(cluster, &target, 8_000)?;
        change(&mut cluster.kms(leader)?, &region.key_id).await?;
        is_refused("node 3 is behind").await?;
        region.heal().await?;
        cluster.kill(&target)?;
        is_refused("node 3 does not respond").await?;
        region.passed()
    })
    .await
}

/// The smaller size also stops TLS handshakes. The larger one is the mismatch of jumbo frames.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn leader_that_loses_large_packets_resigns_and_is_reported() -> anyhow::Result<()> {
    isolated(async || {
        let region = FaultyRegion::start("large-packets", 3).await?;
        for (leader_id, bytes) in [(1, 1_400), (2, 8_000)] {
            let (cluster, trial) = (&region.cluster, region.prepare(Some(leader_id)).await?);
            packet_filter::drop_large_packets(cluster, &trial.nodes[0], bytes)?;
            let stuck = change(&mut cluster.kms(&trial.nodes[0])?, &region.key_id).await;
            anyhow::ensure!(stuck.is_err(), "the large change was committed");
            ensure_served(&region, &trial, &[vec![1, 2]]).await?;
            reported(
                cluster,
                "log_stalled",
                &format!("Node {leader_id} of {REGION} resigned"),
            )
            .await?;
            region.heal().await?;
        }
        region.passed()
    })
    .await
}

/// The only follower could not be elected, so a resignation would stop Encrypt too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn stall_that_no_election_can_end_fails_the_status() -> anyhow::Result<()> {
    isolated(async || {
        let region = FaultyRegion::start("lasting-stall", 3).await?;
        let (cluster, trial) = (&region.cluster, region.prepare(Some(1)).await?);
        let mut kms = cluster.kms(&trial.nodes[0])?;
        cluster.kill(&NodeName::new(REGION, 3))?;
        packet_filter::drop_large_packets(cluster, &trial.nodes[0], 8_000)?;
        anyhow::ensure!(
            change(&mut kms, &region.key_id).await.is_err(),
            "the large change was committed"
        );
        wait_for_status(&region, FAILING, "has committed nothing").await?;
        reported(cluster, "log_stalled", "makes no progress on node 2").await?;
        encrypt(kms, region.key_id.clone(), CALL).await?;
        packet_filter::heal()?;
        wait_for_status(&region, 0, REGION).await?;
        region.passed()
    })
    .await
}
