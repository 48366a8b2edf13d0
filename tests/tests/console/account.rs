//! The account console's sign-in, audit and identity pages.

use super::browser::{Browser, describe, start_cluster, start_configured};
use anyhow::Context;
use kms_harness::cluster::ACCOUNT;
use kms_harness::faults::move_clock;
use kms_harness::names::NodeName;
use kms_harness::ports::PortBlock;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use serde_json::{Value, json};

const REGION: &str = "us-east-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn sessions_store_no_secret_and_resume_after_expiry() -> anyhow::Result<()> {
    let Some(browser) = Browser::find("console sign-in")? else {
        return Ok(());
    };
    let cluster = start_cluster("console-sign-in", &[REGION], 1).await?;
    let advance_clock = async |request: Value| {
        let offset_ms = request["clockOffsetMs"].as_i64().context("no clockOffsetMs")?;
        move_clock(&cluster, &NodeName::new(REGION, 1), offset_ms)?;
        Ok(Value::Null)
    };
    let input = json!({ "cluster": describe(&cluster)? });
    browser.run_with("sign-in.js", input, advance_clock).await?;
    cluster.passed();
    Ok(())
}

/// The console uses TLS here, and therefore HTTP/2. The provider borrows the node's certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn single_sign_on_works_with_a_real_provider() -> anyhow::Result<()> {
    let Some(browser) = Browser::find("console single sign-on")? else {
        return Ok(());
    };
    let cluster = TestCluster::make("console-sso", &[REGION], 1, |plan| plan.http_tls = true).await?;
    let ports = PortBlock::take()?;
    let (host, ca) = (format!("localhost:{}", ports.base()), cluster.client_ca());
    let roles = ["developers", "auditors"].map(|name| format!("arn:aws:iam::{ACCOUNT}:role/{name}"));
    let sections = format!(
        "[console.single_sign_on]\nname = \"Example ID\"\nissuer = \"https://{host}\"\n\
         client_id = \"concord-console\"\nroles = {roles:?}\n\n[web_identity]\nhosts = [{host:?}]\nca = {ca:?}"
    );
    start_configured(&cluster, &sections).await?;
    let tls = cluster.listener_files(&NodeName::new(REGION, 1), "client");
    let input = json!({
        "cluster": describe(&cluster)?,
        "ca": ca,
        "provider": { "issuer": format!("https://{host}"), "certificate": tls.certificate, "key": tls.key },
    });
    browser.run("single-sign-on.js", input).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn audit_pages_explain_denials_and_keep_markup_as_text() -> anyhow::Result<()> {
    let Some(browser) = Browser::find("console audit pages")? else {
        return Ok(());
    };
    let cluster = start_cluster("console-audit", &[REGION], 3).await?;
    // Node 1 serves the console.
    let kill_follower = async |_: Value| {
        let leader = cluster.status(&NodeName::new(REGION, 1)).await?.leader_id;
        let follower = if leader == Some(3) { 2 } else { 3 };
        cluster.kill(&NodeName::new(REGION, follower))?;
        Ok(json!(follower))
    };
    let input = json!({ "cluster": describe(&cluster)? });
    browser.run_with("audit.js", input, kill_follower).await?;
    cluster.passed();
    Ok(())
}

/// Creates a key outside the home region, gives an application access to it, changes all of its copies, and
/// searches with few permissions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn new_administrator_completes_the_main_tasks() -> anyhow::Result<()> {
    run_tasks("console-tasks", "main-tasks.js", None).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn identities_are_created_changed_and_deleted() -> anyhow::Result<()> {
    run_tasks("console-identities", "identities.js", None).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn main_tasks_pass_in_firefox() -> anyhow::Result<()> {
    let Ok(firefox) = std::env::var("CONCORD_FIREFOX") else {
        skipped("console-firefox", "CONCORD_FIREFOX is not set");
        return Ok(());
    };
    for script in ["main-tasks.js", "identities.js"] {
        run_tasks("console-firefox", script, Some(&firefox)).await?;
    }
    Ok(())
}

/// Runs a script against two new regions, in Chromium unless `firefox` names a program.
async fn run_tasks(test: &str, script: &str, firefox: Option<&str>) -> anyhow::Result<()> {
    let Some(browser) = Browser::find(test)? else {
        return Ok(());
    };
    let Some(python) = kms_harness::interop::python() else {
        skipped(test, "CONCORD_PYTHON is not set");
        return Ok(());
    };
    let cluster = Box::pin(start_cluster(test, &[REGION, "eu-west-1"], 1)).await?;
    let input = json!({ "cluster": describe(&cluster)?, "python": python.to_str(), "firefox": firefox });
    browser.run(script, input).await?;
    cluster.passed();
    Ok(())
}
