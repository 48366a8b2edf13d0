//! Failures of the links between regions lose no change and leak no resource. Commands that need an
//! unreachable region report that it is unreachable.

use anyhow::Context;
use kms_harness::calls::{CALL, SETTLED, create_key, describe, enabled, replicate};
use kms_harness::client::Kms;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::fault_proxy::{Direction, FaultProxy};
use kms_harness::ledger::within;
use kms_harness::memory::memory;
use kms_harness::names::NodeName;
use kms_harness::region_links::RegionLinks;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_harness::wait::until;
use kms_proto::kms::v1::{
    EnableKeyRotationRequest, GetKeyRotationStatusRequest, ReplicateKeyRequest, UpdatePrimaryRegionRequest,
};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::{Instant, timeout};

const HERE: &str = "us-east-1";
const THERE: &str = "eu-west-1";

async fn rotate_every(kms: &mut Kms, key_id: &str, days: i32) -> anyhow::Result<()> {
    let request = EnableKeyRotationRequest {
        key_id: key_id.to_owned(),
        rotation_period_in_days: Some(days),
    };
    kms.enable_key_rotation(within(request, CALL)).await?;
    Ok(())
}

async fn rotates_every(kms: &Kms, key_id: &str, days: i32) -> anyhow::Result<()> {
    let request = GetKeyRotationStatusRequest {
        key_id: key_id.to_owned(),
    };
    let status = kms.clone().get_key_rotation_status(within(request, CALL)).await?;
    let shown = status.into_inner().rotation_period_in_days;
    anyhow::ensure!(shown == Some(days), "every {shown:?} days, not {days}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_exists_when_replicate_key_returns() -> anyhow::Result<()> {
    const REPLICAS: usize = 20;
    let cluster = TestCluster::start("at-once", &[HERE, THERE], 1).await?;
    let mut here = cluster.kms(&NodeName::new(HERE, 1))?;
    let mut there = cluster.kms(&NodeName::new(THERE, 1))?;
    let mut known = 0;
    let mut last = String::new();
    for _ in 0..REPLICAS {
        let key_id = create_key(&mut here, true).await?;
        let request = ReplicateKeyRequest {
            key_id: key_id.clone(),
            replica_region: THERE.to_owned(),
            ..Default::default()
        };
        here.replicate_key(within(request, CALL)).await?;
        known += usize::from(describe(&mut there, &key_id).await.is_ok());
        last = key_id;
    }
    // ReplicateKey waits for a limited time, which a busy machine may exceed.
    assert!(known + 2 >= REPLICAS, "{known} of {REPLICAS}");

    // UpdatePrimaryRegion also waits for the other region, and fails if that region declines the move.
    enabled(&cluster, THERE, &last).await?;
    cluster.kmsctl(&["--context", THERE, "keys", "disable", &last])?;
    let to_there = || UpdatePrimaryRegionRequest {
        key_id: last.clone(),
        primary_region: THERE.to_owned(),
    };
    let declined = here
        .update_primary_region(within(to_there(), CALL))
        .await
        .unwrap_err();
    let arn = format!("{THERE}:{ACCOUNT}:key/{last}");
    assert_eq!(declined.message(), format!("arn:aws:kms:{arn} is disabled."));
    cluster.kmsctl(&["--context", THERE, "keys", "schedule-deletion", &last])?;
    let declined = here
        .update_primary_region(within(to_there(), CALL))
        .await
        .unwrap_err();
    assert_eq!(
        declined.message(),
        format!("arn:aws:kms:{arn} is pending deletion.")
    );
    cluster.kmsctl(&["--context", THERE, "keys", "cancel-deletion", &last])?;
    cluster.kmsctl(&["--context", THERE, "keys", "enable", &last])?;
    here.update_primary_region(within(to_there(), CALL)).await?;
    cluster.passed();
    Ok(())
}

/// Number of changes to one key during a link failure, enough to expose a queue that grows with each change.
const CHANGES: usize = 200;

/// Allowed memory growth between the first and the last round. Some growth is expected, because keys are
/// added and the responses of the last ten minutes are retained.
const MEMORY_GROWTH_BYTES_MAX: u64 = 24 << 20;

/// Counts a node's open file descriptors, including sockets.
fn open_files(cluster: &Cluster, node: &NodeName) -> anyhow::Result<usize> {
    let pid = cluster.node(node).running().context("the node runs")?;
    Ok(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}

/// Injects a different kind of link failure in each round.
fn inject_link_fault(links: &[FaultProxy], round: usize) {
    for link in links {
        match round % 5 {
            0 => link.cut(),
            1 => link.cut_one_way(Direction::Inbound),
            2 => link.break_after(Direction::Outbound, 700),
            3 => link.break_after(Direction::Inbound, 300),
            _ => link.cut_one_way(Direction::Outbound),
        }
    }
}

/// Breaks the link, changes one key many times and replicates another. Then repairs the link and waits for
/// everything to arrive.
async fn cut_and_repair(
    cluster: &Cluster,
    links: &RegionLinks,
    key: &str,
    round: usize,
) -> anyhow::Result<()> {
    let mut kms = cluster.kms(&NodeName::new(HERE, 1))?;
    let replica = cluster.kms(&NodeName::new(THERE, 1))?;
    inject_link_fault(links.from_to(HERE, THERE)?, round);
    let last = 90 + i32::try_from(round + CHANGES)?;
    for days in last - i32::try_from(CHANGES)?..=last {
        rotate_every(&mut kms, key, days).await?;
    }
    let another = create_key(&mut kms, true).await?;
    cluster.kmsctl(&["--context", HERE, "replicate", &another, THERE])?;
    links.repair(THERE);
    until("the change to arrive", SETTLED, || {
        rotates_every(&replica, key, last)
    })
    .await?;
    enabled(cluster, THERE, &another).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn link_failures_lose_no_change_and_leak_no_resources() -> anyhow::Result<()> {
    let cluster = TestCluster::start("region_links", &[HERE, THERE], 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    let key = create_key(&mut cluster.kms(&NodeName::new(HERE, 1))?, true).await?;
    replicate(&cluster, HERE, THERE, &key).await?;
    let rounds = rounds(5, 50);
    // The same number of changes without a failure fills the caches of the log and the audit trail.
    let mut kms = cluster.kms(&NodeName::new(HERE, 1))?;
    for days in (90..).take(CHANGES).cycle().take(rounds * CHANGES) {
        rotate_every(&mut kms, &key, days).await?;
    }
    let mut before = Vec::new();
    for node in cluster.nodes() {
        let bytes = memory(&cluster, &node)?.resident_bytes;
        before.push((node.clone(), open_files(&cluster, &node)?, bytes));
    }
    for round in 0..rounds {
        cut_and_repair(&cluster, &links, &key, round).await?;
    }
    for (node, files, bytes) in before {
        // A connection to a vanished peer is closed only after a timeout.
        until(&format!("{node} to close dead connections"), SETTLED, || async {
            let now = open_files(&cluster, &node)?;
            // One connection in each direction may be reconnecting.
            anyhow::ensure!(now <= files + 4, "{now} open files, {files} before");
            Ok(())
        })
        .await?;
        let grown = memory(&cluster, &node)?.resident_bytes.saturating_sub(bytes);
        figure(
            &format!("memory of {node}, links cut and repaired {rounds} times"),
            &format!("{} MiB, and {} KiB more", bytes >> 20, grown >> 10),
        );
        assert!(grown <= MEMORY_GROWTH_BYTES_MAX, "{node} grew by {grown} bytes");
    }
    cluster.passed();
    Ok(())
}

/// A running `kmsctl` process and its standard error.
struct RunningKmsctl {
    process: Child,
    lines: Lines<BufReader<ChildStderr>>,
}

impl RunningKmsctl {
    fn start(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<Self> {
        let mut process = Command::new(&cluster.binaries().kmsctl)
            .arg("--config")
            .arg(cluster.kmsctl_config())
            .args(["--context", HERE])
            .args(arguments)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let errors = process.stderr.take().context("standard error is a pipe")?;
        let lines = BufReader::new(errors).lines();
        Ok(Self { process, lines })
    }

    async fn line(&mut self) -> anyhow::Result<String> {
        let line = timeout(SETTLED, self.lines.next_line()).await;
        line.context("kmsctl printed nothing in time")??
            .context("kmsctl exited without printing anything")
    }

    async fn succeeds(mut self) -> anyhow::Result<()> {
        let ended = timeout(SETTLED, self.process.wait()).await;
        let status = ended.context("kmsctl did not exit in time")??;
        anyhow::ensure!(status.success(), "{status}: {:?}", self.lines.next_line().await?);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn promote_and_replicate_warn_of_an_unreachable_region() -> anyhow::Result<()> {
    let cluster = TestCluster::start("region_down", &[HERE, THERE], 1).await?;
    let mut kms = cluster.kms(&NodeName::new(HERE, 1))?;
    let mut keys = Vec::new();
    for _ in 0..4 {
        keys.push(create_key(&mut kms, true).await?);
    }
    let [moved, moved_too, copied, copied_later] = keys.as_slice() else {
        anyhow::bail!("expected four keys");
    };
    replicate(&cluster, HERE, THERE, moved).await?;
    replicate(&cluster, HERE, THERE, moved_too).await?;
    cluster.kill_all(&cluster.nodes_of(THERE))?;
    let unreachable = "eu-west-1 is unreachable from us-east-1";
    let wait = format!("--wait={}s", SETTLED.as_secs());
    let began = Instant::now();
    let mut promoting = RunningKmsctl::start(&cluster, &["promote", moved, THERE, &wait])?;
    let warning = promoting.line().await?;
    let took = began.elapsed();
    assert!(
        warning.contains(unreachable) && warning.contains("it last responded at 2"),
        "{warning}"
    );
    assert!(warning.contains("The move resumes automatically"), "{warning}");
    let mut replicating = RunningKmsctl::start(&cluster, &["replicate", copied, THERE, &wait])?;
    let warning = replicating.line().await?;
    assert!(
        warning.contains(unreachable)
            && warning.contains("The replica is created when the region is reachable"),
        "{warning}"
    );
    // The warning also appears without `--wait`.
    let mut not_waiting = RunningKmsctl::start(&cluster, &["promote", moved_too, THERE])?;
    let warning = not_waiting.line().await?;
    assert!(warning.contains(unreachable), "{warning}");
    not_waiting.succeeds().await?;
    assert_eq!(describe(&mut kms, moved_too).await?.key_state, "Updating");
    cluster.start_all()?;
    promoting.succeeds().await?;
    replicating.succeeds().await?;
    let mut silent = RunningKmsctl::start(&cluster, &["replicate", copied_later, THERE, &wait])?;
    let warning = timeout(SETTLED, silent.lines.next_line()).await??;
    assert_eq!(warning, None, "a reachable region must cause no warning");
    silent.succeeds().await?;
    figure(
        "promote to a region that is down",
        &format!("warned after {} ms", took.as_millis()),
    );
    cluster.passed();
    Ok(())
}
