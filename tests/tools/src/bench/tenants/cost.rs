//! Compares the tenants' workload with the simple one, and the simple one with another server. Each region has one node
//! and serves plain HTTP.

use super::{Scale, Workload};
use crate::bench::against::{REGION, start_region};
use crate::bench::operations::CALLERS;
use crate::bench::report::{Figure, Threshold};
use crate::bench::rounds::{Rounds, Sample};
use crate::bench::run::Settings;
use crate::bench::scale::wait_until_idle;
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

/// A workload, and the region that it calls.
type Side<'a> = (&'a Cluster, &'a Workload);

async fn alternate([subject, baseline]: [Side<'_>; 2], settings: &Settings) -> anyhow::Result<Rounds> {
    let sample = async |(cluster, workload): &Side<'_>| {
        let pool = workload.pool(settings.load)?;
        Sample::of(cluster, pool.load(CALLERS, settings.load)).await
    };
    Rounds::alternate([&subject, &baseline], settings, sample).await
}

/// Measures GenerateDataKey in alternating loads. `other` is a `kmsd` to compare the simple workload with.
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
        let rounds = alternate([simple, (other_cluster, &other.simple)], settings).await?;
        other.cluster.passed();

        let (name, baseline) = ("simple workload", "the other kmsd");
        figures.push(
            rounds
                .rate(name, baseline)
                .ratio_must_be(Threshold::AtLeast(0.97)),
        );
        figures.push(rounds.cost(name, baseline));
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
    let rounds = alternate([(cluster, &tenants), simple], settings).await?;

    let name = format!("{} sessions with {} keys", scale.sessions, scale.keys);
    let baseline = "the simple workload";
    figures.push(rounds.rate(&name, baseline));
    figures.push(
        rounds
            .cost(&name, baseline)
            .ratio_must_be(Threshold::AtMost(1.25)),
    );

    server.cluster.passed();
    Ok(figures)
}
