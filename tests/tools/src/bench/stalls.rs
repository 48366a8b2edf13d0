//! Measures the cost of a backup, and how much backups and snapshots delay requests.

use crate::bench::grpc::GrpcBench;
use crate::bench::operations::Operation;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{mib, peak_during};
use kms_harness::memory::memory;
use kms_harness::programs;
use kms_proto::kms::v1::CreateKeyRequest;
use std::time::Duration;

/// How often the node's memory is sampled during a backup.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

const FINISHED_WITHIN: Duration = Duration::from_secs(600);

/// Backs up an idle region that has `keys` keys. Then measures the 99th percentile of Encrypt at `rate` calls
/// per second: during a snapshot, undisturbed, and during a backup.
pub(super) async fn measure(
    bench: &GrpcBench<'_>,
    settings: &Settings,
    keys: u64,
    rate: f64,
) -> anyhow::Result<Vec<Figure>> {
    let resident = || anyhow::Ok(memory(bench.cluster, &bench.leader_name)?.resident_bytes);
    let before = resident()?;
    let ((took, bytes), peak) = peak_during(back_up(bench), SAMPLE_INTERVAL, resident).await?;
    let (mut snapshot, mut quiet, mut backup) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..settings.repetitions {
        // A node skips the snapshot if nothing has changed since its last one.
        bench
            .leader
            .client(0)
            .create_key(CreateKeyRequest::default())
            .await?;
        snapshot.push(p99_during(bench, rate, kmsctl(bench, &["region", "snapshot"])).await?);
        let undisturbed = bench
            .leader
            .open_at(Operation::Encrypt, &bench.fixture, rate, settings.load);
        quiet.push(undisturbed.await?.without_failures()?.p99_ms());
        backup.push(p99_during(bench, rate, back_up(bench)).await?);
    }
    let stall = |during: &str, p99_ms: &[f64]| {
        let ratios: Vec<f64> = p99_ms
            .iter()
            .zip(&quiet)
            .map(|(p99, quiet)| p99 / quiet)
            .collect();
        Figure::plain(
            format!("99th percentile of Encrypt during a {during}"),
            median(p99_ms),
            "ms",
        )
        .by("undisturbed", median(&ratios))
        .ratio_must_be(Threshold::Below(2.0))
    };
    Ok(vec![
        Figure::plain(format!("backup of {keys} keys"), took.as_secs_f64(), "s"),
        Figure::plain(format!("backup of {keys} keys, file size"), mib(bytes), "MiB"),
        Figure::plain(
            "additional node memory during the backup",
            mib(peak.saturating_sub(before)),
            "MiB",
        ),
        Figure::plain("99th percentile of Encrypt, undisturbed", median(&quiet), "ms"),
        stall("snapshot", &snapshot),
        stall("backup", &backup),
    ])
}

/// Returns the 99th percentile, in milliseconds, of the Encrypt calls that are due while `work` runs.
async fn p99_during<T>(
    bench: &GrpcBench<'_>,
    rate: f64,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<f64> {
    let load = bench
        .leader
        .open_during(Operation::Encrypt, &bench.fixture, rate, Box::pin(work));
    let (result, outcome) = load.await?;
    outcome?;
    Ok(result.without_failures()?.p99_ms())
}

/// Writes a backup to the disk that the nodes use. Returns how long that took, and the file's size.
async fn back_up(bench: &GrpcBench<'_>) -> anyhow::Result<(Duration, u64)> {
    let file = bench
        .cluster
        .folder()
        .join(format!("{:x}.backup", rand::random::<u64>()));
    let took = kmsctl(bench, &["backup", "create", "--out", &file.to_string_lossy()]).await?;
    Ok((took, file.metadata()?.len()))
}

async fn kmsctl(bench: &GrpcBench<'_>, arguments: &[&str]) -> anyhow::Result<Duration> {
    let mut command = programs::command(&bench.cluster.binaries().kmsctl);
    command
        .arg("--config")
        .arg(bench.cluster.kmsctl_config())
        .args(["--context", &bench.leader_name.region])
        .args(arguments);
    Ok(programs::run("kmsctl", &mut command, FINISHED_WITHIN).await?.took)
}
