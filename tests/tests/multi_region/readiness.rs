//! `kmsctl disaster readiness` predicts a real outage. `readiness.py` seeds the mistakes and makes the calls.

use kms_harness::cluster::Cluster;
use kms_harness::failover::enable_stand_in;
use kms_harness::interop::python;
use kms_harness::names::NodeName;
use kms_harness::programs::run_python;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use std::time::Duration;

const LOST: &str = "us-east-1";
const STAND_IN: &str = "eu-west-1";
const DONE_WITHIN: Duration = Duration::from_secs(600);

async fn run(cluster: &Cluster, step: &str) -> anyhow::Result<()> {
    let kmsctl = cluster.binaries().kmsctl.display().to_string();
    let config = cluster.kmsctl_config().display().to_string();
    let arguments = [step, kmsctl.as_str(), config.as_str(), LOST, STAND_IN];
    run_python(cluster, "readiness.py", &arguments, DONE_WITHIN).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_predicts_an_outage_and_its_fixes_empty_it() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("the readiness report", "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::make("readiness_report", &[LOST, STAND_IN], 1, |_| ()).await?;
    enable_stand_in(&cluster)?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    let lost = NodeName::new(LOST, 1);

    run(&cluster, "seed").await?;
    cluster.kill(&lost)?;
    run(&cluster, "outage").await?;

    cluster.start(&lost)?;
    cluster.region_ready(LOST).await?;
    run(&cluster, "fix").await?;
    cluster.kill(&lost)?;
    run(&cluster, "outage").await?;
    cluster.passed();
    Ok(())
}
