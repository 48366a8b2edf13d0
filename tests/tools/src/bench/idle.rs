//! Compares what two nodes write once their calls have stopped, of which one has ten times the keys. Both have backups.

use crate::bench::report::{Figure, Threshold};
use crate::bench::run::Settings;
use crate::bench::scale::wait_until_idle;
use crate::bench::tenants::{Scale, create_keys, create_roles};
use crate::bench::usage::write_call_bytes;
use kms_harness::cluster::ACCOUNT;
use kms_harness::continuous_backup::{in_folder, region_store};
use kms_harness::memory::pid;
use kms_harness::names::NodeName;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{TestCluster, append_config};
use std::time::Duration;

const REGION: &str = "us-east-1";
const WINDOW: Duration = Duration::from_secs(60);

/// Measures nodes with `settings.keys` keys and with a tenth of them. Returns no figure without root.
///
/// # Errors
/// Fails if a node does not start or a request fails.
pub async fn measure(settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let keys = Scale::of(settings)?.keys;
    let node = NodeName::new(REGION, 1);
    let clusters = [
        Box::pin(start(&node, keys / 10)).await?,
        Box::pin(start(&node, keys)).await?,
    ];

    // A quiet node first writes the snapshot that it has postponed.
    if !settings.smoke {
        tokio::time::sleep(settings.rest).await;
        for cluster in &clusters {
            wait_until_idle(cluster, REGION).await?;
        }
    }

    let pids = [pid(&clusters[0], &node)?, pid(&clusters[1], &node)?];
    let written = || anyhow::Ok([write_call_bytes(pids[0])?, write_call_bytes(pids[1])?]);
    let mut figures = Vec::new();
    match written() {
        Err(error) => skipped("the writes of an idle node", &format!("{error:#}")),
        Ok(before) => {
            let window = if settings.smoke { settings.rest } else { WINDOW };
            tokio::time::sleep(window).await;
            let after = written()?;

            let [few, many] =
                [0, 1].map(|side| (after[side] - before[side]) as f64 / 1_024.0 / window.as_secs_f64());
            let figure = Figure::plain(format!("writes of an idle node with {keys} keys"), many, "KiB/s");
            figures.push(
                figure
                    .by("a tenth of the keys", many / few)
                    .ratio_must_be(Threshold::AtMost(2.0)),
            );
        }
    }

    for cluster in clusters {
        cluster.passed();
    }
    Ok(figures)
}

/// Starts a region of one node, and gives it `keys` keys with policies of their own.
async fn start(node: &NodeName, keys: usize) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make("bench-idle", &[REGION], 1, |_| ()).await?;
    append_config(&cluster, node, &in_folder(&region_store(&cluster, REGION))?)?;
    cluster.bring_up_region(REGION).await?;

    cluster.create_administrator_at_home(ACCOUNT).await?;
    create_roles(&cluster, node).await?;
    create_keys(&cluster, node, 0..keys).await?;
    Ok(cluster)
}
