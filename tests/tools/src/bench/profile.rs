//! Runs single loads against one region, and shows where the processor time of each call goes.

use crate::bench::echo::{EchoProcess, Protocol};
use crate::bench::http::run::encrypt_body;
use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::Latency;
use crate::bench::run::Settings;
use crate::bench::scale::{follower_of, pids};
use crate::bench::usage::{MachineTime, ProcessorTime, context_switches, wait_until_quiet};
use crate::bench::vault::service::{Service, Work};
use anyhow::Context;
use clap::ValueEnum;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::http_callers::{Call, Callers, Signing, Target};
use kms_harness::load::LoadResult;
use kms_harness::memory::pid;
use kms_harness::names::NodeName;
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::TestCluster;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

const REGION: &str = "us-east-1";

/// How long the nodes must be idle before a load, so that it is not charged for an earlier load's work.
const QUIET_WINDOW: Duration = Duration::from_millis(300);

/// The options of `scripts/bench profile`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Loads to run, separated by commas.
    #[arg(long, required = true, value_delimiter = ',')]
    load: Vec<Load>,
    /// Numbers of concurrent callers, separated by commas. Each load runs with each number.
    #[arg(long, value_delimiter = ',', default_values_t = [CALLERS as u16], value_parser = clap::value_parser!(u16).range(1..))]
    callers: Vec<u16>,
    /// Send this many calls per second, evenly spaced, instead of as many as possible. Only for gRPC.
    #[arg(long, conflicts_with = "callers", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Record each load with `perf record -a -g`, into FOLDER/LOAD-CALLERS.data.
    #[arg(long, value_name = "FOLDER")]
    perf: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Load {
    /// The gRPC echo server.
    Echo,
    /// Encrypt over gRPC.
    Encrypt,
    /// Encrypt over gRPC on a follower. All other loads go to the leader.
    EncryptFollower,
    /// Decrypt over gRPC.
    Decrypt,
    /// GenerateDataKey over gRPC.
    GenerateDataKey,
    /// Sign with P-256 over gRPC.
    SignP256,
    /// Sign with RSA-2048 over gRPC.
    SignRsa2048,
    /// CreateKey over gRPC.
    CreateKey,
    /// The JSON echo server over HTTPS, with each call signed.
    HttpEcho,
    /// Encrypt over HTTPS, with each call signed.
    HttpEncrypt,
    /// Encrypt over plain HTTP, as in the comparison with Vault.
    PlainEncrypt,
    /// Decrypt over plain HTTP.
    PlainDecrypt,
    /// GenerateDataKey over plain HTTP.
    PlainGenerateDataKey,
    /// CreateKey over plain HTTP.
    PlainCreateKey,
    /// BatchEncrypt with 100 items of 32 bytes over plain HTTP.
    BatchEncrypt,
}

#[derive(Clone, Copy)]
enum Server {
    Echo,
    Leader,
    Follower,
}

#[derive(Clone, Copy)]
enum Route {
    Grpc(Server, Operation),
    Https(Server),
    Plain(Work),
}

impl Load {
    const fn route(self) -> Route {
        match self {
            Self::Echo => Route::Grpc(Server::Echo, Operation::Encrypt),
            Self::Encrypt => Route::Grpc(Server::Leader, Operation::Encrypt),
            Self::EncryptFollower => Route::Grpc(Server::Follower, Operation::Encrypt),
            Self::Decrypt => Route::Grpc(Server::Leader, Operation::Decrypt),
            Self::GenerateDataKey => Route::Grpc(Server::Leader, Operation::GenerateDataKey),
            Self::SignP256 => Route::Grpc(Server::Leader, Operation::SignP256),
            Self::SignRsa2048 => Route::Grpc(Server::Leader, Operation::SignRsa2048),
            Self::CreateKey => Route::Grpc(Server::Leader, Operation::CreateKey),
            Self::HttpEcho => Route::Https(Server::Echo),
            Self::HttpEncrypt => Route::Https(Server::Leader),
            Self::PlainEncrypt => Route::Plain(Work::Encrypt),
            Self::PlainDecrypt => Route::Plain(Work::Decrypt),
            Self::PlainGenerateDataKey => Route::Plain(Work::GenerateDataKey),
            Self::PlainCreateKey => Route::Plain(Work::CreateKey),
            Self::BatchEncrypt => Route::Plain(Work::BatchEncrypt),
        }
    }

    fn name(self) -> String {
        self.to_possible_value()
            .map(|value| value.get_name().to_owned())
            .unwrap_or_default()
    }
}

