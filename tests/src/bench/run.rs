//! Runs the main benchmark. Each load alternates with the echo server, so that other activity on the machine
//! affects both equally.

use crate::bench::backup::measure_backup;
use crate::bench::ceilings::{Appends, GROUP, raw_appends, redb_appends};
use crate::bench::echo::{EchoProcess, Protocol};
use crate::bench::http::run::aws_clients;
use crate::bench::in_process::{Signers, decrypt_by_materials};
use crate::bench::load::LoadResult;
use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Latency, Report, Threshold, median};
use crate::bench::scale::{
    Memory, fill, folder_bytes, memory, mib, replicated_key, restart, visible_in_peer,
};
use crate::bench::storm::{Turns, encrypt_beside_generation};
use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use crate::wait::until;
use anyhow::Context;
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

const LEADER_WITHIN: Duration = Duration::from_secs(30);

/// How often memory and disk use are sampled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What a benchmark run measures, and for how long.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Run briefly and ignore thresholds, only to check that everything works.
    pub smoke: bool,
    /// Measure only this operation and the echo server.
    pub only: Option<Operation>,
    /// Measure only the HTTP API.
    pub aws_clients_only: bool,
    /// Measure only memory, disk use, restart time and backups with `keys` keys.
    pub sizes_only: bool,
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
            only: None,
            aws_clients_only: false,
            sizes_only: false,
            load: Duration::from_secs(2),
            repetitions: 7,
            keys,
            changes: 50,
            rest: Duration::from_secs(10),
        }
    }

    /// The settings of a smoke run, which takes about twenty seconds.
    pub fn smoke() -> Self {
        Self {
            smoke: true,
            only: None,
            aws_clients_only: false,
            sizes_only: false,
            load: Duration::from_millis(300),
            repetitions: 1,
            keys: 0,
            changes: 3,
            rest: Duration::from_millis(500),
        }
    }
}

/// An operation, and whether it is sent to the leader (`true`) or to a follower.
type Turn = (Operation, bool);

const TURNS: [Turn; 10] = [
    (Operation::Encrypt, true),
    (Operation::Encrypt, false),
    (Operation::Decrypt, true),
    (Operation::Decrypt, false),
    (Operation::GenerateDataKey, true),
    (Operation::GenerateDataKey, false),
    (Operation::SignP256, true),
    (Operation::SignP256, false),
    (Operation::SignRsa2048, true),
    (Operation::CreateKey, true),
];

impl Settings {
    fn turns(&self) -> impl Iterator<Item = Turn> {
        let only = self.only;
        TURNS
            .into_iter()
            .filter(move |(operation, _)| only.is_none_or(|only| only == *operation))
    }
}

/// Runs the main benchmark on a cluster of two regions, of which only the first must be running.
///
/// # Errors
/// Fails if any step fails.
pub async fn run(
    cluster: &Cluster,
    settings: &Settings,
    out: &mut (impl Write + Send),
) -> anyhow::Result<Report> {
    let [here, there] = cluster.regions() else {
        anyhow::bail!("the bench needs two regions");
    };
    let mut figures = Vec::new();
    tokio::time::sleep(settings.rest).await;
    figures.extend(idle_memory(cluster, here)?);
    writeln!(out, "measuring the disk")?;
    let disk = disk(cluster, settings)?;
    let leader = until("a leader", LEADER_WITHIN, || cluster.leader(here)).await?;
    writeln!(out, "measuring {here}, led by {leader}")?;
    let mut bench = Bench::new(cluster, leader).await?;
    if settings.aws_clients_only {
        return report(settings, bench.aws_clients(settings, out).await?);
    }
    if settings.sizes_only {
        writeln!(out, "creating {} keys and restarting a node", settings.keys)?;
        return report(settings, sizes(cluster, &bench, settings.keys).await?);
    }
    bench.turns(settings, out).await?;
    figures.extend(bench.signers.figures());
    figures.extend(bench.rates(&disk)?);
    if settings.only.is_some_and(|only| only != Operation::Encrypt) {
        return report(settings, figures);
    }
    figures.push(bench.open_loop(settings).await?);
    let storms = Turns {
        count: settings.repetitions.min(3),
        load: settings.load,
        rest: settings.rest / 2,
    };
    writeln!(out, "measuring Encrypt during RSA-4096 key generation")?;
    figures.extend(encrypt_beside_generation(&bench.leader, &bench.fixture, storms).await?);
    if settings.only.is_some() {
        return report(settings, figures);
    }
    writeln!(out, "measuring the HTTP API")?;
    figures.extend(bench.aws_clients(settings, out).await?);
    figures.extend(disk.figures());
    figures.extend(tokio::task::block_in_place(|| {
        decrypt_by_materials(settings.load)
    })?);
    let leader = until("a leader", LEADER_WITHIN, || cluster.leader(here)).await?;
    writeln!(out, "creating {} keys and restarting a node", settings.keys)?;
    let keys = fill(cluster, &leader, &bench.leader, &bench.fixture, settings.keys).await?;
    figures.extend(restarted(cluster, &leader, keys).await?);
    writeln!(out, "measuring replication latency to {there}")?;
    let round_trip = bench.round_trip(settings).await?;
    figures.extend(peer(cluster, here, there, settings, &disk, &round_trip).await?);
    report(settings, figures)
}

