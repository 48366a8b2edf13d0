//! Checks the time limits for recovering from faults. The cluster tests inject the same faults, but check
//! only the outcome, because they must also pass on a busy machine.

use crate::bench::drain::{replicated_keys, wait_until_drained};
use crate::bench::operations::Connections;
use crate::bench::report::{Figure, Threshold};
use crate::bench::run::Settings;
use anyhow::Context;
use kms_harness::block_device::{self, BlockDevice, Filler};
use kms_harness::calls::create_key;
use kms_harness::client::exception;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::disk_filling::{DISK_MIB, change, refused_by_disk};
use kms_harness::ledger::{Writers, wait_until_working};
use kms_harness::names::NodeName;
use kms_harness::ports::PortBlock;
use kms_harness::replacement::wait_for_leader;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster, binaries};
use kms_harness::wait::until;
use kms_proto::kms::v1::{CreateKeyRequest, DescribeKeyRequest, ListKeysRequest};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

const REGION: &str = THREE_REGIONS[0];

/// How long to wait for a recovery. It is far above every limit, so that a miss is reported with its time.
const RECOVERED_WITHIN: Duration = Duration::from_secs(120);

/// How long a seal stays broken in a full run. The pause between retries reaches its maximum meanwhile.
const SEALED_FOR: Duration = Duration::from_secs(35);

/// Injects each fault into a cluster of its own, and times the recovery.
///
/// # Errors
/// Fails if a cluster does not recover.
pub async fn measure(settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let mut figures = vec![limited("kmsd dev ready", start_dev_server().await?, 20.0)];

    let cluster = TestCluster::start("bench-nodes", &[REGION], 3).await?;
    let kills = if settings.smoke { 1 } else { 20 };
    figures.extend([
        limited(
            "killed leader replaced, slowest",
            kill_leaders(&cluster, kills).await?,
            2.0,
        ),
        limited(
            "kmsctl status --timeout 1s, all nodes paused",
            status_of_paused_nodes(&cluster).await?,
            3.0,
        ),
        limited(
            "call rejected, only the leader left",
            lose_quorum(&cluster, true).await?,
            5.0,
        ),
        limited(
            "call rejected, only a follower left",
            lose_quorum(&cluster, false).await?,
            5.0,
        ),
    ]);
    cluster.passed();

    let sealed_for = if settings.smoke {
        Duration::ZERO
    } else {
        SEALED_FOR
    };
    figures.push(limited(
        "node serves after a seal's repair",
        repair_seal(sealed_for).await?,
        30.0,
    ));
    if block_device::available() {
        figures.push(limited(
            "changes resume after space is freed",
            free_disk().await?,
            10.0,
        ));
    } else {
        skipped("full disks", "they need root and loop devices");
    }
    figures.extend(lose_region(if settings.smoke { 10 } else { 1_000 }).await?);
    Ok(figures)
}

fn limited(name: &str, took: Duration, limit_s: f64) -> Figure {
    Figure::plain(name, took.as_secs_f64(), "s").must_be(Threshold::AtMost(limit_s))
}

/// Returns the time until `kmsd dev` has printed its instructions.
async fn start_dev_server() -> anyhow::Result<Duration> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("bench-dev")?;
    let began = Instant::now();
    let mut dev = Command::new(binaries()?.kmsd)
        .args(["dev", "--port-base", &ports.base().to_string(), "--folder"])
        .arg(scratch.path().join("dev"))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(dev.stdout.take().context("no standard output")?).lines();
    while !lines
        .next_line()
        .await?
        .context("kmsd dev has exited")?
        .contains("Ctrl-C")
    {}
    let took = began.elapsed();
    let id = dev.id().context("kmsd dev has exited")?;
    kill(Pid::from_raw(id.try_into()?), Signal::SIGTERM)?;
    dev.wait().await?;
    scratch.passed();
    Ok(took)
}

/// Kills leaders under load. Returns the longest time until both other nodes served a change and a read.
async fn kill_leaders(cluster: &Cluster, kills: usize) -> anyhow::Result<Duration> {
    let mut writers = Writers::start(cluster, REGION, 4).await?;
    let key_id = create_key(&mut cluster.kms(&NodeName::new(REGION, 1))?, false).await?;
    let mut slowest = Duration::ZERO;
    for _ in 0..kills {
        writers.complete_rounds(20).await?;
        let leader = wait_for_leader(cluster, REGION).await?;
        let mut survivors = cluster.nodes();
        survivors.retain(|node| *node != leader);
        let began = Instant::now();
        cluster.kill(&leader)?;
        wait_until_working(cluster, &survivors, &key_id).await?;
        slowest = slowest.max(began.elapsed());
        cluster.start(&leader)?;
        cluster.region_ready(REGION).await?;
    }
    writers.stop().await?;
    Ok(slowest)
}

/// Returns how long `kmsctl status` waits for nodes that accept connections but never respond.
async fn status_of_paused_nodes(cluster: &Cluster) -> anyhow::Result<Duration> {
    let signal_all = |signal| {
        cluster
            .nodes()
            .iter()
            .try_for_each(|node| cluster.node(node).signal(signal))
    };
    signal_all(Signal::SIGSTOP)?;
    let began = Instant::now();
    let status = cluster.kmsctl(&["status", "--timeout", "1s"]);
    let took = began.elapsed();
    signal_all(Signal::SIGCONT)?;
    anyhow::ensure!(status.is_err(), "kmsctl status reports paused nodes as healthy");
    cluster.region_ready(REGION).await?;
    Ok(took)
}

