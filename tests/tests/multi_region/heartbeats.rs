//! Region heartbeats show an operator whether a peer region is reachable, and for how long it has not been.

use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::Value;

const HERE: &str = "us-east-1";
const THERE: &str = "eu-west-1";

/// Returns the peer region's heartbeat as `kmsctl region peers` reports it.
fn heartbeat(cluster: &Cluster) -> anyhow::Result<Value> {
    let response = cluster.kmsctl(&["--output", "json", "--context", HERE, "region", "peers"])?;
    let response: Value = serde_json::from_str(&response)?;
    let heartbeat = response.pointer("/Pairs/0/Greeting").cloned();
    heartbeat.with_context(|| format!("no heartbeat in {response}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn peer_status_shows_how_long_a_region_is_unreachable() -> anyhow::Result<()> {
    let cluster = TestCluster::start("greetings", &[HERE, THERE], 3).await?;
    let answers = || async {
        let heartbeat = heartbeat(&cluster)?;
        let fine = heartbeat["Problem"].is_null()
            && heartbeat["FeatureLevel"].as_u64() > Some(0)
            && heartbeat["LogIndex"].as_u64() > Some(0)
            && heartbeat["ClockOffsetMs"]
                .as_i64()
                .is_some_and(|ms| ms.abs() < 1_000);
        anyhow::ensure!(fine, "{heartbeat}");
        Ok(())
    };
    until("the other region to answer", SETTLED, answers).await?;

    // A region without a quorum counts as unreachable, because it cannot confirm its responses.
    let there = cluster.nodes_of(THERE);
    cluster.kill_all(&there[..2])?;
    until("the other region to be unreachable for 5 s", SETTLED, || async {
        let heartbeat = heartbeat(&cluster)?;
        let silent = heartbeat["LastHeardMs"].as_u64() > Some(5_000) && heartbeat["Problem"].is_string();
        anyhow::ensure!(silent, "{heartbeat}");
        Ok(())
    })
    .await?;
    let shown = cluster.kmsctl(&["--context", HERE, "region", "peers"])?;
    assert!(shown.contains(" s ago"), "{shown}");
    for node in &there[..2] {
        cluster.start(node)?;
    }
    until("the other region to answer again", SETTLED, answers).await?;
    cluster.passed();
    Ok(())
}