/// Runs the loads. A node serves HTTP either with TLS or without, so naming loads of both kinds starts a
/// second cluster for the plain ones.
///
/// # Errors
/// Fails if the options contradict each other, or if a request or `perf` fails.
pub async fn run(
    options: &Options,
    settings: &Settings,
    out: &mut (impl Write + Send),
) -> anyhow::Result<()> {
    let loads = || options.load.iter().copied();
    anyhow::ensure!(
        options.rate.is_none() || loads().all(|load| matches!(load.route(), Route::Grpc(..))),
        "--rate works only with gRPC loads"
    );
    let has_https = loads().any(|load| matches!(load.route(), Route::Https(_)));
    let (with_tls, without_tls): (Vec<Load>, Vec<Load>) =
        loads().partition(|load| has_https && !matches!(load.route(), Route::Plain(_)));
    for (http_tls, loads) in [(true, with_tls), (false, without_tls)] {
        if loads.is_empty() {
            continue;
        }
        let cluster = TestCluster::make("bench", &[REGION], 3, |plan| plan.http_tls = http_tls).await?;
        cluster.bring_up_region(REGION).await?;
        let leader = wait_for_leader(&cluster, REGION).await?;
        let profiler = Profiler {
            fixture: Arc::new(Fixture::make(&mut cluster.kms(&leader)?).await?),
            credentials: cluster.create_administrator_at_home(ACCOUNT).await?,
            cluster: &cluster,
            leader,
            options,
            settings,
        };
        for load in loads {
            for callers in &options.callers {
                let profiled = profiler.profile(load, usize::from(*callers), out).await;
                profiled.with_context(|| format!("the load {} failed", load.name()))?;
            }
        }
        // Instrumented nodes write their profiles when they exit.
        cluster.stop_all()?;
        cluster.passed();
    }
    Ok(())
}

struct Profiler<'a> {
    cluster: &'a Cluster,
    leader: NodeName,
    fixture: Arc<Fixture>,
    credentials: AwsCredentials,
    options: &'a Options,
    settings: &'a Settings,
}

/// A load's client, whose connections stay open after the warm-up.
enum Client {
    Grpc(Connections, Operation),
    Https(Callers, Call),
    Plain(Service, Work),
}

impl Profiler<'_> {
    async fn profile(&self, load: Load, callers: usize, out: &mut (impl Write + Send)) -> anyhow::Result<()> {
        let (cluster, route) = (self.cluster, load.route());
        let echo = match route {
            Route::Grpc(Server::Echo, _) => {
                Some(EchoProcess::start(cluster, &self.leader, Protocol::Grpc).await?)
            }
            Route::Https(Server::Echo) => {
                Some(EchoProcess::start(cluster, &self.leader, Protocol::Http1).await?)
            }
            _ => None,
        };
        let client = self.client(route, echo.as_ref(), callers)?;
        let mut processes = vec![("client".to_owned(), std::process::id())];
        processes.extend(echo.iter().map(|echo| ("echo server".to_owned(), echo.pid())));
        for node in cluster.nodes() {
            let role = if node == self.leader { "leader" } else { "follower" };
            processes.push((format!("{role} {}", node.id), pid(cluster, &node)?));
        }
        if !self.settings.smoke {
            wait_until_quiet(&pids(cluster, &cluster.nodes())?, QUIET_WINDOW).await?;
        }
        self.send(&client, callers, self.settings.load / 4).await?;

        let perf = match &self.options.perf {
            Some(folder) => Some(Perf::start(folder, &format!("{}-{callers}.data", load.name())).await?),
            None => None,
        };
        let before = Counters::read(&processes)?;
        let result = self.send(&client, callers, self.settings.load).await?;
        let after = Counters::read(&processes)?;
        if let Some(perf) = perf {
            perf.finish().await?;
        }
        let leader = cluster.leader(REGION).await?;
        anyhow::ensure!(leader == self.leader, "the leader changed to {leader}");
        match self.options.rate {
            Some(_) => write!(out, "\n{}, open loop: ", load.name())?,
            None => write!(out, "\n{}, callers {callers}: ", load.name())?,
        }
        print(&result, &processes, &before, &after, out)
    }

    fn client(&self, route: Route, echo: Option<&EchoProcess>, callers: usize) -> anyhow::Result<Client> {
        let port = |server, endpoint| {
            anyhow::Ok(match server {
                Server::Echo => echo.context("the echo server is not running")?.port(),
                Server::Leader => self.cluster.port(&self.leader, endpoint),
                Server::Follower => self
                    .cluster
                    .port(&follower_of(self.cluster, &self.leader)?, endpoint),
            })
        };
        Ok(match route {
            Route::Grpc(server, operation) => {
                let address = format!("https://localhost:{}", port(server, Endpoint::Client)?);
                Client::Grpc(Connections::open(self.cluster, &address)?, operation)
            }
            Route::Https(server) => {
                let target = Target::new(
                    port(server, Endpoint::Http)?,
                    &self.cluster.client_ca(),
                    b"http/1.1",
                )?;
                let body = encrypt_body(&self.fixture.key_id);
                let call = Call::new(&target, REGION, &self.credentials, "Encrypt", body);
                Client::Https(Callers::new(&target, callers), call)
            }
            Route::Plain(work) => {
                let service = Service::Concord {
                    port: port(Server::Leader, Endpoint::Http)?,
                    region: REGION.to_owned(),
                    credentials: self.credentials.clone(),
                    key_id: self.fixture.key_id.clone(),
                };
                Client::Plain(service, work)
            }
        })
    }

    async fn send(&self, client: &Client, callers: usize, duration: Duration) -> anyhow::Result<LoadResult> {
        let fixture = &self.fixture;
        let result = match (client, self.options.rate) {
            (Client::Grpc(connections, operation), Some(rate)) => {
                connections
                    .open_at(*operation, fixture, f64::from(rate), duration)
                    .await?
            }
            (Client::Grpc(connections, operation), None) => {
                connections.closed(*operation, fixture, callers, duration).await?
            }
            (Client::Https(connections, call), _) => {
                connections.closed(call, Signing::EachCall, duration).await?
            }
            (Client::Plain(service, work), _) => service.load(*work, callers, duration).await?.0,
        };
        result.without_failures()
    }
}

