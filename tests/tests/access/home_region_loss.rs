//! An account's sessions and permissions survive a restart of all nodes and the loss of its home region.
//! After failover, the successor region accepts changes to the account.

use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, kill_and_promote};
use kms_harness::programs::run_python;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use std::time::Duration;

const DONE_WITHIN: Duration = Duration::from_secs(180);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn sessions_and_permissions_survive_restart_and_home_region_loss() -> anyhow::Result<()> {
    let cluster = TestCluster::start("home_away", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    cluster.create_aws_profiles().await?;
    let file = cluster.folder().join("kept.json").display().to_string();
    let run = async |step: &str| {
        run_python(
            &cluster,
            "home_away.py",
            &[step, &file, LOST, SUCCESSOR, THIRD],
            DONE_WITHIN,
        )
        .await
    };
    if run("at_home").await?.is_none() {
        skipped("an account without its home", "CONCORD_PYTHON is not set");
        return Ok(());
    }

    cluster.kill_all(&cluster.nodes())?;
    cluster.bring_up().await?;
    run("started_again").await?;

    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let thief = format!("arn:aws:iam::{ACCOUNT}:user/thief");
    cluster.kmsctl(&[
        "--context",
        SUCCESSOR,
        "blocks",
        "add",
        &thief,
        "--this-region",
        "--reason",
        "INC-4211",
    ])?;
    run("away").await?;

    kill_and_promote(&cluster)?;
    run("lost").await?;

    cluster.start_all()?;
    cluster.region_ready(LOST).await?;
    run("returned").await?;
    cluster.passed();
    Ok(())
}
