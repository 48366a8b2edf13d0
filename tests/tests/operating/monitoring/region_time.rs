//! A node with a skewed clock reports the offset, and takes timestamps from its region's time.

use anyhow::Context;
use kms_harness::calls::{CALL, SETTLED, status};
use kms_harness::faults::move_clock;
use kms_harness::ledger::within;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::CreateKeyRequest;
use std::time::{Duration, SystemTime};

const REGION: &str = "us-east-1";
const HOUR_MS: i64 = 3_600_000;

/// The tolerance for timestamps. It covers the duration of the test and clock offsets below the limit.
const SAME_TIME: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn skewed_node_is_reported_and_uses_region_time() -> anyhow::Result<()> {
    let cluster = TestCluster::start("region-time", &[REGION], 3).await?;
    let nodes = cluster.nodes_of(REGION);
    let wrong = &nodes[1];
    move_clock(&cluster, wrong, HOUR_MS)?;
    until("the node to find its clock off", SETTLED, || async {
        let offset_ms = status(&cluster, wrong)
            .await?
            .clock_offset_ms
            .context("it reports no offset")?;
        anyhow::ensure!((offset_ms - HOUR_MS).abs() < 2_000, "it finds {offset_ms} ms");
        Ok(())
    })
    .await?;
    for node in &nodes {
        let created = cluster
            .kms(node)?
            .create_key(within(CreateKeyRequest::default(), CALL))
            .await?;
        let metadata = created.into_inner().key_metadata.context("no metadata")?;
        let date = SystemTime::try_from(metadata.creation_date.context("no date")?)?;
        let now = SystemTime::now();
        let off = now.duration_since(date).or_else(|_| date.duration_since(now))?;
        assert!(off < SAME_TIME, "{node} dates a key {off:?} off");
    }
    let shown = cluster.kmsctl(&["--context", REGION, "region", "status"])?;
    assert!(
        shown.contains("clock"),
        "region status does not mention the clock: {shown}"
    );
    move_clock(&cluster, wrong, 0)?;
    until("the node to find its clock right", SETTLED, || async {
        let offset_ms = status(&cluster, wrong)
            .await?
            .clock_offset_ms
            .context("it reports no offset")?;
        anyhow::ensure!(offset_ms.abs() < 1_000, "it finds {offset_ms} ms");
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}
