//! STS parameters, blocks that end sessions, and conformance to OpenID Connect, on one node.

use super::{DONE_WITHIN, REGIONS, allow_issuer, append_to_configs};
use crate::security::hostile_http::run;
use kms_tests::cluster::ACCOUNT;
use kms_tests::interop::python;
use kms_tests::ports::PortBlock;
use kms_tests::summary::{figure, skipped};
use kms_tests::test_cluster::TestCluster;

const TOPIC: &str = "STS and OpenID Connect";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sts_validates_requests_and_tokens_and_obeys_blocks() -> anyhow::Result<()> {
    if python().is_none() {
        skipped(TOPIC, "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let [region, _] = REGIONS;
    let cluster = TestCluster::make("sts", &[region], 1, |_| ()).await?;
    let ports = PortBlock::take()?;
    let (folder, port) = (cluster.folder().join("issuer"), ports.base().to_string());
    std::fs::create_dir(&folder)?;
    let path = folder.display().to_string();
    run(&cluster, "web_identity.py", &["prepare", &path], DONE_WITHIN).await?;
    allow_issuer(&cluster, &folder, &[format!("localhost:{port}")])?;
    append_to_configs(
        &cluster,
        &format!("[services]\ns3 = \"arn:aws:iam::{ACCOUNT}:user/object-store\""),
    )?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;

    let kmsctl = cluster.binaries().kmsctl.display().to_string();
    let config = cluster.kmsctl_config().display().to_string();
    let sts = run(&cluster, "sts_calls.py", &[region, &kmsctl, &config], DONE_WITHIN).await;
    let clock = cluster
        .node(&cluster.nodes()[0])
        .data()
        .join("fault-clock-offset-ms");
    let arguments = [region, &path, &port, &clock.display().to_string()];
    let oidc = run(&cluster, "oidc_calls.py", &arguments, DONE_WITHIN).await;
    if let (Err(first), Err(second)) = (&sts, &oidc) {
        anyhow::bail!("{first:#}\n{second:#}");
    }
    let passed: usize = [sts?, oidc?]
        .iter()
        .flatten()
        .map(|output| output.lines().count())
        .sum();
    figure(TOPIC, &format!("{passed} cases passed"));
    cluster.passed();
    Ok(())
}
