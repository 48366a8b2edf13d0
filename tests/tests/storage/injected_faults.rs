//! Injects a fault below the state machine into a real node, to prove that the test of power cuts detects it.

use crate::storage::power_cut::cut_power;
use kms_harness::block_device::available;
use kms_harness::faults::cluster_with_fault;
use kms_harness::summary::{figure, skipped};
use std::time::Instant;

const GUARANTEE: &str = "planted faults";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn power_cut_test_detects_a_skipped_sync() -> anyhow::Result<()> {
    if !available() {
        skipped(GUARANTEE, "power cuts need root and loop devices");
        return Ok(());
    }
    let cluster = cluster_with_fault("skipped-sync").await?;
    let began = Instant::now();
    let found = format!("{:#}", cut_power(&cluster).await.expect_err("nothing was lost"));
    assert!(found.starts_with("after the power cut"), "{found}");
    figure(
        GUARANTEE,
        &format!("a skipped sync is found after {:.1?}", began.elapsed()),
    );
    cluster.passed();
    Ok(())
}
