//! Faults below the state machine, planted into real nodes: the oracles that are to find them do.

use crate::storage::power_cut::cut_power;
use kms_tests::block_device::available;
use kms_tests::chaos::plan::Plan;
use kms_tests::chaos::run::run;
use kms_tests::summary::{figure, skipped};
use kms_tests::test_cluster::TestCluster;
use std::time::Instant;

const PROMISE: &str = "planted faults";

async fn with_fault(fault: &str) -> anyhow::Result<TestCluster> {
    let mut cluster = TestCluster::make(fault, &["us-east-1"], 1, |_| ()).await?;
    for node in cluster.nodes() {
        cluster.set_environment(
            &node,
            vec![("CONCORD_FAULT_PLANTED".to_owned(), fault.to_owned())],
        );
    }
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_read_is_found_by_the_oracle_of_chaos() -> anyhow::Result<()> {
    let mut cluster = with_fault("stale-read").await?;
    cluster.bring_up().await?;
    let plan = Plan {
        steps: Vec::new(),
        callers_per_region: 8,
        ..Plan::short(1, cluster.regions())
    };
    let report = run(&mut cluster, plan, Instant::now(), &mut std::io::sink()).await?;
    let text = report.text()?;
    assert!(
        text.contains("BROKEN: no Encrypt succeeds after DisableKey"),
        "{text}"
    );
    figure(
        PROMISE,
        &format!("a stale read is found after {:.1?}", report.took),
    );
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_skipped_sync_is_found_by_a_power_cut() -> anyhow::Result<()> {
    if !available() {
        skipped(PROMISE, "power cuts need root and loop devices");
        return Ok(());
    }
    let cluster = with_fault("skipped-sync").await?;
    let began = Instant::now();
    let found = format!("{:#}", cut_power(&cluster).await.expect_err("nothing was lost"));
    assert!(found.starts_with("after the power cut"), "{found}");
    figure(
        PROMISE,
        &format!("a skipped sync is found after {:.1?}", began.elapsed()),
    );
    cluster.passed();
    Ok(())
}