/// Kills all nodes but one, and returns how long that node takes to reject a read and a change. The calls
/// have no deadline of their own.
async fn lose_quorum(cluster: &Cluster, leader_survives: bool) -> anyhow::Result<Duration> {
    let leader = wait_for_leader(cluster, REGION).await?;
    let mut victims = cluster.nodes();
    let survivor = victims
        .iter()
        .position(|node| (*node == leader) == leader_survives);
    let survivor = victims.remove(survivor.context("the region has no such node")?);
    let mut reader = cluster.kms(&survivor)?;
    let mut writer = reader.clone();
    // Connect first, so that only the calls are measured.
    reader.list_keys(ListKeysRequest::default()).await?;
    cluster.kill_all(&victims)?;
    let began = Instant::now();
    let (read, changed) = tokio::join!(
        reader.list_keys(ListKeysRequest::default()),
        writer.create_key(CreateKeyRequest::default())
    );
    let took = began.elapsed();
    for status in [read.err(), changed.err()] {
        let status = status.context("a call succeeded without a quorum")?;
        anyhow::ensure!(exception(&status) == "DependencyTimeoutException", "{status}");
    }
    cluster.start_all()?;
    cluster.region_ready(REGION).await?;
    Ok(took)
}

/// Starts a node without its root key file, and returns the time from the file's return until it serves.
async fn repair_seal(sealed_for: Duration) -> anyhow::Result<Duration> {
    let cluster = TestCluster::start("bench-seal", &[REGION], 1).await?;
    let node = NodeName::new(REGION, 1);
    let key_file = cluster.folder().join(REGION).join("root.key");
    let kept = key_file.with_extension("kept");
    cluster.stop(&node)?;
    std::fs::rename(&key_file, &kept)?;
    cluster.start(&node)?;
    until("the node to be sealed", RECOVERED_WITHIN, || async {
        let seals = cluster.status(&node).await?.seals;
        anyhow::ensure!(seals.is_some_and(|seals| seals.sealed), "it is not sealed");
        Ok(())
    })
    .await?;
    tokio::time::sleep(sealed_for).await;
    std::fs::rename(&kept, &key_file)?;
    let began = Instant::now();
    cluster.region_ready(REGION).await?;
    let took = began.elapsed();
    cluster.passed();
    Ok(took)
}

/// Fills a node's disk until it rejects changes, and returns the time from freeing it until one succeeds.
async fn free_disk() -> anyhow::Result<Duration> {
    let cluster = TestCluster::make("bench-disk", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    let files = cluster.node(&node);
    let device = BlockDevice::with_size(DISK_MIB, files.folder.join("disk.ext4"), files.data())?;
    let measured = async {
        cluster.bring_up().await?;
        let mut kms = cluster.kms(&node)?;
        let key_id = create_key(&mut kms, false).await?;
        let filler = Filler::start(&files.data())?;
        refused_by_disk(kms.clone(), &key_id).await?;
        drop(filler);
        let began = Instant::now();
        until("changes to resume", RECOVERED_WITHIN, || async {
            Ok(change(&mut kms.clone(), &key_id).await?)
        })
        .await?;
        anyhow::Ok(began.elapsed())
    }
    .await;
    // The node must stop before its disk can be unmounted.
    cluster.kill(&node)?;
    drop(device);
    let took = measured?;
    cluster.passed();
    Ok(took)
}

/// Times the failover of a killed region with `count` multi-Region keys, and the region's return.
async fn lose_region(count: u64) -> anyhow::Result<[Figure; 2]> {
    let [lost, successor, _] = THREE_REGIONS;
    let cluster = TestCluster::start("bench-regions", &THREE_REGIONS, 3).await?;
    cluster.kmsctl(&["--context", lost, "council", "form"])?;
    let leader = wait_for_leader(&cluster, lost).await?;
    let connections = Connections::open(&cluster, &cluster.address(&leader, Endpoint::Client))?;
    let keys = replicated_keys(&connections, cluster.regions()[1..].into(), count).await?;
    wait_until_drained(&cluster, &leader).await?;

    cluster.kill_all(&cluster.nodes_of(lost))?;
    let began = Instant::now();
    let promote = ["disaster", "promote", "--lost", lost, "--to", successor];
    cluster.kmsctl(
        &[
            &promote[..],
            &["--context", successor, "--yes", "--although-it-answers"],
        ]
        .concat(),
    )?;
    let failover = began.elapsed();

    let began = Instant::now();
    cluster.start_all()?;
    let kms = cluster.kms(&leader)?;
    for key_id in &keys {
        until("the returned region to follow", RECOVERED_WITHIN, || async {
            let request = DescribeKeyRequest {
                key_id: key_id.clone(),
                ..Default::default()
            };
            let key = kms.clone().describe_key(request).await?.into_inner().key_metadata;
            let primary = key.and_then(|key| key.multi_region_configuration?.primary_key);
            anyhow::ensure!(
                primary.is_some_and(|key| key.region == successor),
                "{key_id} has not moved"
            );
            Ok(())
        })
        .await?;
    }
    let returned = began.elapsed();
    cluster.passed();
    Ok([
        limited(&format!("region failover, {count} keys"), failover, 20.0),
        limited("returned region follows the new primaries", returned, 30.0),
    ])
}
