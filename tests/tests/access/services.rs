//! Services, such as an object store, that use KMS on behalf of their callers, with a caller's key or their
//! own.

use kms_harness::cluster::Endpoint;
use kms_harness::interop::python;
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, append_config};
use std::fs;
use std::time::Duration;

const REGION: &str = "us-east-1";
const GUARANTEE: &str = "services";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn only_a_configured_service_encrypts_on_behalf_of_callers() -> anyhow::Result<()> {
    if python().is_none() {
        skipped(GUARANTEE, "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::start("services", &[REGION], 1).await?;
    cluster.create_aws_profiles().await?;
    let node = cluster.nodes_of(REGION)[0].clone();
    let folder = cluster.folder().join("objects");
    fs::create_dir(&folder)?;
    let run = async |step: &str, rest: &[String]| {
        let start = [step.to_owned(), folder.display().to_string(), REGION.to_owned()];
        let arguments = [&start, rest].concat();
        run_python(
            &cluster,
            "services_calls.py",
            &arguments,
            Duration::from_secs(120),
        )
        .await
    };
    let principal = run("prepare", &[]).await?.unwrap_or_default();
    append_config(
        &cluster,
        &node,
        &format!("[services]\ns3 = {:?}", principal.trim()),
    )?;
    cluster.stop(&node)?;
    cluster.start(&node)?;
    cluster.region_ready(REGION).await?;
    let checks = run("use", &[cluster.address(&node, Endpoint::Http)])
        .await?
        .unwrap_or_default();
    let caller = fs::read_to_string(folder.join("caller"))?;
    cluster.kmsctl(&["blocks", "add", &caller, "--reason", "INC-4211"])?;
    run("blocked", &[cluster.address(&node, Endpoint::Http)]).await?;
    figure(GUARANTEE, &format!("{} checks passed", checks.lines().count()));
    cluster.passed();
    Ok(())
}
