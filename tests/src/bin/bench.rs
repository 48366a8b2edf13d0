//! `scripts/bench`: benchmarks a three-node region against baselines measured in the same run.

use anyhow::Context;
use clap::{Parser, Subcommand};
use kms_tests::bench::echo::{self, Protocol};
use kms_tests::bench::operations::Operation;
use kms_tests::bench::run::{Settings, report, run};
use kms_tests::bench::scale::memory;
use kms_tests::bench::timing;
use kms_tests::bench::{audit, decisions, drain, hsm, http, rotation};
use kms_tests::cluster::Cluster;
use kms_tests::process::wait_for_stop_signal;
use kms_tests::replacement::wait_for_leader;
use kms_tests::summary::skipped;
use kms_tests::test_cluster::{THREE_REGIONS, TestCluster};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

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
    #[arg(long)]
    smoke: bool,
    /// Number of keys for the restart, size, drain and rotation benchmarks.
    #[arg(long, global = true, default_value_t = 100_000)]
    keys: u64,
    /// Measure only this operation and the echo server; skip the restart and replication benchmarks.
    #[arg(long)]
    only: Option<Operation>,
    /// Measure only Encrypt over HTTP/1.1, against an axum echo server and with hostile clients.
    #[arg(long, conflicts_with = "only")]
    aws_clients_only: bool,
    /// Measure only memory, disk use, restart time and backups with `--keys` keys.
    #[arg(long, conflicts_with_all = ["only", "aws_clients_only"])]
    sizes_only: bool,
    /// File to write the results to, as JSON.
    #[arg(long, default_value = ".state/bench-results.json")]
    json: PathBuf,
    #[command(subcommand)]
    part: Option<Part>,
}

#[derive(Subcommand)]
enum Part {
    /// Measure the cost of the audit record for Encrypt.
    Audit,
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
    /// Measure Encrypt while a region with `--keys` keys rotates its wrapping key and its root key.
    Rotation,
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

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    match arguments.part {
        Some(Part::Timing { rounds }) => {
            std::io::stdout().write_all(timing::compare(rounds)?.as_bytes())?;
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
                code = bench(&arguments) => code,
                signal = wait_for_stop_signal() => {
                    signal?;
                    anyhow::bail!("interrupted")
                }
            }
        }),
    }
}

async fn bench(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout();
    let settings = if arguments.smoke {
        Settings::smoke()
    } else {
        Settings::full(arguments.keys)
    };
    let settings = Settings {
        only: arguments.only,
        aws_clients_only: arguments.aws_clients_only,
        sizes_only: arguments.sizes_only,
        ..settings
    };
    let (regions, nodes) = match arguments.part {
        Some(Part::Drain) => (&THREE_REGIONS[..], 1),
        Some(Part::Hsm | Part::Rotation) => (&REGIONS[..1], 3),
        _ => (&REGIONS[..], 3),
    };
    let mut cluster = TestCluster::make("bench", regions, nodes, |plan| plan.http_tls = true).await?;
    let (name, id) = audit::UNRECORDED;
    for node in cluster.nodes() {
        cluster.set_environment(&node, vec![(name.to_owned(), id.to_owned())]);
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
            return Ok(ExitCode::SUCCESS);
        }
    }
    let folder = cluster.folder().to_owned();
    writeln!(out, "nodes per region: {nodes}; files in {}", folder.display())?;
    let measured = async {
        cluster.bring_up_region(REGIONS[0]).await?;
        let leader = wait_for_leader(&cluster, REGIONS[0]).await?;
        let figures = match arguments.part {
            Some(Part::Audit) => audit::cost(&cluster, &leader, &settings).await?,
            Some(Part::Search { records }) => audit::long_trail(&cluster, &leader, records).await?,
            Some(Part::Decisions) => decisions::decisions(&cluster, &leader, &settings).await?,
            Some(Part::Hsm) => {
                let tokens = tokens.as_ref().context("there are no tokens")?;
                hsm::measure(&cluster, &leader, tokens, &settings).await?
            }
            Some(Part::Rotation) => rotation::measure(&cluster, &leader, &settings).await?,
            Some(Part::Drain) => {
                cluster.bring_up().await?;
                drain::drain(&cluster, arguments.keys, settings.rest).await?
            }
            _ => {
                must_be_locked(&cluster, &settings)?;
                return run(&cluster, &settings, &mut out).await;
            }
        };
        report(&settings, figures)
    }
    .await
    .with_context(|| format!("the benchmark was aborted; its logs are in {}", folder.display()));
    let report = measured?;
    write!(out, "{}", report.text()?)?;
    save(&arguments.json, &serde_json::to_vec_pretty(&report)?)?;
    writeln!(out, "results: {}", arguments.json.display())?;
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
        writeln!(out, "logs: {}", folder.display())?;
        return Ok(ExitCode::FAILURE);
    }
    cluster.passed();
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
        let is_part = settings.only.is_some() || settings.aws_clients_only || settings.sizes_only;
        anyhow::ensure!(settings.smoke || is_part, "{why}");
        skipped("bench with locked memory", &why);
    }
    Ok(())
}

fn save(path: &Path, json: &[u8]) -> anyhow::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::write(path, json).with_context(|| format!("cannot write {}", path.display()))
}
