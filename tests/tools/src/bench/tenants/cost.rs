//! Compares the tenants' workload with the simple one, and the simple one with another server. Each region has one node
//! and serves plain HTTP.

use super::{Scale, Workload};
use crate::bench::against::{REGION, start_region};
use crate::bench::operations::CALLERS;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{processor_seconds, wait_until_idle};
use kms_harness::aws_client::{Credentials, signer};
use kms_harness::calls::create_key;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use std::path::Path;
use std::time::Duration;

/// A region of one node, with the simple workload.
struct Server {
    cluster: TestCluster,
    node: NodeName,
    administrator: Credentials,
    simple: Workload,
}

impl Server {
    async fn start(kmsd: Option<&Path>) -> anyhow::Result<Self> {
        let cluster = start_region(kmsd, 1).await?;
        let node = NodeName::new(REGION, 1);
        let administrator = signer(cluster.create_administrator_at_home(ACCOUNT).await?);
        let key_id = create_key(&mut cluster.kms(&node)?, false).await?;
        Ok(Self {
            simple: Workload::simple(&cluster, &node, &administrator, &key_id)?,
            cluster,
            node,
            administrator,
        })
    }
}

/// The result of one load.
#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    per_second: f64,
    /// The node's processor time for each call.
    microseconds: f64,
}

/// A workload, and the region that it calls.
type Side<'a> = (&'a Cluster, &'a Workload);

async fn sample((cluster, workload): Side<'_>, duration: Duration) -> anyhow::Result<Sample> {
    let pool = workload.pool(duration)?;
    let before = processor_seconds(cluster, &cluster.nodes())?;
    let result = pool.load(CALLERS, duration).await?;
    let used = processor_seconds(cluster, &cluster.nodes())? - before;
    Ok(Sample {
        per_second: result.per_second(),
        microseconds: 1e6 * used / result.succeeded as f64,
    })
}

/// The results of alternating loads. Each round has those of the subject and of its baseline.
struct Rounds(Vec<[Sample; 2]>);

impl Rounds {
    async fn alternate(sides: [Side<'_>; 2], settings: &Settings) -> anyhow::Result<Self> {
        for side in sides {
            sample(side, settings.load).await?;
        }

        let mut rounds = Vec::new();
        for round in 0..settings.repetitions {
            let mut samples = [Sample::default(); 2];
            for side in [round % 2, 1 - round % 2] {
                samples[side] = sample(sides[side], settings.load).await?;
            }
            rounds.push(samples);
        }
        Ok(Self(rounds))
    }

    /// Returns the subject's median, with the median of its ratios to the baseline.
    fn figure(&self, name: &str, unit: &'static str, baseline: &str, value: fn(Sample) -> f64) -> Figure {
        let values: Vec<f64> = self.0.iter().map(|round| value(round[0])).collect();
        let ratios: Vec<f64> = self
            .0
            .iter()
            .map(|round| value(round[0]) / value(round[1]))
            .collect();
        Figure::plain(name, median(&values), unit).by(baseline, median(&ratios))
    }
}

/// Measures GenerateDataKey in alternating loads. `other` is the `kmsd` of release 0.5.0, if it is to be compared.
///
/// # Errors
/// Fails if a region does not start or a request fails.
pub async fn measure(other: Option<&Path>, settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let scale = Scale::of(settings)?;
    let server = Box::pin(Server::start(None)).await?;
    let cluster: &Cluster = &server.cluster;
    let simple = (cluster, &server.simple);

    // This comes first, so that both nodes have one key.
    let mut figures = Vec::new();
    if other.is_some() {
        let other = Box::pin(Server::start(other)).await?;
        let other_cluster: &Cluster = &other.cluster;
        let rounds = Rounds::alternate([simple, (other_cluster, &other.simple)], settings).await?;
        other.cluster.passed();

        let baseline = "the other kmsd";
        let ratio_min = if has_sha_instructions()? { 1.1 } else { 1.2 };
        let rate = rounds.figure("simple workload", "1/s", baseline, |sample| sample.per_second);
        figures.push(rate.ratio_must_be(Threshold::AtLeast(ratio_min)));
        figures.push(
            rounds.figure("simple workload, processor time", "µs", baseline, |sample| {
                sample.microseconds
            }),
        );
    }

    let tenants = Box::pin(Workload::of_tenants(
        cluster,
        &server.node,
        &server.administrator,
        scale,
    ))
    .await?;
    tenants.pool(Duration::ZERO)?.warm_up().await?;
    if !settings.smoke {
        wait_until_idle(cluster, REGION).await?;
    }
    let rounds = Rounds::alternate([(cluster, &tenants), simple], settings).await?;

    let name = format!("{} sessions with {} keys", scale.sessions, scale.keys);
    let baseline = "the simple workload";
    figures.push(rounds.figure(&name, "1/s", baseline, |sample| sample.per_second));
    let cost = rounds.figure(&format!("{name}, processor time"), "µs", baseline, |sample| {
        sample.microseconds
    });
    figures.push(cost.ratio_must_be(Threshold::AtMost(1.25)));

    server.cluster.passed();
    Ok(figures)
}

/// Whether the processor has instructions for SHA-256, which leave less to gain from faster hashing.
fn has_sha_instructions() -> anyhow::Result<bool> {
    let description = std::fs::read_to_string("/proc/cpuinfo")?;
    let mut words = description.split_whitespace();
    Ok(words.any(|word| matches!(word, "sha_ni" | "sha2")))
}
