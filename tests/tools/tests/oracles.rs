//! Injects faults into real nodes, to prove that the oracles of the chaos tests detect them.

use kms_harness::faults::cluster_with_fault;
use kms_harness::namespace::isolated;
use kms_harness::summary::figure;
use kms_test_tools::chaos::plan::Plan;
use kms_test_tools::chaos::production;
use kms_test_tools::chaos::run::run;
use std::time::Instant;

const GUARANTEE: &str = "planted faults";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn chaos_oracle_detects_an_injected_stale_read() -> anyhow::Result<()> {
    let mut cluster = cluster_with_fault("stale-read").await?;
    kms_harness::kmip::enable(&cluster, &cluster.nodes()[0])?;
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

/// Runs one step on a production installation whose nodes have a fault, which must break this claim of status.
async fn assert_oracle_detects(fault: &str, step: &str, claim: &str) -> anyhow::Result<()> {
    let mut plan = production::plan::Plan::of_steps(1, vec![step.parse().map_err(anyhow::Error::msg)?]);
    plan.planted = Some(fault.to_owned());
    if let Some(report) = Box::pin(production::run(plan, std::io::stderr())).await? {
        assert!(
            report.text().contains(&format!("BROKEN: {claim}")),
            "{}",
            report.text()
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_oracle_detects_a_skipped_rehearsal() -> anyhow::Result<()> {
    let claim = "a copy of the store restores every used key";
    isolated(async || assert_oracle_detects("skipped-rehearsal", "alter-backup", claim).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_oracle_detects_an_unshared_revocation() -> anyhow::Result<()> {
    let (step, claim) = (
        "revoke-operator+leave-out",
        "no revoked credential works anywhere",
    );
    isolated(async || assert_oracle_detects("unshared-revocations", step, claim).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_oracle_detects_an_unchecked_restart() -> anyhow::Result<()> {
    let claim = "every node can restart";
    isolated(async || assert_oracle_detects("unchecked-restart", "omit-private-key", claim).await).await
}
