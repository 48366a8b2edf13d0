//! Injects faults below the state machine into real nodes, to prove that the tests' oracles detect them.

use crate::storage::power_cut::cut_power;
use kms_harness::block_device::available;
use kms_harness::faults;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;
use kms_test_tools::chaos::plan::Plan;
use kms_test_tools::chaos::run::run;
use std::time::Instant;

const GUARANTEE: &str = "planted faults";

async fn with_fault(fault: &str) -> anyhow::Result<TestCluster> {
    let mut cluster = TestCluster::make(fault, &["us-east-1"], 1, |_| ()).await?;
    for node in cluster.nodes() {
        faults::set_variable(&mut cluster, &node, "PLANTED", fault)?;
    }
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn chaos_oracle_detects_an_injected_stale_read() -> anyhow::Result<()> {
    let mut cluster = with_fault("stale-read").await?;
    cluster.bring_up().await?;
    let plan = Plan {
        steps: Vec::new(),
        callers_per_region: 8,
        least: Vec::new(),
        least_disabled_uses: 50,
        ..Plan::short(1, cluster.regions())
    };
    let report = run(&mut cluster, plan, Instant::now(), &mut std::io::sink()).await?;
    let text = report.text()?;
    assert!(
        text.contains("BROKEN: no use of a key succeeds after DisableKey"),
        "{text}"
    );
    figure(
        GUARANTEE,
        &format!("a stale read is found after {:.1?}", report.took),
    );
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn power_cut_test_detects_a_skipped_sync() -> anyhow::Result<()> {
    if !available() {
        skipped(GUARANTEE, "power cuts need root and loop devices");
        return Ok(());
    }
    let cluster = with_fault("skipped-sync").await?;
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