/// The counters of the machine and of some processes at one moment.
struct Counters {
    machine: MachineTime,
    /// The processor time and the context switches of each process.
    processes: Vec<(ProcessorTime, u64)>,
}

impl Counters {
    fn read(processes: &[(String, u32)]) -> anyhow::Result<Self> {
        let read = processes
            .iter()
            .map(|(_, pid)| Ok((ProcessorTime::of(*pid)?, context_switches(*pid)?)));
        Ok(Self {
            processes: read.collect::<anyhow::Result<_>>()?,
            machine: MachineTime::now()?,
        })
    }
}

fn print(
    result: &LoadResult,
    processes: &[(String, u32)],
    before: &Counters,
    after: &Counters,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    let Latency {
        p50_us,
        p99_us,
        max_us,
        ..
    } = Latency::of(&result.latency_us);
    writeln!(
        out,
        "{:.0} calls/s; p50 {p50_us} us, p99 {p99_us} us, max {max_us} us; machine {:.0} % idle, {:.0} % stolen",
        result.per_second(),
        after.machine.idle_percent_since(before.machine),
        after.machine.stolen_percent_since(before.machine),
    )?;
    if !result.late_us.is_empty() {
        let Latency { p50_us, p99_us, .. } = Latency::of(&result.late_us);
        writeln!(
            out,
            "  of which the client sent late: p50 {p50_us} us, p99 {p99_us} us"
        )?;
    }
    writeln!(out, "  PER CALL          PID   USER US  SYSTEM US  SWITCHES")?;
    let calls = result.succeeded.max(1) as f64;
    let counters = before.processes.iter().zip(&after.processes);
    for ((name, pid), (before, after)) in processes.iter().zip(counters) {
        writeln!(
            out,
            "  {name:<12} {pid:>8} {:>9.1} {:>10.1} {:>9.2}",
            1e6 * (after.0.user_seconds - before.0.user_seconds) / calls,
            1e6 * (after.0.system_seconds - before.0.system_seconds) / calls,
            after.1.saturating_sub(before.1) as f64 / calls,
        )?;
    }
    Ok(())
}

/// A running `perf record`. Its command is `cat`, which echoes once recording has begun and exits when its
/// input closes.
struct Perf(Child);

impl Perf {
    async fn start(folder: &Path, file: &str) -> anyhow::Result<Self> {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let mut child = Command::new("perf")
            .args(["record", "-a", "-g", "--freq=2000", "--no-buildid", "--output"])
            .arg(folder.join(file))
            .args(["--", "cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("cannot run perf; install the package linux-perf")?;
        let pipes = child.stdin.as_mut().zip(child.stdout.as_mut());
        let (input, output) = pipes.context("perf has no pipes")?;
        let echoed = async {
            input.write_all(b"\n").await?;
            output.read_u8().await
        };
        echoed.await.context("perf did not start recording")?;
        Ok(Self(child))
    }

    async fn finish(mut self) -> anyhow::Result<()> {
        // Waiting closes the standard input.
        let status = self.0.wait().await?;
        anyhow::ensure!(status.success(), "perf failed: {status}");
        Ok(())
    }
}
