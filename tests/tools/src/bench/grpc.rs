//! Measures the gRPC operations. Each load alternates with the echo server, so that other activity on the
//! machine affects both equally.

use crate::bench::ceilings::{GROUP, redb_appends};
use crate::bench::echo::{EchoProcess, Protocol};
use crate::bench::in_process::Signers;
use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Latency, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{follower_of, wait_until_idle};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::load::LoadResult;
use kms_harness::names::NodeName;
use kms_harness::replacement::wait_for_leader;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

/// Each operation, and whether it is sent to the leader (`true`) or to a follower.
const LOADS: [(Operation, bool); 10] = [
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

/// A running region, an echo server, and connections to both.
pub(super) struct GrpcBench<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) leader_name: NodeName,
    pub(super) leader: Connections,
    pub(super) fixture: Arc<Fixture>,
    echo: Connections,
    // Keeps the echo server running until the benchmark ends.
    _echo: EchoProcess,
}

impl<'a> GrpcBench<'a> {
    pub(super) async fn new(cluster: &'a Cluster, leader: &NodeName) -> anyhow::Result<Self> {
        let process = EchoProcess::start(cluster, leader, Protocol::Grpc).await?;
        Ok(Self {
            cluster,
            leader_name: leader.clone(),
            leader: connect(cluster, leader)?,
            fixture: Arc::new(Fixture::make(&mut cluster.kms(leader)?).await?),
            echo: Connections::open(cluster, &process.address())?,
            _echo: process,
        })
    }

    /// Connects to the current leader, which may have changed during a long load.
    pub(super) async fn find_leader(&mut self) -> anyhow::Result<()> {
        self.leader_name = wait_for_leader(self.cluster, &self.leader_name.region).await?;
        self.leader = connect(self.cluster, &self.leader_name)?;
        Ok(())
    }

    /// Waits for the nodes' background work, except in a smoke run.
    pub(super) async fn wait_until_idle(&self, settings: &Settings) -> anyhow::Result<()> {
        if settings.smoke {
            return Ok(());
        }
        wait_until_idle(self.cluster, &self.leader_name.region).await
    }

