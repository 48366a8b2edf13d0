//! docs/runbooks/lost-region.md is read when there is no time to think: its commands work as they are printed, in its order.

use crate::support::documented_commands::run;
use crate::support::{CALL, SETTLED, any_kms, create_key, describe, enabled, encrypt, replicate};
use anyhow::Context;
use kms_proto::kms::v1::EnableKeyRequest;
use kms_tests::ledger::{decrypt, within};
use kms_tests::test_cluster::{THREE_REGIONS, TestCluster};
use kms_tests::wait::until;

const LOST: &str = "us-east-1";
const OTHERS: [&str; 2] = ["eu-west-1", "ap-southeast-1"];

const PAGE: &str = include_str!("../../../docs/runbooks/lost-region.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_for_a_lost_region_work_as_they_are_printed() -> anyhow::Result<()> {
    let cluster = TestCluster::start("page", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    for region in OTHERS {
        replicate(&cluster, LOST, region, &key).await?;
        enabled(&cluster, region, &key).await?;
    }
    let ciphertext = encrypt(&mut any_kms(&cluster, LOST)?, &key, b"before").await?;
    let is_primary = |region: &'static str| {
        let (cluster, key) = (&cluster, &key);
        async move {
            let metadata = describe(&mut any_kms(cluster, OTHERS[0])?, key).await?;
            let set = metadata
                .multi_region_configuration
                .context("it is multi-Region")?;
            let primary = set.primary_key.context("it has a primary")?.region;
            anyhow::ensure!(primary == region, "{primary} is");
            Ok(())
        }
    };

    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let shown = run(&cluster, PAGE, "## 1. Look").await?;
    assert!(shown.contains("1 key would fail over"), "{shown}");
    let shown = run(&cluster, PAGE, "## 2. Let others take over").await?;
    assert!(shown.contains("INC-4211"), "{shown}");
    is_primary(OTHERS[0]).await?;

    cluster.start(&cluster.nodes_of(LOST)[0])?;
    cluster.region_ready(LOST).await?;
    until("the lost region to follow", SETTLED, || async {
        let shown = cluster.kmsctl(&["--context", OTHERS[0], "--output", "json", "disaster", "status"])?;
        anyhow::ensure!(shown.contains("\"Returned\": true"), "{shown}");
        Ok(())
    })
    .await?;
    run(&cluster, PAGE, "## 3. It returns with its disks").await?;
    until("the key to be given back", SETTLED, || is_primary(LOST)).await?;

    cluster.kill_all(&cluster.nodes_of(LOST))?;
    run(&cluster, PAGE, "## 2. Let others take over").await?;
    run(&cluster, PAGE, "## 4. Its disks are gone").await?;
    is_primary(OTHERS[0]).await?;
    let peers = cluster.kmsctl(&["--context", OTHERS[0], "region", "peers"])?;
    assert!(!peers.contains(LOST), "{peers}");

    // New disks and a new root key.
    let node = &cluster.nodes_of(LOST)[0];
    std::fs::remove_dir_all(cluster.node(node).data())?;
    let root_key = cluster.folder().join(LOST).join("root.key");
    std::fs::remove_file(&root_key)?;
    let root_key = root_key.display().to_string();
    let made = std::process::Command::new(&cluster.binaries().kmsd)
        .args(["seal", "init", "--development", "--out", &root_key])
        .status()?;
    anyhow::ensure!(made.success(), "there is no new root key");
    cluster.bring_up_region(LOST).await?;
    run(&cluster, PAGE, "## 5. It is made anew").await?;
    let mut anew = any_kms(&cluster, LOST)?;
    until("the replica to be there, disabled", SETTLED, || async {
        let state = describe(&mut any_kms(&cluster, LOST)?, &key).await?.key_state;
        anyhow::ensure!(state == "Disabled", "{state}");
        Ok(())
    })
    .await?;
    anew.enable_key(within(EnableKeyRequest { key_id: key.clone() }, CALL))
        .await?;
    assert_eq!(decrypt(&mut anew, &ciphertext).await?, b"before");
    cluster.passed();
    Ok(())
}
