//! Measures the cost of continuous backup to an S3 server on the same machine, its lag, and the memory of a
//! long replay.

pub mod checks;

use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{fill, mib, peak_during, pids, restart};
use crate::bench::usage::wait_until_quiet;
use anyhow::ensure;
use kms_harness::cluster::Endpoint;
use kms_harness::continuous_backup::{configure, in_bucket, progress, wait_until_covered};
use kms_harness::ledger::update_description;
use kms_harness::load::{LoadResult, closed_loop};
use kms_harness::memory::{memory, memory_of};
use kms_harness::names::NodeName;
use kms_harness::replacement::wait_for_leader;
use kms_harness::s3::S3Server;
use kms_harness::test_cluster::TestCluster;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

const REGION: &str = "us-east-1";
const CALL: Duration = Duration::from_secs(30);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
const QUIET_WINDOW: Duration = Duration::from_millis(300);

/// The length of the replayed log, for each key in the state.
const ENTRIES_PER_KEY: u64 = 10;

/// The memory that a replay may use beyond that of a restart.
const REPLAY_OVERHEAD_MIB: f64 = 32.0;

struct Region {
    cluster: TestCluster,
    leader: NodeName,
    connections: Connections,
    fixture: Arc<Fixture>,
}

impl Region {
    async fn start(nodes: u64, sections: &str) -> anyhow::Result<Self> {
        let cluster = TestCluster::make("bench", &[REGION], nodes, |_| ()).await?;
        configure(&cluster, sections)?;
        cluster.bring_up_region(REGION).await?;
        let leader = wait_for_leader(&cluster, REGION).await?;
        Ok(Self {
            connections: Connections::open(&cluster, &cluster.address(&leader, Endpoint::Client))?,
            fixture: Arc::new(Fixture::make(&mut cluster.kms(&leader)?).await?),
            cluster,
            leader,
        })
    }

    /// Runs a load, and waits for the work that it leaves behind, so that the next region is not charged for it.
    async fn load(&self, operation: Operation, settings: &Settings) -> anyhow::Result<LoadResult> {
        let result = self
            .connections
            .closed(operation, &self.fixture, CALLERS, settings.load)
            .await?;
        if !settings.smoke {
            wait_until_quiet(&pids(&self.cluster, &self.cluster.nodes())?, QUIET_WINDOW).await?;
        }
        result.without_failures()
    }

    /// Returns the longest time from a change's response until the covered index includes it, beside other changes.
    async fn longest_lag(&self, samples: usize) -> anyhow::Result<Duration> {
        let sample = async {
            let mut longest = Duration::ZERO;
            for _ in 0..samples {
                update_description(self.connections.client(0), self.fixture.key_id.clone(), CALL).await?;
                let began = Instant::now();
                let (index, _) = progress(&self.cluster, &self.leader).await?;
                while progress(&self.cluster, &self.leader).await?.1.covered_index < index {
                    ensure!(began.elapsed() < CALL, "log entry {index} was not covered");
                    tokio::time::sleep(SAMPLE_INTERVAL).await;
                }
                longest = longest.max(began.elapsed());
            }
            Ok(longest)
        };
        self.connections
            .open_during(Operation::CreateKey, &self.fixture, 100.0, Box::pin(sample))
            .await?
            .1
    }
}

/// Runs all measurements. Without an S3 server it reports a skip.
///
/// # Errors
/// Fails if a request or the restore fails.
pub async fn measure(settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let Some(server) = S3Server::start("bench of continuous backup").await? else {
        ensure!(
            settings.smoke,
            "this benchmark needs SeaweedFS: run scripts/install-test-tools"
        );
        return Ok(Vec::new());
    };
    let mut figures = Box::pin(rates(&server, settings)).await?;
    figures.extend(Box::pin(replay(&server, settings)).await?);
    Ok(figures)
}

