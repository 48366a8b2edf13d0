//! Compares the rates of this build with those of another `kmsd`, such as the previous release's.

use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::wait_until_idle;
use anyhow::Context;
use kms_harness::cluster::Endpoint;
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::TestCluster;
use std::path::Path;
use std::sync::Arc;

pub(super) const REGION: &str = "us-east-1";

/// Starts a region whose nodes run `kmsd`, or else this build.
pub(super) async fn start_region(kmsd: Option<&Path>, nodes: u64) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make("bench-against", &[REGION], nodes, |_| ()).await?;
    let kmsd = std::path::absolute(kmsd.unwrap_or(&cluster.binaries().kmsd))?;
    for node in cluster.nodes() {
        let started = cluster.node(&node).start(&kmsd, cluster.environment(&node));
        started.with_context(|| format!("cannot start {}", kmsd.display()))?;
    }

    cluster.bring_up_region(REGION).await?;
    Ok(cluster)
}

struct Side {
    cluster: TestCluster,
    connections: Connections,
    fixture: Arc<Fixture>,
}

impl Side {
    /// Starts three nodes of `kmsd`, or else of this build.
    async fn start(kmsd: Option<&Path>) -> anyhow::Result<Self> {
        let cluster = start_region(kmsd, 3).await?;
        let leader = wait_for_leader(&cluster, REGION).await?;
        Ok(Self {
            connections: Connections::open(&cluster, &cluster.address(&leader, Endpoint::Client))?,
            fixture: Arc::new(Fixture::make(&mut cluster.kms(&leader)?).await?),
            cluster,
        })
    }

    async fn rate(&self, operation: Operation, settings: &Settings) -> anyhow::Result<f64> {
        let load = self
            .connections
            .closed(operation, &self.fixture, CALLERS, settings.load);
        let rate = load.await?.without_failures()?.per_second();
        if operation == Operation::CreateKey && !settings.smoke {
            wait_until_idle(&self.cluster, REGION).await?;
        }
        Ok(rate)
    }
}

/// Measures Encrypt and CreateKey on the leaders of two regions, which take turns in each round.
///
/// # Errors
/// Fails if a region does not start or a request fails.
pub async fn measure(other: &Path, settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let sides = [Side::start(Some(other)).await?, Side::start(None).await?];
    let mut figures = Vec::new();
    for side in &sides {
        side.rate(Operation::Encrypt, settings).await?;
    }
    for operation in [Operation::Encrypt, Operation::CreateKey] {
        let (mut rates, mut ratios) = (Vec::new(), Vec::new());
        for round in 0..settings.repetitions {
            let mut rate = [0.0; 2];
            for side in [round % 2, 1 - round % 2] {
                rate[side] = sides[side].rate(operation, settings).await?;
            }
            rates.push(rate[1]);
            ratios.push(rate[1] / rate[0]);
        }
        let figure = Figure::plain(operation.to_string(), median(&rates), "1/s");
        figures.push(
            figure
                .by("the other kmsd", median(&ratios))
                .ratio_must_be(Threshold::AtLeast(0.97)),
        );
    }
    for side in sides {
        side.cluster.passed();
    }
    Ok(figures)
}
