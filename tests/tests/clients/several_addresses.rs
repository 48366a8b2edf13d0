//! AWS clients take a single endpoint. If its host name resolves to all nodes, they survive the loss of any
//! node.

use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::Endpoint;
use kms_harness::interop::python;
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until_true;
use std::path::Path;
use std::time::Duration;

const REGION: &str = "us-east-1";
const GUARANTEE: &str = "one name, three addresses";
const DONE_WITHIN: Duration = Duration::from_secs(300);

/// Waits until the program has reported several more rounds of calls. It adds one byte to `progress` for each.
async fn more_calls(progress: &Path) -> anyhow::Result<()> {
    let rounds = || progress.metadata().map_or(0, |file| file.len());
    let wanted = rounds() + 40;
    until_true("more calls", SETTLED, || async { rounds() >= wanted }).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn no_call_fails_while_nodes_are_killed_in_turn() -> anyhow::Result<()> {
    if python().is_none() {
        skipped(GUARANTEE, "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::make("several_addresses", &[REGION], 3, |_| ()).await?;
    let nodes = cluster.nodes();
    let port = cluster.port(nodes.first().context("a node")?, Endpoint::Http);
    let address = |id: u64| format!("127.0.0.{}", id + 1);
    for node in &nodes {
        let file = cluster.node(node).config();
        let config = std::fs::read_to_string(&file)?;
        let own = format!("127.0.0.1:{}", cluster.port(node, Endpoint::Http));
        anyhow::ensure!(config.contains(&own), "{own} is not in {}", file.display());
        std::fs::write(
            &file,
            config.replace(&own, &format!("{}:{port}", address(node.id))),
        )?;
    }
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;

    let end = cluster.folder().join("callers-end");
    let progress = cluster.folder().join("callers-progress");
    let mut arguments = vec![
        REGION.to_owned(),
        port.to_string(),
        progress.display().to_string(),
        end.display().to_string(),
    ];
    arguments.extend(nodes.iter().map(|node| address(node.id)));
    let callers = run_python(&cluster, "several_addresses.py", &arguments, DONE_WITHIN);
    let kills = async {
        for node in &nodes {
            more_calls(&progress).await?;
            cluster.kill(node)?;
            more_calls(&progress).await?;
            cluster.start(node)?;
            cluster.region_ready(REGION).await?;
        }
        anyhow::Ok(std::fs::write(&end, "")?)
    };
    let (called, ()) = tokio::try_join!(callers, kills)?;
    let called = called.context("the program did not run")?;
    figure(
        GUARANTEE,
        &format!("{} calls, none failed, three nodes killed", called.trim()),
    );
    cluster.passed();
    Ok(())
}
