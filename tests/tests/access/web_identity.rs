//! Web identity federation: a job without a stored secret exchanges an OIDC provider's token for a role
//! session.

mod kubernetes;
mod sts;

use kms_harness::cluster::ACCOUNT;
use kms_harness::continuous_backup::configure;
use kms_harness::faults::{DAY_MS, move_clock};
use kms_harness::interop::python;
use kms_harness::ports::PortBlock;
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;
use std::path::Path;
use std::time::Duration;

const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];
const GUARANTEE: &str = "web identities";
const DONE_WITHIN: Duration = Duration::from_secs(120);

/// Allows every node to fetch signing keys from `hosts`, whose certificates are issued by `ca.pem` in
/// `folder`.
fn allow_issuer(cluster: &TestCluster, folder: &Path, hosts: &[String]) -> anyhow::Result<()> {
    let ca = folder.join("ca.pem");
    configure(
        cluster,
        &format!("[web_identity]\nhosts = {hosts:?}\nca = {ca:?}"),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn web_identity_survives_provider_and_home_region_outages() -> anyhow::Result<()> {
    if python().is_none() {
        skipped(GUARANTEE, "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::make("web_identity", &REGIONS, 1, |_| ()).await?;
    let ports = PortBlock::take()?;
    let (folder, port) = (cluster.folder().join("issuer"), ports.base().to_string());
    std::fs::create_dir(&folder)?;
    let path = folder.display().to_string();
    let run = async |step: &str, rest: &[&str]| {
        let mut arguments = vec![step.to_owned(), path.clone()];
        arguments.extend(rest.iter().map(|argument| (*argument).to_owned()));
        let output = run_python(&cluster, "web_identity.py", &arguments, DONE_WITHIN).await?;
        anyhow::Ok(output.unwrap_or_default().lines().count())
    };
    run("prepare", &[]).await?;
    allow_issuer(&cluster, &folder, &[format!("localhost:{port}")])?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    let [home, other] = REGIONS;
    let mut passed = run("use", &[&port, home, other]).await?;
    for node in &cluster.nodes_of(home) {
        cluster.kill(node)?;
        cluster.start(node)?;
    }
    cluster.region_ready(home).await?;
    passed += run("issuer-away", &[home]).await?;
    let node = cluster.nodes_of(home)[0].clone();
    move_clock(&cluster, &node, DAY_MS / 12)?;
    passed += run("hours-later", &[home, &port]).await?;
    move_clock(&cluster, &node, DAY_MS)?;
    passed += run("a-day-later", &[home]).await?;
    cluster.kill_all(&cluster.nodes_of(home))?;
    passed += run("home-away", &[other]).await?;
    // The role cannot be changed while its home region is down, but the other region can block it
    // immediately.
    let role = format!("arn:aws:iam::{ACCOUNT}:role/orders");
    let blocks = |rest: &[&str]| cluster.kmsctl(&[&["--context", other, "blocks"], rest].concat());
    blocks(&["add", &role, "--this-region", "--reason", "INC-4211"])?;
    passed += run("blocked", &[other]).await?;
    let listed = blocks(&["list"])?;
    anyhow::ensure!(listed.contains(&role) && listed.contains("INC-4211"), "{listed}");
    blocks(&["remove", &role, "--this-region"])?;
    passed += run("home-away", &[other]).await?;
    anyhow::ensure!(passed == 11, "{passed} checks passed, expected 11");
    figure(GUARANTEE, "11 checks passed");
    cluster.passed();
    Ok(())
}