/// Alternates loads between a region without backups, one that archives its log, and one that requires that.
async fn rates(server: &S3Server, settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let mut regions = Vec::new();
    for sections in [
        String::new(),
        in_bucket(server, "archived"),
        in_bucket(server, "required"),
    ] {
        regions.push(Region::start(3, &sections).await?);
    }
    regions[2].cluster.kmsctl(&["backup", "require", "on"])?;
    let mut figures = Vec::new();
    for (operation, name, targets) in [
        (Operation::Encrypt, "Encrypt", [0.97, 0.97]),
        (Operation::CreateKey, "CreateKey", [0.9, 0.5]),
    ] {
        let mut runs: [Vec<LoadResult>; 3] = Default::default();
        for round in 0..settings.repetitions {
            for index in (round..round + 3).map(|turn| turn % 3) {
                runs[index].push(regions[index].load(operation, settings).await?);
            }
        }
        figures.push(Figure::rate(
            format!("{name}, no backups"),
            &LoadResult::sum(&runs[0])?,
        ));
        for ((mode, target), own) in ["archived log", "backups required"]
            .into_iter()
            .zip(targets)
            .zip(&runs[1..])
        {
            let pairs = own.iter().zip(&runs[0]);
            let ratios: Vec<f64> = pairs
                .map(|(own, plain)| own.per_second() / plain.per_second())
                .collect();
            let figure = Figure::rate(format!("{name}, {mode}"), &LoadResult::sum(own)?);
            figures.push(
                figure
                    .by("no backups", median(&ratios))
                    .ratio_must_be(Threshold::AtLeast(target)),
            );
        }
    }
    let lag = regions[1].longest_lag(2 * settings.repetitions).await?;
    figures.push(
        Figure::plain("longest lag of the covered index", lag.as_secs_f64(), "s")
            .must_be(Threshold::Below(2.0)),
    );
    for region in regions {
        region.cluster.passed();
    }
    Ok(figures)
}

/// Compares the peak memory of a restore that replays a region's whole log with that of a restart.
async fn replay(server: &S3Server, settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let sections = in_bucket(server, "replayed");
    let Region {
        mut cluster,
        leader,
        connections,
        fixture,
    } = Region::start(1, &sections).await?;
    wait_until_covered(&cluster, REGION).await?;
    let backup = cluster.folder().join("first.backup").display().to_string();
    cluster.kmsctl(&["backup", "create", "--out", &backup])?;
    let first_index = progress(&cluster, &leader).await?.0;
    let keys = fill(&cluster, &leader, &connections, &fixture, settings.keys).await?;
    let change = move |caller, _| {
        let changed = update_description(connections.client(caller), fixture.key_id.clone(), CALL);
        async { changed.await.map_err(|status| status.to_string()) }
    };
    while progress(&cluster, &leader).await?.0 - first_index < settings.keys * ENTRIES_PER_KEY {
        closed_loop(CALLERS, settings.load, change.clone())
            .await?
            .without_failures()?;
    }
    let entries = wait_until_covered(&cluster, REGION)
        .await?
        .saturating_sub(first_index);
    restart(&cluster, &leader).await?;
    let restart_mib = mib(memory(&cluster, &leader)?.peak_bytes);

    cluster.kill(&leader)?;
    let node = cluster.plan_node(REGION)?;
    cluster.forget_node(&leader)?;
    configure(&cluster, &sections)?;
    let mut command = tokio::process::Command::new(&cluster.binaries().kmsd);
    command
        .args(["restore", "--from", &backup, "--replay", "--config"])
        .arg(cluster.node(&node).config());
    let (began, mut child) = (
        Instant::now(),
        command.stdout(Stdio::null()).kill_on_drop(true).spawn()?,
    );
    let pid = child.id().unwrap_or_default();
    // The last sample finds the process gone.
    let peak = || Ok(memory_of(pid).map_or(0, |memory| memory.peak_bytes));
    let (status, peak_bytes) = peak_during(async { Ok(child.wait().await?) }, SAMPLE_INTERVAL, peak).await?;
    let took = began.elapsed();
    ensure!(status.success(), "kmsd restore failed");
    cluster.passed();
    Ok(vec![
        Figure::plain(
            format!("restore that replays {entries} entries"),
            took.as_secs_f64(),
            "s",
        ),
        Figure::plain(
            format!("peak memory of a restart, {keys} keys"),
            restart_mib,
            "MiB",
        ),
        Figure::plain("peak memory of that restore", mib(peak_bytes), "MiB")
            .must_be(Threshold::AtMost(restart_mib + REPLAY_OVERHEAD_MIB)),
    ])
}
