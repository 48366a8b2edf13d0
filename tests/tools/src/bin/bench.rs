//! `scripts/bench`: benchmarks a three-node region against baselines measured in the same run.

use anyhow::Context;
use clap::{Parser, Subcommand};
use kms_harness::cluster::Cluster;
use kms_harness::memory::memory;
use kms_harness::namespace;
use kms_harness::process::wait_for_stop_signal;
use kms_harness::replacement::wait_for_leader;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_test_tools::bench::echo::{self, Protocol};
use kms_test_tools::bench::operations::Operation;
use kms_test_tools::bench::report::{Figure, Report};
use kms_test_tools::bench::run::{Settings, report, run};
use kms_test_tools::bench::usage::MachineTime;
use kms_test_tools::bench::vault::chart::Results;
use kms_test_tools::bench::{
    against, backup, connections, decisions, drain, grants, growth, hsm, http, idle, isolation, kmip,
    lifecycle, partitions, pkcs11, profile, protection, readiness, recovery, reports, rotation, runs, search,
    sizing, steady, tenants, timing, vault,
};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// The measured region and its peer.
const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];

/// Benchmark a three-node region.
///
/// Measures Encrypt, Decrypt, GenerateDataKey, Sign and CreateKey over TLS, and compares them with a bare
/// echo server and with durable disk appends in the same run. Also measures idle memory, restart time with
/// many keys, and replication latency to a peer region.
///
/// Exits with status 1 if an operation fails, and 2 if a threshold is missed.
#[derive(Parser)]
#[command(name = "bench", version)]
struct Arguments {
    /// Only check that every operation works, without thresholds (about 20 seconds).
    #[arg(long, global = true)]
    smoke: bool,
    /// Number of keys, for the benchmarks that need many.
    #[arg(long, global = true, default_value_t = 100_000)]
    keys: u64,
    /// Duration of each load, in seconds [default: 2].
    #[arg(long, global = true, value_parser = parse_seconds)]
    seconds: Option<Duration>,
    /// Number of rounds, of which the median is reported [default: 5].
    #[arg(long, global = true, value_parser = clap::value_parser!(u16).range(1..))]
    repetitions: Option<u16>,
    /// Number of runs, each with new clusters. The report has their median and their range.
    #[arg(long, global = true, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Measure only these operations, separated by commas, and the echo server.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Operation>,
    /// Measure only Encrypt over HTTP/1.1, against an axum echo server and with hostile clients.
    #[arg(long, conflicts_with = "only")]
    aws_clients_only: bool,
    /// Measure only memory, disk use, restart time, snapshots and backups. With more than 100,000 `--keys`,
    /// also measure the growth from that size.
    #[arg(long, conflicts_with_all = ["only", "aws_clients_only"])]
    sizes_only: bool,
    /// Skip the measurements beside hostile clients and beside RSA key generation.
    #[arg(long, conflicts_with = "sizes_only")]
    undisturbed: bool,
    /// File to write the results to, as JSON.
    #[arg(long, global = true, default_value = ".state/bench-results.json")]
    json: PathBuf,
    #[command(subcommand)]
    part: Option<Part>,
}

