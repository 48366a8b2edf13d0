//! The account console's pages for keys.

use super::browser::{Browser, describe, start_cluster, start_configured};
use anyhow::Context;
use kms_harness::calls::CALL;
use kms_harness::client::Kms;
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::xks_proxy::{ACCESS_KEY_ID, PATH, SECRET, TestProxy};
use kms_proto::kms::v1::{CreateAliasRequest, CreateKeyRequest};
use serde_json::{Value, json};
use tokio::task::JoinSet;

const REGION: &str = "us-east-1";

const MANY_KEYS: usize = 10_000;
/// More than one ListAliases call returns.
const MANY_ALIASES: usize = 1_100;
const WRITERS: usize = 50;

/// Creates, replicates, uses, restricts and deletes a key, resumes a creation that failed, and loses a
/// region.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn multi_region_key_is_managed_from_creation_to_deletion() -> anyhow::Result<()> {
    let Some(browser) = Browser::find("console key lifecycle")? else {
        return Ok(());
    };
    let cluster = start_cluster("console-lifecycle", &[REGION, "eu-west-1"], 1).await?;
    let input = json!({ "cluster": describe(&cluster)? });
    let kill_region = async |request: Value| {
        let region = request["kill"].as_str().context("no region to kill")?;
        cluster.kill(&NodeName::new(region, 1))?;
        Ok(Value::Null)
    };
    browser.run_with("keys-lifecycle.js", input, kill_region).await?;
    cluster.passed();
    Ok(())
}

/// Imports material, tries each key usage, and manages grants, aliases, tags and an external key store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn every_kind_of_key_is_imported_and_used() -> anyhow::Result<()> {
    let Some(browser) = Browser::find("console key kinds")? else {
        return Ok(());
    };
    let cluster = TestCluster::make("console-kinds", &[REGION], 1, |_| ()).await?;
    let proxy = TestProxy::start(cluster.folder(), "xks.test").await?;
    let service = "[services]\ns3 = \"arn:aws:iam::444455556666:user/object-store\"";
    start_configured(&cluster, &format!("{}\n{service}", proxy.configuration())).await?;
    let input = json!({
        "cluster": describe(&cluster)?,
        "proxy": {
            "uri": proxy.uri(),
            "path": PATH,
            "accessKeyId": ACCESS_KEY_ID,
            "secret": SECRET,
            "keyId": "key-1",
        },
    });
    browser.run("keys-kinds.js", input).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn pages_work_by_keyboard_with_markup_and_few_permissions() -> anyhow::Result<()> {
    let Some(browser) = Browser::find("console key pages for all users")? else {
        return Ok(());
    };
    let cluster = start_cluster("console-users", &[REGION], 1).await?;
    let input = json!({ "cluster": describe(&cluster)? });
    browser.run("keys-users.js", input).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn ten_thousand_keys_are_listed_with_bounded_calls() -> anyhow::Result<()> {
    let Some(browser) = Browser::find("console with 10,000 keys")? else {
        return Ok(());
    };
    let cluster = start_cluster("console-many", &[REGION], 1).await?;
    let kms = cluster.kms(&NodeName::new(REGION, 1))?;
    let mut writers: JoinSet<_> = (0..WRITERS)
        .map(|first| create_keys(kms.clone(), first))
        .collect();
    while let Some(written) = writers.join_next().await {
        written??;
    }
    let input = json!({ "cluster": describe(&cluster)?, "lastAlias": alias(MANY_ALIASES - 1) });
    browser.run("keys-many.js", input).await?;
    cluster.passed();
    Ok(())
}

fn alias(number: usize) -> String {
    format!("alias/tenant-{number:05}")
}

/// Creates one writer's share of the keys and aliases.
async fn create_keys(mut kms: Kms, first: usize) -> anyhow::Result<()> {
    for number in (first..MANY_KEYS).step_by(WRITERS) {
        let created = kms.create_key(within(CreateKeyRequest::default(), CALL)).await?;
        let key = created.into_inner().key_metadata.context("no key metadata")?;
        if number < MANY_ALIASES {
            let request = CreateAliasRequest {
                alias_name: alias(number),
                target_key_id: key.key_id,
            };
            kms.create_alias(within(request, CALL)).await?;
        }
    }
    Ok(())
}
