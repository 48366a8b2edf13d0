//! The settings of a run, and the sequence of the main benchmark.

use crate::bench::ceilings::{Appends, GROUP, raw_appends, redb_appends};
use crate::bench::grpc::GrpcBench;
use crate::bench::http::run::aws_clients;
use crate::bench::in_process::decrypt_by_materials;
use crate::bench::operations::Operation;
use crate::bench::report::{Figure, Latency, Report, Threshold};
use crate::bench::scale::{fill, mib, replicated_key, visible_in_peer};
use crate::bench::sizes::{self, Restart};
use crate::bench::storm::{Turns, encrypt_beside_generation};
use crate::bench::usage::describe_machine;
use anyhow::Context;
use kms_harness::cluster::Cluster;
use kms_harness::memory::{Memory, memory};
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use std::io::Write;
use std::time::Duration;

const LEADER_WITHIN: Duration = Duration::from_secs(30);

/// What a benchmark run measures, and for how long.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Run briefly and ignore thresholds, only to check that everything works.
    pub smoke: bool,
    /// Measure only these operations and the echo server, unless the list is empty.
    pub only: Vec<Operation>,
    /// Measure only the HTTP API.
    pub aws_clients_only: bool,
    /// Measure only memory, disk use, restart time and backups with `keys` keys.
    pub sizes_only: bool,
    /// Skip the measurements beside hostile clients and RSA key generation.
    pub undisturbed: bool,
    /// The duration of one load run.
    pub load: Duration,
    /// How many times each load is run.
    pub repetitions: usize,
    /// The number of keys to create before timing a restart.
    pub keys: u64,
    /// The number of changes used to measure replication latency.
    pub changes: usize,
    /// How long to leave the nodes idle before reading their memory, and after a heavy load.
    pub rest: Duration,
}

impl Settings {
    /// The settings of a full run. It takes the median of many short rounds, because the processor time
    /// available on a shared host changes within seconds.
    pub fn full(keys: u64) -> Self {
        Self {
            smoke: false,
            only: Vec::new(),
            aws_clients_only: false,
            sizes_only: false,
            undisturbed: false,
            load: Duration::from_secs(2),
            repetitions: 5,
            keys,
            changes: 50,
            rest: Duration::from_secs(10),
        }
    }

    /// The settings of a smoke run, which takes about twenty seconds.
    pub fn smoke() -> Self {
        Self {
            smoke: true,
            load: Duration::from_millis(300),
            repetitions: 1,
            changes: 3,
            rest: Duration::from_millis(500),
            ..Self::full(0)
        }
    }

    /// Returns whether the run measures only a part of the main benchmark.
    pub fn is_partial(&self) -> bool {
        !self.only.is_empty() || self.aws_clients_only || self.sizes_only
    }

    pub(super) fn includes(&self, operation: Operation) -> bool {
        self.only.is_empty() || self.only.contains(&operation)
    }
}

/// Runs the main benchmark on a cluster of two regions, of which only that of `leader` must be running.
///
/// # Errors
/// Fails if any step fails.
pub async fn run(
    cluster: &Cluster,
    leader: &NodeName,
    settings: &Settings,
    out: &mut (impl Write + Send),
) -> anyhow::Result<Vec<Figure>> {
    let [here, there] = cluster.regions() else {
        anyhow::bail!("the bench needs two regions");
    };
    writeln!(out, "measuring {here}, led by {leader}")?;
    let mut bench = GrpcBench::new(cluster, leader).await?;
    if settings.aws_clients_only {
        return aws_clients(cluster, leader, &bench.fixture.key_id, settings, out).await;
    }
    if settings.sizes_only {
        return Box::pin(sizes::measure(&mut bench, settings, out)).await;
    }
    let mut figures = Vec::new();
    if settings.includes(Operation::CreateKey) {
        tokio::time::sleep(settings.rest).await;
        figures.extend(idle_memory(cluster, here)?);
    }
    figures.extend(bench.rates(settings, out).await?);
    if settings.includes(Operation::Encrypt) && !settings.undisturbed {
        let storms = Turns {
            count: settings.repetitions.min(3),
            load: settings.load,
            rest: settings.rest / 2,
        };
        writeln!(out, "measuring Encrypt during RSA-4096 key generation")?;
        figures.extend(encrypt_beside_generation(&bench.leader, &bench.fixture, storms).await?);
    }
    if settings.is_partial() {
        return Ok(figures);
    }
    writeln!(out, "measuring the HTTP API")?;
    figures.extend(aws_clients(cluster, leader, &bench.fixture.key_id, settings, out).await?);
    writeln!(out, "measuring the disk")?;
    bench.wait_until_idle(settings).await?;
    let disk = disk(cluster, settings)?;
    figures.extend(disk.figures());
    figures.extend(tokio::task::block_in_place(|| {
        decrypt_by_materials(settings.load)
    })?);
    writeln!(out, "creating {} keys and restarting a node", settings.keys)?;
    let keys = fill(cluster, leader, &bench.leader, &bench.fixture, settings.keys).await?;
    let restart = Restart::measure(&mut bench, settings).await?;
    figures.extend(restart.figures(keys, settings.keys));
    writeln!(out, "measuring replication latency to {there}")?;
    let round_trip = bench.round_trip(settings).await?;
    figures.extend(peer(cluster, here, there, settings, &disk, &round_trip).await?);
    Ok(figures)
}

