//! Runs the guide to the Encryption SDK's hierarchical keyring as printed.

use kms_harness::documented_commands::fenced_blocks;
use kms_harness::interop::python;
use kms_harness::programs::run_python;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use std::time::Duration;

const PAGE: &str = include_str!("../../../docs/guides/hierarchical-keyring.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn hierarchical_keyring_calls_only_when_its_cache_expires() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("hierarchical keyring", "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::start("hierarchical-keyring", &["us-east-1"], 1).await?;
    cluster.create_aws_profiles().await?;

    let mut arguments = vec!["concord-us-east-1".to_owned()];
    for heading in ["## Create a branch key", "## Encrypt and decrypt"] {
        arguments.extend(fenced_blocks(PAGE, heading)?.into_iter().map(|(_, code)| code));
    }
    let output = run_python(
        &cluster,
        "hierarchical_keyring.py",
        &arguments,
        Duration::from_secs(180),
    )
    .await?;

    assert!(output.is_some_and(|output| output.contains("works until the cache expires")));
    cluster.passed();
    Ok(())
}
