//! STS parameters, blocks that end sessions, and conformance to OpenID Connect, on one node.

use super::{DONE_WITHIN, REGIONS, allow_issuer};
use kms_harness::cluster::ACCOUNT;
use kms_harness::continuous_backup::configure;
use kms_harness::faults;
use kms_harness::interop::python;
use kms_harness::ports::PortBlock;
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;

const TOPIC: &str = "STS and OpenID Connect";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sts_validates_requests_and_tokens_and_obeys_blocks() -> anyhow::Result<()> {
    if python().is_none() {
        skipped(TOPIC, "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let [_, region] = REGIONS;
    let cluster = TestCluster::make("sts", &[region], 1, |_| ()).await?;
    let ports = PortBlock::take()?;
    let (folder, port) = (cluster.folder().join("issuer"), ports.base().to_string());
    std::fs::create_dir(&folder)?;
    let path = folder.display().to_string();
    run_python(&cluster, "web_identity.py", &["prepare", &path], DONE_WITHIN).await?;
    allow_issuer(&cluster, &folder, &[format!("localhost:{port}")])?;
    configure(
        &cluster,
        &format!("[services]\ns3 = \"arn:aws:iam::{ACCOUNT}:user/object-store\""),
    )?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;

    let kmsctl = cluster.binaries().kmsctl.display().to_string();
    let config = cluster.kmsctl_config().display().to_string();
    let sts = run_python(&cluster, "sts_calls.py", &[region, &kmsctl, &config], DONE_WITHIN).await;
    let clock = faults::file(&cluster, &cluster.nodes()[0], faults::CLOCK_OFFSET)?;
    let arguments = [region, &path, &port, &clock.display().to_string()];
    let oidc = run_python(&cluster, "oidc_calls.py", &arguments, DONE_WITHIN).await;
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
