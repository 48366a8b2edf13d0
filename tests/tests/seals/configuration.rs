//! A node restarts with the configuration that the manual leads to, and reports one that it could not load.

use kms_harness::seals::{
    REGION, Witness, add_shamir, all_sealed, assert_fails, problems, remove, restart_all, seal, unseal,
};
use kms_harness::test_cluster::{TestCluster, append_config};
use std::fs;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_only_shares_needs_no_seal_settings() -> anyhow::Result<()> {
    let cluster = TestCluster::start("seal-no-settings", &[REGION], 1).await?;
    let witness = Witness::create(&cluster, REGION).await?;
    let shares = add_shamir(&cluster, REGION, "paper")?;
    remove(&cluster, REGION, "file")?;
    let config = cluster.node(&cluster.nodes()[0]).config();
    let original = fs::read_to_string(&config)?;
    let (before, section) = original.split_once("[seal]").unwrap();
    let after = &section[section.find("\n[").unwrap_or(section.len())..];
    for header in ["[seal]", ""] {
        fs::write(&config, [before, header, after].concat())?;
        restart_all(&cluster, REGION)?;
        all_sealed(&cluster, REGION).await?;
        unseal(&cluster, REGION, &shares)?;
        witness.check(&cluster).await?;
    }
    cluster.passed();
    Ok(())
}

/// The node rereads its configuration only every 30 seconds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_reports_a_configuration_that_does_not_load() -> anyhow::Result<()> {
    let cluster = TestCluster::start("seal-bad-settings", &[REGION], 1).await?;
    let node = &cluster.nodes()[0];
    append_config(&cluster, node, "[seal.unfinished]")?;
    let found = problems(&cluster, &["restart_would_fail", "seal_failing"]).await?;
    assert!(found[1].to_string().contains("cannot restart"), "{found:?}");
    assert_fails(seal(&cluster, REGION, &["test"]), &["seal.unfinished"]);
    append_config(&cluster, node, "provider = \"shamir\"")?;
    seal(&cluster, REGION, &["test"])?;
    problems(&cluster, &[]).await?;
    cluster.passed();
    Ok(())
}

/// Configuration management can put the old file back on every node, so that the nodes' seals do not differ.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_reports_a_root_key_file_with_another_key() -> anyhow::Result<()> {
    const OTHER: &str = "eu-west-1";
    let cluster = TestCluster::start("seal-other-key", &[REGION, OTHER], 1).await?;
    add_shamir(&cluster, REGION, "paper")?;
    let key_file = |region| cluster.folder().join(region).join("root.key");
    let current = fs::read(key_file(REGION))?;

    fs::copy(key_file(OTHER), key_file(REGION))?;
    // Testing the seal makes the node read the file now.
    assert_fails(seal(&cluster, REGION, &["test", "file"]), &["another root key"]);
    let found = problems(&cluster, &["seal_failing"]).await?;
    assert!(
        found[0].to_string().contains("install the current root key file"),
        "{found:?}"
    );

    fs::write(key_file(REGION), current)?;
    seal(&cluster, REGION, &["test", "file"])?;
    problems(&cluster, &[]).await?;
    cluster.passed();
    Ok(())
}
