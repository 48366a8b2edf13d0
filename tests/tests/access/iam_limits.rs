//! An account at IAM's limits can be snapshotted, sent to a lagging node and reloaded. Rate limits throttle
//! only the caller or account that exceeds them.

use kms_harness::calls::{SETTLED, same_state_hash, status};
use kms_harness::faults;
use kms_harness::interop::python;
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, append_config, long};
use kms_harness::wait::until;
use std::time::Duration;

const HOME: &str = "us-east-1";
const OTHER: &str = "eu-west-1";
const GUARANTEE: &str = "limits of IAM";
const PROGRAM: &str = "iam_limits.py";
const DONE_WITHIN: Duration = Duration::from_secs(1_800);

/// Rate limits in calls per second.
const CALLER_RATE: &str = "3";
const ACCOUNT_RATE: &str = "5";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn account_at_iam_limits_survives_restart_and_is_throttled() -> anyhow::Result<()> {
    if python().is_none() {
        skipped(GUARANTEE, "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let regions: &[&str] = if long() { &[HOME, OTHER] } else { &[HOME] };
    let cluster = TestCluster::start_with("iam_limits", regions, 3, |plan| {
        plan.snapshot_every_entries = Some(if long() { 10_000 } else { 100 });
    })
    .await?;
    cluster.create_aws_profiles().await?;
    let nodes = cluster.nodes_of(HOME);
    // The lagging node is neither the leader nor the first node, which the AWS clients call.
    let late = if cluster.leader(HOME).await? == nodes[2] {
        &nodes[1]
    } else {
        &nodes[2]
    };
    cluster.kill(late)?;
    let mut arguments = vec!["fill", HOME];
    if long() {
        arguments.extend([OTHER, "--long"]);
    }
    run_python(&cluster, PROGRAM, &arguments, DONE_WITHIN).await?;

    // The log entries that the node missed have been purged, so it needs a snapshot.
    cluster.start(late)?;
    until("the late node to have a snapshot", SETTLED, || async {
        anyhow::ensure!(status(&cluster, late).await?.snapshot_index > 0, "it has none");
        Ok(())
    })
    .await?;
    same_state_hash(&cluster, HOME).await?;

    // Two nodes restart from their images. The node that serves the calls has only its snapshot and log.
    cluster.kmsctl(&["--context", HOME, "region", "snapshot"])?;
    let summary = || cluster.kmsctl(&["--context", HOME, "iam", "GetAccountSummary"]);
    let before = summary()?;
    cluster.kill_all(&nodes)?;
    std::fs::remove_dir_all(cluster.node(&nodes[0]).data().join("image"))?;
    let rates = format!(
        "[rates]\nuses_per_account = {ACCOUNT_RATE}\n\
         uses_per_caller = {CALLER_RATE}\nothers_per_caller = {CALLER_RATE}"
    );
    for node in &nodes {
        append_config(&cluster, node, &rates)?;
        cluster.start(node)?;
    }
    cluster.region_ready(HOME).await?;
    same_state_hash(&cluster, HOME).await?;
    let after = until("the account's summary", SETTLED, || async { summary() }).await?;
    assert_eq!(after, before);

    let clock = faults::file(&cluster, &nodes[0], faults::RATE_CLOCK)?
        .display()
        .to_string();
    run_python(
        &cluster,
        PROGRAM,
        &["rates", HOME, CALLER_RATE, ACCOUNT_RATE, &clock],
        DONE_WITHIN,
    )
    .await?;
    figure(
        GUARANTEE,
        if long() {
            "all reached"
        } else {
            "all reached except the numbers of users, groups, roles, policies and grants"
        },
    );
    cluster.passed();
    Ok(())
}
