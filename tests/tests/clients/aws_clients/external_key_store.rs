//! Follows docs/guides/external-key-stores.md with the AWS CLI, against the test proxy.

use super::REGIONS;
use super::workplace::{Runtime, Workplace};
use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::documented_commands::fenced_blocks;
use kms_harness::interop::python;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_harness::xks_proxy::{ACCESS_KEY_ID, SECRET, TestProxy};

const GUIDE: &str = include_str!("../../../../docs/guides/external-key-stores.md");

fn block(heading: &str, language: &str) -> anyhow::Result<String> {
    let found = fenced_blocks(GUIDE, heading)?
        .into_iter()
        .find(|block| block.0 == language);
    Ok(found
        .with_context(|| format!("{heading} has no {language} block"))?
        .1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn external_key_store_guide_runs_as_printed() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("the guide to external key stores", Runtime::Python.absent());
        return Ok(());
    }
    let cluster = TestCluster::make("xks_client_guide", &REGIONS[..1], 1, |_| ()).await?;
    let proxy = TestProxy::start(cluster.folder(), "xks.example.com").await?;
    let node = cluster.node(&cluster.nodes()[0]);
    let entry = block("## 1. Permit the proxy", "toml")?.replace("settings.", "");
    let (example_address, _) = entry
        .split("address = \"")
        .nth(1)
        .and_then(|rest| rest.split_once('"'))
        .context("no address")?;
    let entry = entry.replace(example_address, &proxy.address().to_string());
    std::fs::write(
        node.config(),
        std::fs::read_to_string(node.config())? + "\n" + &entry,
    )?;
    std::fs::copy(proxy.ca(), node.folder.join("xks-ca.pem"))?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;

    let place = Workplace::new(&cluster)?;
    let second = "## 2. Create and connect the key store";
    let file = block(second, "json")?
        .replacen('…', ACCESS_KEY_ID, 1)
        .replacen('…', SECRET, 1);
    std::fs::write(place.folder().join("proxy.json"), file)?;
    // A step is repeated if a busy machine misses the proxy's 250 ms, or the store is still connecting.
    let run = async |script: String| {
        let step = || async {
            let mut command = place.shell(&script)?;
            place.with_profiles(&mut command);
            place
                .run("the guide", command.env("AWS_PROFILE", "concord-us-east-1"))
                .await
        };
        until("a step of the guide to succeed", SETTLED, step)
            .await
            .map(|finished| finished.output)
    };
    let described: serde_json::Value = {
        let printed = run(block(second, "sh")?).await?;
        serde_json::from_str(&printed[printed.find("{\n").context("nothing was described")?..])?
    };
    let store = described["CustomKeyStores"][0]["CustomKeyStoreId"]
        .as_str()
        .context("no key store")?;
    let created = run(format!("store={store}\n{}", block("## 3. Create a key", "sh")?)).await?;
    assert!(created.contains(r#""Id": "payments-2026""#), "{created}");
    cluster.passed();
    Ok(())
}