    /// Runs each load between two runs of the echo server, and compares it with their mean. For Sign, the
    /// baseline also includes the in-process signing time measured in the same round. For CreateKey, it is
    /// the rate of grouped commits to the log store.
    pub(super) async fn rates(
        &self,
        settings: &Settings,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<Vec<Figure>> {
        let follower = connect(self.cluster, &follower_of(self.cluster, &self.leader_name)?)?;
        self.warm_up(&[&self.echo, &self.leader, &follower], settings)
            .await?;
        let loads = LOADS
            .into_iter()
            .filter(|(operation, _)| settings.includes(*operation));
        let mut all: Vec<Series> = loads.map(Series::new).collect();
        let (mut signers, mut half_rate) = (Signers::new()?, HalfRate::default());
        let mut echoes = vec![self.encrypt(&self.echo, settings.load).await?];
        for round in 1..=settings.repetitions {
            for series in &mut all {
                let operation = series.operation;
                let connections = if series.on_leader { &self.leader } else { &follower };
                let before = echoes.last().map_or(0.0, LoadResult::per_second);
                let run = connections
                    .closed(operation, &self.fixture, CALLERS, settings.load)
                    .await?;
                if operation == Operation::CreateKey {
                    self.wait_until_idle(settings).await?;
                }
                let after = self.encrypt(&self.echo, settings.load).await?;
                let (rate, echo) = (
                    run.per_second(),
                    f64::midpoint(before, after.per_second()).max(1.0),
                );
                let ceiling = tokio::task::block_in_place(|| match operation {
                    Operation::CreateKey => redb_appends(self.cluster.folder(), GROUP, settings.load / 2)
                        .map(|appends| appends.records_per_second),
                    _ => signers.ceiling(operation, echo, settings.load / 2),
                })?;
                if operation == Operation::Encrypt && series.on_leader {
                    let half = (rate / 2.0).max(1.0);
                    let open = self
                        .leader
                        .open_at(operation, &self.fixture, half, settings.load)
                        .await?;
                    half_rate.ratios.push(open.p99_ms() / after.p99_ms());
                    half_rate.runs.push(open);
                }
                let (name, rounds, ratio) = (series.name(), settings.repetitions, rate / ceiling);
                writeln!(
                    out,
                    "  {round}/{rounds} {name:<26} {rate:>9.0}/s  {ratio:.2} of {ceiling:.0}/s"
                )?;
                series.runs.push(run);
                series.ratios.push(ratio);
                echoes.push(after);
            }
            let leader = self.cluster.leader(&self.leader_name.region).await?;
            anyhow::ensure!(
                leader == self.leader_name,
                "the leader changed from {} to {leader} under load, so the results are invalid",
                self.leader_name
            );
        }
        let mut figures = signers.figures();
        figures.push(Figure::rate("echo 1 KiB", &LoadResult::sum(&echoes)?));
        for series in &all {
            figures.push(series.figure()?);
        }
        figures.extend(half_rate.figures()?);
        Ok(figures)
    }

    /// Measures only Encrypt on the leader. Returns each round's result, and its ratio to the echo server.
    pub(super) async fn encrypt_beside_echo(
        &self,
        settings: &Settings,
    ) -> anyhow::Result<(Vec<LoadResult>, Vec<f64>)> {
        self.warm_up(&[&self.echo, &self.leader], settings).await?;
        let (mut runs, mut ratios) = (Vec::new(), Vec::new());
        let mut before = self.encrypt(&self.echo, settings.load).await?.per_second();
        for _ in 0..settings.repetitions {
            let run = self.encrypt(&self.leader, settings.load).await?;
            let after = self.encrypt(&self.echo, settings.load).await?.per_second();
            ratios.push(run.per_second() / f64::midpoint(before, after).max(1.0));
            runs.push(run);
            before = after;
        }
        Ok((runs, ratios))
    }

    /// Measures the round-trip time with a single caller of the echo server.
    pub(super) async fn round_trip(&self, settings: &Settings) -> anyhow::Result<Latency> {
        let run = self
            .echo
            .closed(Operation::Encrypt, &self.fixture, 1, settings.load)
            .await?;
        Ok(Latency::of(&run.latency_us))
    }

    /// Opens the connections and fills the caches, so that neither is measured.
    async fn warm_up(&self, servers: &[&Connections], settings: &Settings) -> anyhow::Result<()> {
        for connections in servers {
            self.encrypt(connections, settings.load / 3).await?;
        }
        Ok(())
    }

    async fn encrypt(&self, connections: &Connections, duration: Duration) -> anyhow::Result<LoadResult> {
        connections
            .closed(Operation::Encrypt, &self.fixture, CALLERS, duration)
            .await
    }
}

fn connect(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Connections> {
    Connections::open(cluster, &cluster.address(node, Endpoint::Client))
}

/// The rounds of one load.
struct Series {
    operation: Operation,
    on_leader: bool,
    runs: Vec<LoadResult>,
    /// Each round's rate, divided by its baseline.
    ratios: Vec<f64>,
}

impl Series {
    fn new((operation, on_leader): (Operation, bool)) -> Self {
        Self {
            operation,
            on_leader,
            runs: Vec::new(),
            ratios: Vec::new(),
        }
    }

    fn name(&self) -> String {
        let node = if self.on_leader { "leader" } else { "follower" };
        format!("{}, {node}", self.operation)
    }

    fn figure(&self) -> anyhow::Result<Figure> {
        let figure = Figure::rate(self.name(), &LoadResult::sum(&self.runs)?);
        let (ratio, signing) = (median(&self.ratios), "1/(1/echo + 1/in-process)");
        Ok(match self.operation {
            Operation::Encrypt => figure.by("echo", ratio).ratio_must_be(Threshold::AtLeast(0.7)),
            Operation::Decrypt | Operation::GenerateDataKey => figure.by("echo", ratio),
            Operation::SignP256 => figure.by(signing, ratio).ratio_must_be(Threshold::AtLeast(0.75)),
            Operation::SignRsa2048 => figure.by(signing, ratio).ratio_must_be(Threshold::AtLeast(0.85)),
            Operation::CreateKey => figure
                .by("redb, grouped", ratio)
                .must_be(Threshold::AtLeast(2_500.0)),
        })
    }
}

/// The rounds of Encrypt at half the leader's maximum rate, which show the latency of a region that is not
/// overloaded.
#[derive(Default)]
struct HalfRate {
    runs: Vec<LoadResult>,
    /// Each round's 99th percentile, divided by that of the saturated echo server.
    ratios: Vec<f64>,
}

impl HalfRate {
    fn figures(&self) -> anyhow::Result<Vec<Figure>> {
        if self.runs.is_empty() {
            return Ok(Vec::new());
        }
        let all = LoadResult::sum(&self.runs)?;
        let p99_ms: Vec<f64> = self.runs.iter().map(LoadResult::p99_ms).collect();
        let late_ms = Latency::of(&all.late_us).p99_us as f64 / 1_000.0;
        Ok(vec![
            Figure::rate("Encrypt 1 KiB, open loop at half its maximum rate", &all),
            Figure::plain("99th percentile of that load", median(&p99_ms), "ms")
                .by("echo at saturation", median(&self.ratios))
                .ratio_must_be(Threshold::AtMost(1.0)),
            Figure::plain(
                "99th percentile of the client's delay in sending it",
                late_ms,
                "ms",
            ),
        ])
    }
}
