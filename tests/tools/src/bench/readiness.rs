//! Measures how the time of `kmsctl disaster readiness` grows with the keys and the roles of a protected account.

use crate::bench::protection::wait_for_copies;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{processor_seconds, wait_until_idle};
use kms_harness::calls::{SETTLED, create_key};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{LOST, SUCCESSOR, pair_as_stand_ins};
use kms_harness::iam_calls::Iam;
use kms_harness::load::each_of;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::json;
use std::time::Instant;

/// The keys of the larger account, which has a tenth as many roles.
const KEYS: u64 = 10_000;
const SMOKE_KEYS: u64 = 100;
const KEYS_PER_ROLE: usize = 3;

/// Compares two installations, each with two regions of one node.
///
/// # Errors
/// Fails if a request fails, or if the report has a finding.
pub async fn measure(settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let keys = if settings.smoke { SMOKE_KEYS } else { KEYS };
    let clusters = [
        Box::pin(start(keys / 10, settings)).await?,
        Box::pin(start(keys, settings)).await?,
    ];
    let mut rounds = Vec::new();
    for _ in 0..settings.repetitions {
        rounds.push([report(&clusters[0])?, report(&clusters[1])?]);
    }
    for cluster in clusters {
        cluster.passed();
    }
    let figures = ["time", "processor time of the nodes"]
        .into_iter()
        .enumerate()
        .map(|(index, what)| {
            let costs: Vec<f64> = rounds.iter().map(|[_, large]| large[index]).collect();
            let ratios: Vec<f64> = rounds
                .iter()
                .map(|[small, large]| large[index] / small[index])
                .collect();
            Figure::plain(
                format!("readiness of {keys} keys and {} roles: {what}", keys / 10),
                median(&costs),
                "s",
            )
            .by("a tenth of both", median(&ratios))
            .ratio_must_be(Threshold::AtMost(15.0))
        });
    Ok(figures.collect())
}

/// Returns the report's duration and the nodes' processor time, in seconds.
fn report(cluster: &TestCluster) -> anyhow::Result<[f64; 2]> {
    let (began, before) = (Instant::now(), processor_seconds(cluster, &cluster.nodes())?);
    tokio::task::block_in_place(|| {
        cluster.kmsctl(&["disaster", "readiness", "--lost", LOST, "--to", SUCCESSOR])
    })?;
    Ok([
        began.elapsed().as_secs_f64(),
        processor_seconds(cluster, &cluster.nodes())? - before,
    ])
}

async fn start(keys: u64, settings: &Settings) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make("bench-readiness", &[LOST, SUCCESSOR], 1, |_| ()).await?;
    pair_as_stand_ins(&cluster)?;
    cluster.bring_up().await?;
    cluster.kmsctl(&["council", "form"])?;
    cluster.create_administrator_at_home(ACCOUNT).await?;
    let owner = cluster.leader(LOST).await?;
    let (kms, iam) = (cluster.kms(&owner)?, Iam::connect(&cluster, &owner)?);
    let ids = each_of(keys, |_| {
        let mut kms = kms.clone();
        async move { create_key(&mut kms, false).await }
    })
    .await?;
    each_of(keys / 10, |number| {
        let own = ids.iter().skip(number * KEYS_PER_ROLE).take(KEYS_PER_ROLE);
        let arns: Vec<String> = own
            .map(|id| format!("arn:aws:kms:{LOST}:{ACCOUNT}:key/{id}"))
            .collect();
        let statements = json!([
            {"Effect": "Allow", "Action": ["kms:Decrypt", "kms:GenerateDataKey*"], "Resource": arns},
            {"Effect": "Allow", "Action": "kms:ListAliases", "Resource": "*"},
        ]);
        let iam = iam.clone();
        async move { iam.create_role(&format!("role-{number}"), &statements).await }
    })
    .await?;
    until("protection", SETTLED, || async {
        cluster.kmsctl(&["--context", LOST, "accounts", "protect", ACCOUNT])
    })
    .await?;
    wait_for_copies(&cluster, &owner).await?;
    until("an empty report", SETTLED, || async { report(&cluster) }).await?;
    if !settings.smoke {
        for region in [LOST, SUCCESSOR] {
            wait_until_idle(&cluster, region).await?;
        }
    }
    Ok(cluster)
}
