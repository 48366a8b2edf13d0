//! The single commands for a lost region work as printed: failover, failback, abandonment, recreation and split
//! brain.

use kms_harness::calls::{
    CALL, SETTLED, any_kms, create_key, describe, enabled, encrypt, replicate, reported,
};
use kms_harness::cluster::Cluster;
use kms_harness::documented_commands::{run, run_line};
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, primary, wait_until_unreachable};
use kms_harness::ledger::{decrypt, within};
use kms_harness::operators::enable_approvals;
use kms_harness::region_links::RegionLinks;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use kms_proto::kms::v1::EnableKeyRequest;

const STEPS: &str = include_str!("../../../docs/operations/recovery-steps.md");
const RECOVER: &str = include_str!("../../../docs/runbooks/recover.md");
const ABANDON: &str = include_str!("../../../docs/runbooks/abandon-region.md");
const RECREATE: &str = include_str!("../../../docs/operations/recreate-region.md");
const BREAK_GLASS: &str = include_str!("../../../docs/runbooks/break-glass.md");

/// Waits until `region` reports that the primary of `key` is in `expected`.
async fn wait_for_primary(cluster: &Cluster, region: &str, key: &str, expected: &str) -> anyhow::Result<()> {
    until(&format!("the primary to be in {expected}"), SETTLED, || async {
        let actual = primary(cluster, region, key).await?;
        anyhow::ensure!(actual == expected, "it is in {actual}");
        Ok(())
    })
    .await
}

/// Bootstraps the lost region again, with an empty disk and a new root key.
async fn bootstrap_empty_region(cluster: &Cluster) -> anyhow::Result<()> {
    std::fs::remove_dir_all(cluster.node(&cluster.nodes_of(LOST)[0]).data())?;
    let root_key = cluster.folder().join(LOST).join("root.key");
    std::fs::remove_file(&root_key)?;
    let status = std::process::Command::new(&cluster.binaries().kmsd)
        .args(["seal", "init", "--development", "--out"])
        .arg(root_key)
        .status()?;
    anyhow::ensure!(status.success(), "kmsd seal init failed");
    cluster.bring_up_region(LOST).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn runbooks_fail_over_fail_back_abandon_and_recreate() -> anyhow::Result<()> {
    let cluster = TestCluster::start("page", &THREE_REGIONS, 1).await?;
    enable_approvals(&cluster).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    for region in [SUCCESSOR, THIRD] {
        replicate(&cluster, LOST, region, &key).await?;
        enabled(&cluster, region, &key).await?;
    }
    let ciphertext = encrypt(&mut any_kms(&cluster, LOST)?, &key, b"before").await?;

    cluster.kill_all(&cluster.nodes_of(LOST))?;
    wait_until_unreachable(&cluster).await?;
    let output = run_line(&cluster, "kmsctl status", "", "FAILING")?;
    assert!(output.contains("region_unreachable"), "{output}");
    let output = run(&cluster, STEPS, "### Preview a failover").await?;
    assert!(output.contains("1 key would fail over"), "{output}");
    run(&cluster, STEPS, "### Fail over").await?;
    assert_eq!(primary(&cluster, SUCCESSOR, &key).await?, SUCCESSOR);
    run_line(&cluster, "kmsctl -c eu-west-1 access-keys list", "", "")?;
    let output = run_line(&cluster, "kmsctl -c eu-west-1 disaster status", "", "")?;
    assert!(output.contains("INC-4211"), "{output}");

    cluster.start(&cluster.nodes_of(LOST)[0])?;
    cluster.region_ready(LOST).await?;
    run(&cluster, STEPS, "### Fail back").await?;
    run(&cluster, STEPS, "### Review rolled-back changes").await?;
    run(&cluster, RECOVER, "## Verify").await?;
    wait_for_primary(&cluster, SUCCESSOR, &key, LOST).await?;

    cluster.kill_all(&cluster.nodes_of(LOST))?;
    wait_until_unreachable(&cluster).await?;
    run(&cluster, ABANDON, "## 1. Fail over").await?;
    run(&cluster, ABANDON, "## 2. Dismiss the region from the council").await?;
    run(&cluster, ABANDON, "## 3. Unpair it in every remaining region").await?;
    run(&cluster, ABANDON, "## Verify").await?;
    assert_eq!(primary(&cluster, SUCCESSOR, &key).await?, SUCCESSOR);
    let peers = cluster.kmsctl(&["--context", SUCCESSOR, "region", "peers"])?;
    assert!(!peers.contains(LOST), "{peers}");

    // The old disks turn up again, and the former peers tell the region of its dismissal.
    cluster.start(&cluster.nodes_of(LOST)[0])?;
    reported(&cluster, "fenced", "dismissed it while it was lost").await?;
    let refused = decrypt(&mut any_kms(&cluster, LOST)?, &ciphertext)
        .await
        .unwrap_err();
    assert!(format!("{refused:#}").contains("fenced"), "{refused:#}");
    cluster.kill_all(&cluster.nodes_of(LOST))?;

    bootstrap_empty_region(&cluster).await?;
    run(&cluster, RECREATE, "## 2. Join the other regions").await?;
    run(&cluster, RECREATE, "## 3. Recreate the replicas").await?;
    until("a disabled replica", SETTLED, || async {
        let state = describe(&mut any_kms(&cluster, LOST)?, &key).await?.key_state;
        anyhow::ensure!(state == "Disabled", "{state}");
        Ok(())
    })
    .await?;
    run(&cluster, RECREATE, "## Verify").await?;
    let mut recreated = any_kms(&cluster, LOST)?;
    let request = EnableKeyRequest { key_id: key.clone() };
    recreated.enable_key(within(request, CALL)).await?;
    assert_eq!(decrypt(&mut recreated, &ciphertext).await?, b"before");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn runbooks_break_glass_and_resolve_the_split_brain() -> anyhow::Result<()> {
    let cluster = TestCluster::start("page-split", &[LOST, SUCCESSOR], 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    enable_approvals(&cluster).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    until("the replica", SETTLED, || {
        replicate(&cluster, LOST, SUCCESSOR, &key)
    })
    .await?;
    enabled(&cluster, SUCCESSOR, &key).await?;

    links.cut_off(LOST);
    wait_until_unreachable(&cluster).await?;
    run(&cluster, BREAK_GLASS, "### If the other regions still run").await?;
    for region in [LOST, SUCCESSOR] {
        assert_eq!(primary(&cluster, region, &key).await?, region);
    }

    links.repair(LOST);
    reported(&cluster, "split_brain", LOST).await?;
    run(&cluster, BREAK_GLASS, "### 1. Identify the sides").await?;
    run(&cluster, BREAK_GLASS, "### 2. Settle").await?;
    run(&cluster, BREAK_GLASS, "### 3. Review what was rolled back").await?;
    run(&cluster, BREAK_GLASS, "### 4. Verify").await?;
    wait_for_primary(&cluster, LOST, &key, SUCCESSOR).await?;
    cluster.passed();
    Ok(())
}