#[derive(Subcommand)]
enum Part {
    /// Compare with Vault Transit, with and without its audit device (about four minutes).
    ///
    /// Needs `vault` in the folder that CONCORD_PROGRAMS names, or in PATH.
    Vault,
    /// Compare with Vault over HTTPS, for 2,000 sessions and `--keys` protected keys with their own policies.
    ///
    /// Needs `vault`, like the comparison with one key.
    Production,
    /// Draw the results of `vault` as an SVG file beside them, and print their ratios as a Markdown table.
    Chart {
        /// The file that `vault --json` has written.
        results: PathBuf,
    },
    /// Run single loads, and show the processor time and context switches of each process per call.
    Profile(profile::Options),
    /// Measure one account's latency while another floods the node with batches, denied calls or RSA operations.
    Isolation,
    /// Measure a node with a limit of 3,000 connections when 2,700 callers connect at once, and when 6,000 do.
    Connections,
    /// Measure the calls for each processor, and the latency, with a round trip of 1 ms between nodes.
    Sizing,
    /// Compare listings, status and idleness with 30,000 keys and with 3,000, and measure Encrypt beside each listing.
    Growth,
    /// Compare what an idle node with `--keys` keys writes with what one with a tenth of them does. Needs root.
    Idle,
    /// Compare `kmsctl disaster readiness` for 10,000 keys and 1,000 roles with that for a tenth of both.
    Readiness,
    /// Time the auditors' reports with 5,000 users and 100,000 keys, and measure Encrypt beside each.
    Reports,
    /// Compare the rates of Encrypt and CreateKey with those of another server, built with the same profile.
    Against {
        /// The other `kmsd`.
        kmsd: PathBuf,
    },
    /// Compare the processor time of GenerateDataKey for 2,000 sessions and `--keys` keys with that for one key.
    Tenants {
        /// Another `kmsd`, with which to compare the rate for one key.
        #[arg(long, value_name = "KMSD")]
        against: Option<PathBuf>,
    },
    /// Time the creation, restart, new node, backup, rehearsal, failover and failback of `--keys` protected keys.
    Lifecycle(lifecycle::Options),
    /// Measure the cost and the lag of continuous backup, and a replay of ten log entries for each of `--keys`.
    Backup,
    /// Measure what rehearsals of a restore cost Encrypt with `--keys`, and the S3 traffic of an idle day.
    Rehearsal,
    /// Measure searches in a long audit trail. Ten million records need 3 GiB of disk.
    Search {
        /// Number of records to generate on one node, spread over a month.
        #[arg(long, default_value_t = 10_000_000)]
        records: u64,
    },
    /// Measure the cost of policies, grants and users, and whether denial latency reveals that a key exists.
    Decisions,
    /// Measure how fast two regions catch up on `--keys` multi-Region keys that changed while they were down.
    Drain,
    /// Measure Encrypt with HSM keys against the same tokens without a node, and ordinary keys while the HSMs hang.
    Hsm,
    /// Compare KMIP's Get with PyKMIP's server, and Locate by name among `--keys` objects with that among 1,000.
    ///
    /// Needs PyKMIP in the Python that CONCORD_PYTHON names. scripts/install-test-tools installs it.
    Kmip,
    /// Compare a signature through `kmsctl pkcs11` with a bare Sign, and nginx's handshakes with a local key and SoftHSM.
    ///
    /// Needs root, p11-kit, and the programs in CONCORD_NGINX and CONCORD_PYTHON. scripts/install-test-tools installs them.
    Pkcs11,
    /// Measure Encrypt while a region with `--keys` keys rotates its wrapping key and its root key.
    Rotation,
    /// Convert `--keys` keys of a protected account, compare its calls with an unprotected one's, and measure AssumeRole.
    Protection,
    /// Compare the cost of changes and filtered listings with few and with many grants or cached keys.
    Grants,
    /// Check the time limits for recovering from a killed leader, a lost quorum, a broken seal, a full disk and a
    /// lost region. The full disk needs root.
    Recovery,
    /// Check the time limits with dropped packets and stalled disks (about ten minutes). Needs root.
    ///
    /// Wherever a majority is fully connected, all nodes of one such majority must serve within five seconds,
    /// and then keep serving for `--seconds`.
    Partitions(partitions::Options),
    /// Check that a saturating load causes no election, no loss of readiness and no late revocation.
    Steady {
        /// Duration of the load.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1_440))]
        minutes: u64,
    },
    /// Test whether the time to reject a ciphertext or MAC reveals which check failed (Welch's t-test).
    Timing {
        /// Number of samples for each kind of corruption. RSA uses a twentieth of this.
        #[arg(long, default_value_t = 200_000)]
        rounds: u32,
    },
    /// Run the baseline echo server. The benchmark starts this itself.
    #[command(hide = true)]
    EchoServer {
        #[arg(long)]
        protocol: Protocol,
        #[arg(long)]
        address: SocketAddr,
        #[arg(long)]
        certificate: PathBuf,
        #[arg(long)]
        key: PathBuf,
        #[arg(long)]
        ca: PathBuf,
    },
}

