//! An operator tries a rolling upgrade from a release that is too old for one.

use super::{EAST, OLD_RELEASES, UPGRADE_STEP, assert_mentions, expect_upgrade_advice};
use anyhow::ensure;
use kms_harness::calls::{SETTLED, create_key, encrypt, log_lines, same_state_hash, status};
use kms_harness::cluster::Cluster;
use kms_harness::ledger::decrypt;
use kms_harness::names::NodeName;
use kms_harness::releases::{released_binary, restart_with_binary, start_released};
use kms_harness::replacement::purge_logs;
use kms_harness::restore::kmsd;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::floor::OLDEST_SERVED_LEVEL;

const PLAINTEXT: &[u8] = b"kept";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn node_among_old_members_waits_and_can_be_rolled_back() -> anyhow::Result<()> {
    for (release, level) in OLD_RELEASES {
        try_rolling_upgrade(release, level).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn old_member_does_not_catch_up_by_snapshot() -> anyhow::Result<()> {
    for (release, level) in OLD_RELEASES {
        return_after_the_upgrade(release, level).await?;
    }
    Ok(())
}

async fn try_rolling_upgrade(release: &str, level: u32) -> anyhow::Result<()> {
    let Some(packed) = released_binary(release) else {
        return Ok(());
    };
    let cluster = TestCluster::make("old_members", &[EAST], 3, |_| ()).await?;
    let [first, second, third] = [1, 2, 3].map(|id| NodeName::new(EAST, id));
    let old = start_released(&cluster, &packed, &cluster.nodes())?;
    let new = &cluster.binaries().kmsd;
    cluster.bring_up().await?;
    let mut ciphertexts = vec![use_new_key(&cluster, &first).await?];

    // Both checks warn before the restart, and the check of the files also does so for a stopped node.
    expect_upgrade_advice(&cluster, EAST).await?;
    let refused = cluster.kmsctl(&["region", "check-restart", "1"]).unwrap_err();
    assert_mentions(refused, UPGRADE_STEP);
    assert_mentions(check_files(&cluster, &first)?, UPGRADE_STEP);
    cluster.stop(&first)?;
    assert_mentions(
        check_files(&cluster, &first)?,
        &format!("has feature level {level}."),
    );

    // The upgraded node says why it serves nobody. The others keep serving, at their own level.
    cluster.start(&first)?;
    until("the node to name the old members", SETTLED, || async {
        let status = cluster.status(&first).await?;
        ensure!(
            status.not_serving_reason().contains("Upgrade node 2 and node 3"),
            "{status:?}"
        );
        Ok(())
    })
    .await?;
    let refused = create_key(&mut cluster.kms(&first)?, false).await.unwrap_err();
    assert_mentions(format!("{refused:#}"), "roll this node back");
    expect_upgrade_advice(&cluster, EAST).await?;
    ciphertexts.push(use_new_key(&cluster, &second).await?);
    assert_eq!(status(&cluster, &second).await?.feature_level, level);

    restart_with_binary(&cluster, &first, &old).await?;
    ciphertexts.push(use_new_key(&cluster, &first).await?);

    // A majority of upgraded nodes raises the level, and leaves the remaining old node out.
    for node in [&first, &second] {
        cluster.stop(node)?;
        cluster.start(node)?;
    }
    ciphertexts.push(use_new_key(&cluster, &first).await?);
    assert_eq!(status(&cluster, &first).await?.feature_level, OLDEST_SERVED_LEVEL);
    expect_left_out(&cluster, &third, level, &ciphertexts[0]).await?;

    restart_with_binary(&cluster, &third, new).await?;
    same_state_hash(&cluster, EAST).await?;
    for ciphertext in &ciphertexts {
        assert_eq!(decrypt(&mut cluster.kms(&third)?, ciphertext).await?, PLAINTEXT);
    }
    assert!(!check_files(&cluster, &third)?.contains("upgrade"));
    cluster.passed();
    Ok(())
}

/// A node is down during the upgrade, and returns when the entry that raised the level has left the logs.
async fn return_after_the_upgrade(release: &str, level: u32) -> anyhow::Result<()> {
    let Some(packed) = released_binary(release) else {
        return Ok(());
    };
    let cluster = TestCluster::make("old_member_returns", &[EAST], 3, |_| ()).await?;
    let [first, second, third] = [1, 2, 3].map(|id| NodeName::new(EAST, id));
    let old = start_released(&cluster, &packed, &cluster.nodes())?;
    cluster.bring_up().await?;
    let ciphertext = use_new_key(&cluster, &first).await?;

    cluster.stop_all()?;
    cluster.start(&first)?;
    cluster.start(&second)?;
    until("the upgraded nodes to serve", SETTLED, || async {
        decrypt(&mut cluster.kms(&first)?, &ciphertext).await
    })
    .await?;
    purge_logs(&cluster, EAST).await?;

    cluster.node(&third).start(&old, &[])?;
    expect_left_out(&cluster, &third, level, &ciphertext).await?;

    restart_with_binary(&cluster, &third, &cluster.binaries().kmsd).await?;
    same_state_hash(&cluster, EAST).await?;
    assert_eq!(decrypt(&mut cluster.kms(&third)?, &ciphertext).await?, PLAINTEXT);
    cluster.passed();
    Ok(())
}

/// Checks that an old node stays at its level and serves nobody, and that status says what to do.
async fn expect_left_out(
    cluster: &Cluster,
    node: &NodeName,
    level: u32,
    ciphertext: &[u8],
) -> anyhow::Result<()> {
    until("the leader to ignore the old node", SETTLED, || async {
        let leader = cluster.leader(EAST).await?;
        let warnings = log_lines(cluster, &leader, "ignoring a member until it is upgraded")?;
        ensure!(!warnings.is_empty(), "{leader} has not logged it");
        Ok(())
    })
    .await?;
    expect_upgrade_advice(cluster, EAST).await?;

    assert!(decrypt(&mut cluster.kms(node)?, ciphertext).await.is_err());
    assert_eq!(status(cluster, node).await?.feature_level, level);
    Ok(())
}

/// Returns a ciphertext under a new key, once the node serves.
async fn use_new_key(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Vec<u8>> {
    until(&format!("{node} to serve"), SETTLED, || async {
        let mut kms = cluster.kms(node)?;
        let key = create_key(&mut kms, false).await?;
        encrypt(&mut kms, &key, PLAINTEXT).await
    })
    .await
}

fn check_files(cluster: &Cluster, node: &NodeName) -> anyhow::Result<String> {
    let config = cluster.node(node).config().display().to_string();
    kmsd(cluster, &["check-config", "--files", "--config", &config])
}
