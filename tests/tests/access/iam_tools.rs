//! IAM behaves as auditing and infrastructure tools expect, and as AWS's recorded responses show.

use kms_harness::calls::kmsctl_json;
use kms_harness::interop::python;
use kms_harness::programs::run_python;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use std::time::Duration;

const HOME: &str = "us-east-1";
const OTHER: &str = "eu-west-1";
const DONE_WITHIN: Duration = Duration::from_secs(180);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_and_errors_match_those_of_aws() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("IAM for tools", "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::start("iam_responses", &[HOME], 1).await?;
    cluster.create_aws_profiles().await?;
    let node = cluster.nodes_of(HOME)[0].clone();
    append_config(
        &cluster,
        &node,
        "[services]\nqueue = \"arn:aws:iam::111122223333:user/queue\"",
    )?;
    cluster.stop(&node)?;
    cluster.start(&node)?;
    cluster.region_ready(HOME).await?;
    run_python(&cluster, "iam_responses.py", &[HOME], DONE_WITHIN).await?;
    cluster.passed();
    Ok(())
}

/// Uses in another region arrive with the periodic flush. Uses just before a stop arrive with the final
/// flush.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn last_use_reaches_the_home_region_and_survives_restarts() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("last use of access keys", "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::start("iam_last_use", &[HOME, OTHER], 1).await?;
    cluster.create_aws_profiles().await?;
    let run = async |step| run_python(&cluster, "iam_last_use.py", &[step, HOME, OTHER], DONE_WITHIN).await;
    run("use").await?;
    until("the home region to learn of the use", DONE_WITHIN, || async {
        let role = kmsctl_json(&cluster, HOME, &["iam", "GetRole", "RoleName=remote"])?;
        anyhow::ensure!(role["Role"]["RoleLastUsed"]["Region"] == OTHER, "{role}");
        Ok(())
    })
    .await?;
    run("use_at_home").await?;
    cluster.stop_all()?;
    cluster.start_all()?;
    cluster.region_ready(HOME).await?;
    cluster.region_ready(OTHER).await?;
    run("report").await?;
    cluster.passed();
    Ok(())
}