fn parse_seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text
        .parse()
        .ok()
        .filter(|seconds| (0.1..=3_600.0).contains(seconds));
    seconds
        .map(Duration::from_secs_f64)
        .ok_or("expected a number from 0.1 to 3600")
}

impl Arguments {
    fn settings(&self) -> anyhow::Result<Settings> {
        let defaults = if self.smoke {
            Settings::smoke()
        } else {
            Settings::full(self.keys)
        };
        let settings = Settings {
            only: self.only.clone(),
            aws_clients_only: self.aws_clients_only,
            sizes_only: self.sizes_only,
            undisturbed: self.undisturbed,
            load: self.seconds.unwrap_or(defaults.load),
            repetitions: self.repetitions.map_or(defaults.repetitions, usize::from),
            ..defaults
        };
        anyhow::ensure!(
            self.part.is_none() || !(settings.is_partial() || settings.undisturbed),
            "--only, --aws-clients-only, --sizes-only and --undisturbed cannot be used with a subcommand"
        );
        let has_no_report = matches!(
            self.part,
            Some(Part::Chart { .. } | Part::Profile(_) | Part::Timing { .. })
        );
        anyhow::ensure!(
            self.runs == 1 || !has_no_report,
            "--runs cannot be used with chart, profile or timing"
        );
        let has_store = matches!(&self.part, Some(Part::Lifecycle(options)) if options.store.is_some());
        anyhow::ensure!(self.runs == 1 || !has_store, "--runs cannot be used with --store");
        Ok(settings)
    }
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    let settings = arguments.settings()?;
    if let Some(Part::Partitions(_)) = arguments.part
        && !namespace::is_inside()
    {
        if let Some(code) = namespace::rerun_program()? {
            return Ok(code);
        }
        anyhow::ensure!(
            settings.smoke,
            "cannot inject these faults: {}",
            namespace::REQUIREMENTS
        );
        skipped(
            "bench with dropped packets and frozen disks",
            namespace::REQUIREMENTS,
        );
        return Ok(ExitCode::SUCCESS);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    match arguments.part {
        Some(Part::Timing { rounds }) => {
            std::io::stdout().write_all(timing::compare(rounds)?.as_bytes())?;
            Ok(ExitCode::SUCCESS)
        }
        Some(Part::Chart { results }) => {
            let drawn = draw_chart(&results);
            drawn.with_context(|| format!("cannot draw the chart of {}", results.display()))?;
            Ok(ExitCode::SUCCESS)
        }
        Some(Part::EchoServer {
            protocol,
            address,
            certificate,
            key,
            ca,
        }) => runtime
            .block_on(async {
                match protocol {
                    Protocol::Grpc => echo::serve(address, &certificate, &key, &ca).await,
                    Protocol::Http1 => http::echo::serve(address, &certificate, &key).await,
                }
            })
            .map(|()| ExitCode::SUCCESS),
        _ => runtime.block_on(async {
            tokio::select! {
                code = Box::pin(bench(&arguments, &settings)) => code,
                signal = wait_for_stop_signal() => {
                    signal?;
                    anyhow::bail!("interrupted")
                }
            }
        }),
    }
}

fn draw_chart(path: &Path) -> anyhow::Result<()> {
    let results = Results::parse(&std::fs::read_to_string(path)?)?;
    let chart = path.with_extension("svg");
    save(&chart, results.chart()?.as_bytes())?;
    writeln!(
        std::io::stdout(),
        "{}\nchart: {}",
        results.table()?,
        chart.display()
    )?;
    Ok(())
}

async fn bench(arguments: &Arguments, settings: &Settings) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout();
    if let Some(Part::Profile(options)) = &arguments.part {
        Box::pin(profile::run(options, settings, &mut out)).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut reports = Vec::new();
    for run in 1..=arguments.runs {
        writeln!(out, "run {run} of {}", arguments.runs)?;
        let began = MachineTime::now()?;
        let Some(mut report) = Box::pin(run_once(arguments, settings)).await? else {
            return Ok(ExitCode::SUCCESS);
        };
        let stolen = MachineTime::now()?.stolen_percent_since(began);
        let stolen = Figure::plain("processor time stolen by the hypervisor", stolen, "%");
        report.figures.push(stolen);
        if !report.broken().is_empty() {
            return publish(&report, &arguments.json);
        }
        reports.push(report);
    }
    publish(&runs::combine(&reports)?, &arguments.json)
}

/// Runs a benchmark on new clusters. Returns `None` if a smoke run skips it.
async fn run_once(arguments: &Arguments, settings: &Settings) -> anyhow::Result<Option<Report>> {
    let mut out = std::io::stdout();
    // These parts start their own clusters.
    let figures = match &arguments.part {
        Some(Part::Backup) => Some(Box::pin(backup::measure(settings)).await?),
        Some(Part::Rehearsal) => Some(Box::pin(backup::checks::measure(settings)).await?),
        Some(Part::Connections) => Some(Box::pin(connections::measure(settings)).await?),
        Some(Part::Kmip) => Some(Box::pin(kmip::measure(settings)).await?),
        Some(Part::Pkcs11) => match Box::pin(pkcs11::measure(settings)).await? {
            None => return Ok(None),
            figures => figures,
        },
        Some(Part::Growth) => Some(Box::pin(growth::measure(settings, &mut out)).await?),
        Some(Part::Idle) => Some(Box::pin(idle::measure(settings)).await?),
        Some(Part::Readiness) => Some(Box::pin(readiness::measure(settings)).await?),
        Some(Part::Reports) => Some(Box::pin(reports::measure(settings, &mut out)).await?),
        Some(Part::Against { kmsd }) => Some(Box::pin(against::measure(kmsd, settings)).await?),
        Some(Part::Tenants { against }) => {
            Some(Box::pin(tenants::cost::measure(against.as_deref(), settings)).await?)
        }
        Some(Part::Lifecycle(options)) => Some(Box::pin(lifecycle::measure(options, settings)).await?),
        Some(Part::Recovery) => Some(Box::pin(recovery::measure(settings)).await?),
        Some(Part::Sizing) => Some(Box::pin(sizing::measure(settings)).await?),
        Some(Part::Partitions(options)) => {
            Some(Box::pin(partitions::measure(options, settings, &mut out)).await?)
        }
        Some(Part::Steady { minutes }) => {
            let seconds = if settings.smoke { 3 } else { minutes * 60 };
            Some(Box::pin(steady::measure(Duration::from_secs(seconds))).await?)
        }
        _ => None,
    };
    if let Some(figures) = figures {
        return report(settings, figures).map(Some);
    }
    if matches!(arguments.part, Some(Part::Vault | Part::Production))
        && let Err(missing) = vault::find_program()
    {
        anyhow::ensure!(settings.smoke, missing);
        skipped("comparison with Vault", &missing.to_string());
        return Ok(None);
    }
    if matches!(arguments.part, Some(Part::Production)) {
        return Box::pin(vault::production::compare(settings, &mut out))
            .await
            .map(Some);
    }
    let (regions, nodes) = match arguments.part {
        Some(Part::Protection | Part::Grants) => (&REGIONS[..2], 1),
        Some(Part::Drain) => (&THREE_REGIONS[..], 1),
        Some(Part::Hsm | Part::Isolation | Part::Rotation | Part::Vault) => (&REGIONS[..1], 3),
        _ => (&REGIONS[..], 3),
    };
    let http_tls = !matches!(arguments.part, Some(Part::Isolation | Part::Vault));
    let cluster = TestCluster::make("bench", regions, nodes, |plan| plan.http_tls = http_tls).await?;
    if let Some(Part::Protection | Part::Grants) = arguments.part {
        kms_harness::failover::pair_as_stand_ins(&cluster)?;
    }
    let mut tokens = None;
    if let Some(Part::Hsm) = arguments.part {
        tokens = hsm::Tokens::add_to(&cluster)?;
        if tokens.is_none() {
            cluster.passed();
            anyhow::ensure!(
                arguments.smoke,
                "this benchmark needs the packages softhsm2 and opensc"
            );
            return Ok(None);
        }
    }
    let folder = cluster.folder().to_owned();
    writeln!(out, "nodes per region: {nodes}; files in {}", folder.display())?;
    let measured = async {
        cluster.bring_up_region(REGIONS[0]).await?;
        let leader = wait_for_leader(&cluster, REGIONS[0]).await?;
        let figures = match arguments.part {
            Some(Part::Vault) => {
                return Box::pin(vault::compare(&cluster, &leader, settings, &mut out)).await;
            }
            Some(Part::Search { records }) => search::long_trail(&cluster, &leader, records).await?,
            Some(Part::Decisions) => decisions::decisions(&cluster, &leader, settings).await?,
            Some(Part::Hsm) => {
                let tokens = tokens.as_ref().context("there are no tokens")?;
                hsm::measure(&cluster, &leader, tokens, settings).await?
            }
            Some(Part::Isolation) => isolation::measure(&cluster, &leader, settings).await?,
            Some(Part::Protection) => protection::measure(&cluster, &leader, settings).await?,
            Some(Part::Grants) => grants::measure(&cluster, &leader, settings).await?,
            Some(Part::Rotation) => rotation::measure(&cluster, &leader, settings).await?,
            Some(Part::Drain) => {
                cluster.bring_up().await?;
                drain::drain(&cluster, arguments.keys, settings.rest).await?
            }
            _ => {
                must_be_locked(&cluster, settings)?;
                Box::pin(run(&cluster, &leader, settings, &mut out)).await?
            }
        };
        report(settings, figures)
    }
    .await
    .with_context(|| format!("the benchmark was aborted; its logs are in {}", folder.display()))?;
    if measured.broken().is_empty() {
        cluster.passed();
    } else {
        writeln!(out, "logs: {}", folder.display())?;
    }
    Ok(Some(measured))
}

/// Prints and saves a report, and returns the exit status.
fn publish(report: &Report, json: &Path) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout();
    write!(out, "{}", report.text()?)?;
    save(json, &serde_json::to_vec_pretty(report)?)?;
    writeln!(out, "results: {}", json.display())?;
    let broken = report.broken();
    for figure in &broken {
        writeln!(
            out,
            "{} failed: {}",
            figure.name,
            figure.first_failure.as_deref().unwrap_or("no request succeeded")
        )?;
    }
    if !broken.is_empty() {
        return Ok(ExitCode::FAILURE);
    }
    let missed = report.figures.iter().filter(|f| f.met == Some(false)).count();
    if missed > 0 {
        writeln!(out, "thresholds missed: {missed}")?;
        return Ok(ExitCode::from(2));
    }
    Ok(ExitCode::SUCCESS)
}

/// Checks that the nodes have locked their memory. The thresholds assume this, but the test cluster's mode
/// does not require it. A full run fails without it, while a smoke or partial run only reports a skip.
fn must_be_locked(cluster: &Cluster, settings: &Settings) -> anyhow::Result<()> {
    for node in cluster.nodes_of(REGIONS[0]) {
        if memory(cluster, &node)?.locked_bytes > 0 {
            continue;
        }
        let why = format!("{node} could not lock its memory (mlockall): raise RLIMIT_MEMLOCK");
        anyhow::ensure!(settings.smoke || settings.is_partial(), "{why}");
        skipped("bench with locked memory", &why);
    }
    Ok(())
}

fn save(path: &Path, contents: &[u8]) -> anyhow::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::write(path, contents).with_context(|| format!("cannot write {}", path.display()))
}