/// Builds the report of a run.
///
/// # Errors
/// Fails if the machine cannot be described.
pub fn report(settings: &Settings, mut figures: Vec<Figure>) -> anyhow::Result<Report> {
    if settings.smoke {
        figures.iter_mut().for_each(|figure| figure.met = None);
    }
    Ok(Report {
        form: if settings.smoke { "smoke" } else { "full" },
        machine: describe_machine()?,
        compared_with: None,
        runs: 1,
        repetitions: settings.repetitions,
        load_seconds: settings.load.as_secs_f64(),
        figures,
    })
}

fn idle_memory(cluster: &Cluster, region: &str) -> anyhow::Result<Vec<Figure>> {
    let nodes = cluster.nodes_of(region);
    let all: anyhow::Result<Vec<Memory>> = nodes.iter().map(|node| memory(cluster, node)).collect();
    let all = all?;
    let most = all.iter().max().context("the region has no nodes")?;
    let locked = all.iter().map(|m| m.locked_bytes).min().unwrap_or(0);
    let below = Threshold::Below(120.0);
    Ok(vec![
        Figure::plain("idle node, resident", mib(most.resident_bytes), "MiB").must_be(below),
        Figure::plain("idle node, address space under mlockall", mib(locked), "MiB"),
    ])
}

struct Disk {
    raw_single: Appends,
    raw_grouped: Appends,
    redb_single: Appends,
    redb_grouped: Appends,
}

fn disk(cluster: &Cluster, settings: &Settings) -> anyhow::Result<Disk> {
    let folder = cluster.folder();
    tokio::task::block_in_place(|| {
        Ok(Disk {
            raw_single: raw_appends(folder, 1, settings.load)?,
            raw_grouped: raw_appends(folder, GROUP, settings.load)?,
            redb_single: redb_appends(folder, 1, settings.load)?,
            redb_grouped: redb_appends(folder, GROUP, settings.load)?,
        })
    })
}

impl Disk {
    fn figures(&self) -> Vec<Figure> {
        vec![
            Figure::appends("disk: fdatasync, one record", &self.raw_single),
            Figure::appends(format!("disk: fdatasync, {GROUP} records"), &self.raw_grouped),
            Figure::appends("disk: redb, one record", &self.redb_single),
            Figure::appends(format!("disk: redb, {GROUP} records"), &self.redb_grouped),
        ]
    }
}

/// Starts the second region and measures how long changes take to reach it.
async fn peer(
    cluster: &Cluster,
    here: &str,
    there: &str,
    settings: &Settings,
    disk: &Disk,
    round_trip: &Latency,
) -> anyhow::Result<Vec<Figure>> {
    cluster.bring_up().await?;
    let leader_here = until("a leader", LEADER_WITHIN, || cluster.leader(here)).await?;
    let leader_there = until("a leader", LEADER_WITHIN, || cluster.leader(there)).await?;
    let (mut kms_here, mut kms_there) = (cluster.kms(&leader_here)?, cluster.kms(&leader_there)?);
    let key = replicated_key(&mut kms_here, &kms_there, there).await?;
    let seen = visible_in_peer(&mut kms_here, &mut kms_there, &key, settings.changes).await?;
    let latency = Latency::of(&seen);
    let commit = Latency::of(&disk.redb_single.sync_us).p50_us;
    let unit = round_trip.p50_us + 2 * commit;
    let multiple = millis(latency.p50_us) / millis(unit.max(1));
    let mut shown = Figure::plain(
        "shared change visible in the peer region",
        millis(latency.p50_us),
        "ms",
    );
    shown.latency = Some(latency);
    Ok(vec![
        Figure::plain("round trip, one caller, median", millis(round_trip.p50_us), "ms"),
        Figure::plain("group commit, median", millis(commit), "ms"),
        shown.by("round trip + 2 group commits", multiple),
    ])
}

#[expect(clippy::cast_precision_loss, reason = "latencies are far below 2^52 us")]
fn millis(us: u64) -> f64 {
    us as f64 / 1_000.0
}