/// Builds the report of a run.
///
/// # Errors
/// Fails if the number of processors cannot be determined.
pub fn report(settings: &Settings, mut figures: Vec<Figure>) -> anyhow::Result<Report> {
    if settings.smoke {
        figures.iter_mut().for_each(|figure| figure.met = None);
    }
    Ok(Report {
        form: if settings.smoke { "smoke" } else { "full" },
        processors: std::thread::available_parallelism()?.get(),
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

struct Bench<'a> {
    leader: Connections,
    follower: Connections,
    echo: Connections,
    fixture: Arc<Fixture>,
    signers: Signers,
    loads: BTreeMap<Turn, (LoadResult, Vec<f64>)>,
    echoes: Option<LoadResult>,
    // Keeps the echo server running until the benchmark ends.
    _echo: EchoProcess,
    cluster: &'a Cluster,
    leader_name: NodeName,
}

impl<'a> Bench<'a> {
    async fn new(cluster: &'a Cluster, leader: NodeName) -> anyhow::Result<Self> {
        let follower = cluster
            .nodes_of(&leader.region)
            .into_iter()
            .find(|node| *node != leader)
            .context("the region has no followers")?;
        let address = |node: &NodeName| cluster.address(node, Endpoint::Client);
        let process = EchoProcess::start(cluster, &leader, Protocol::Grpc).await?;
        let fixture = Fixture::make(&mut cluster.kms(&leader)?).await?;
        Ok(Self {
            leader: Connections::open(cluster, &address(&leader))?,
            follower: Connections::open(cluster, &address(&follower))?,
            echo: Connections::open(cluster, &process.address())?,
            fixture: Arc::new(fixture),
            signers: Signers::new()?,
            loads: BTreeMap::new(),
            echoes: None,
            _echo: process,
            cluster,
            leader_name: leader,
        })
    }

    /// Runs each load between two runs of the echo server, and compares it with their mean. For Sign, the
    /// baseline also includes the in-process signing time measured in the same round.
    async fn turns(&mut self, settings: &Settings, out: &mut (impl Write + Send)) -> anyhow::Result<()> {
        // Warm up, so that opening connections and filling caches is not measured.
        for connections in [&self.echo, &self.leader, &self.follower] {
            connections
                .closed(Operation::Encrypt, &self.fixture, CALLERS, settings.load / 3)
                .await?;
        }
        for repetition in 1..=settings.repetitions {
            let mut before = self.echo_turn(settings).await?;
            for turn in settings.turns() {
                let (operation, on_leader) = turn;
                let connections = if on_leader { &self.leader } else { &self.follower };
                let measured = connections
                    .closed(operation, &self.fixture, CALLERS, settings.load)
                    .await?;
                if operation == Operation::CreateKey {
                    // Nodes keep writing images and snapshots of the new keys for a while.
                    tokio::time::sleep(settings.rest).await;
                }
                let after = self.echo_turn(settings).await?;
                let echo = f64::midpoint(before, after).max(1.0);
                let signers = &mut self.signers;
                let ceiling =
                    tokio::task::block_in_place(|| signers.ceiling(operation, echo, settings.load / 2))?;
                let ratio = measured.per_second() / ceiling;
                before = after;
                writeln!(
                    out,
                    "  {repetition}/{} {operation:<16} {:<9} {:>9.0}/s  {ratio:.2} of {ceiling:.0}/s",
                    settings.repetitions,
                    place(on_leader),
                    measured.per_second()
                )?;
                self.record(turn, &measured, ratio)?;
            }
            let leads = self.cluster.leader(&self.leader_name.region).await?;
            anyhow::ensure!(
                leads == self.leader_name,
                "the leader changed from {} to {leads} under load, so the results are invalid",
                self.leader_name
            );
        }
        Ok(())
    }

    async fn echo_turn(&mut self, settings: &Settings) -> anyhow::Result<f64> {
        let measured = self
            .echo
            .closed(Operation::Encrypt, &self.fixture, CALLERS, settings.load)
            .await?;
        match &mut self.echoes {
            Some(all) => all.add(&measured)?,
            None => self.echoes = Some(measured.clone()),
        }
        Ok(measured.per_second())
    }

    fn record(&mut self, turn: Turn, measured: &LoadResult, ratio: f64) -> anyhow::Result<()> {
        match self.loads.get_mut(&turn) {
            Some((all, ratios)) => {
                all.add(measured)?;
                ratios.push(ratio);
            }
            None => {
                self.loads.insert(turn, (measured.clone(), vec![ratio]));
            }
        }
        Ok(())
    }

    fn rates(&self, disk: &Disk) -> anyhow::Result<Vec<Figure>> {
        let echoes = self.echoes.as_ref().context("the echo server was not measured")?;
        let mut figures = vec![Figure::rate("echo 1 KiB", echoes)];
        for ((operation, on_leader), (measured, ratios)) in TURNS
            .into_iter()
            .filter_map(|turn| Some((turn, self.loads.get(&turn)?)))
        {
            let name = format!("{operation}, {}", place(on_leader));
            let figure = Figure::rate(name, measured);
            figures.push(match operation {
                Operation::Encrypt => {
                    let least = if on_leader { 0.5 } else { 0.4 };
                    figure
                        .by("echo", median(ratios))
                        .ratio_must_be(Threshold::AtLeast(least))
                }
                Operation::SignP256 | Operation::SignRsa2048 => {
                    let figure = figure.by("1/(1/echo + 1/in-process)", median(ratios));
                    figure.ratio_must_be(Threshold::AtLeast(0.7))
                }
                Operation::Decrypt | Operation::GenerateDataKey => figure.by("echo", median(ratios)),
                Operation::CreateKey => {
                    let ratio = figure.value / disk.redb_grouped.records_per_second;
                    figure
                        .by("redb, grouped", ratio)
                        .must_be(Threshold::AtLeast(1_500.0))
                }
            });
        }
        Ok(figures)
    }

    async fn aws_clients(
        &self,
        settings: &Settings,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<Vec<Figure>> {
        aws_clients(
            self.cluster,
            &self.leader_name,
            &self.fixture.key_id,
            settings,
            out,
        )
        .await
    }

    /// Measures Encrypt at half the leader's maximum rate, which shows the latency of a region that is not
    /// overloaded.
    async fn open_loop(&self, settings: &Settings) -> anyhow::Result<Figure> {
        let (measured, _) = self
            .loads
            .get(&(Operation::Encrypt, true))
            .context("Encrypt was not measured")?;
        let rate = (measured.per_second() / 2.0).max(1.0);
        let measured = self
            .leader
            .open_at(Operation::Encrypt, &self.fixture, rate, settings.load)
            .await?;
        let ratio = measured.per_second() / rate;
        let name = "Encrypt 1 KiB, open loop at half that rate";
        Ok(Figure::rate(name, &measured).by("target rate", ratio))
    }

    /// Measures the round-trip time with a single caller of the echo server.
    async fn round_trip(&self, settings: &Settings) -> anyhow::Result<Latency> {
        let measured = self
            .echo
            .closed(Operation::Encrypt, &self.fixture, 1, settings.load)
            .await?;
        Ok(Latency::of(&measured.latency_us))
    }
}

/// Measures peak memory and disk use while creating `keys` keys, then restart time, backups and final disk
/// use.
async fn sizes(cluster: &Cluster, bench: &Bench<'_>, keys: u64) -> anyhow::Result<Vec<Figure>> {
    let nodes = cluster.nodes_of(&bench.leader_name.region);
    let (mut most_memory, mut most_disk) = (0, 0);
    let filling = fill(cluster, &bench.leader_name, &bench.leader, &bench.fixture, keys);
    let mut filling = std::pin::pin!(filling);
    let keys = loop {
        tokio::select! {
            keys = &mut filling => break keys?,
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        for node in &nodes {
            most_memory = most_memory.max(memory(cluster, node)?.resident_bytes);
            most_disk = most_disk.max(folder_bytes(&cluster.node(node).data())?);
        }
    };
    let mut figures = vec![
        Figure::plain(
            format!("peak memory while creating {keys} keys"),
            mib(most_memory),
            "MiB",
        ),
        Figure::plain(
            format!("peak disk use while creating {keys} keys"),
            mib(most_disk),
            "MiB",
        ),
    ];
    figures.extend(restarted(cluster, &bench.leader_name, keys).await?);
    let (leader, fixture) = (&bench.leader_name, &bench.fixture);
    figures.extend(measure_backup(cluster, leader, &bench.leader, fixture, keys).await?);
    let disk: anyhow::Result<Vec<u64>> = nodes
        .iter()
        .map(|node| Ok(folder_bytes(&cluster.node(node).data())?))
        .collect();
    let disk = disk?.into_iter().max().unwrap_or(0);
    figures.push(Figure::plain(format!("disk with {keys} keys"), mib(disk), "MiB"));
    Ok(figures)
}

async fn restarted(cluster: &Cluster, leader: &NodeName, keys: u64) -> anyhow::Result<Vec<Figure>> {
    let region = &leader.region;
    let follower = cluster
        .nodes_of(region)
        .into_iter()
        .find(|node| node != leader)
        .context("the region has no followers")?;
    let took = restart(cluster, &follower).await?;
    let resident = memory(cluster, &follower)?.resident_bytes;
    let below = Threshold::Below(10.0);
    Ok(vec![
        Figure::plain(
            format!("restart of a node with {keys} keys"),
            took.as_secs_f64(),
            "s",
        )
        .must_be(below),
        Figure::plain(
            format!("restarted node with {keys} keys, resident"),
            mib(resident),
            "MiB",
        ),
    ])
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

const fn place(on_leader: bool) -> &'static str {
    if on_leader { "leader" } else { "follower" }
}
