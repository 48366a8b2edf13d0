//! Upgrades a region from the previous release, under load and node by node. One node is also downgraded and one
//! is replaced, while the other region still runs the release.

mod access;
mod kmip;
mod scripts;
mod stand_in;

use access::Access;
use kms_domain::feature_level::FEATURE_LEVEL;
use kms_harness::audit::export;
use kms_harness::audit_callers::{Callers, complete};
use kms_harness::calls::{
    SETTLED, any_kms, create_key, describe, replicate, rotation_reaches, same_state_hash, status,
};
use kms_harness::cluster::{Cluster, Plan};
use kms_harness::continuous_backup::{configure, in_folder, wait_until_covered, wait_until_restorable};
use kms_harness::ledger::{Writers, count, verify};
use kms_harness::names::NodeName;
use kms_harness::releases::{PREVIOUS, released_binary, restart_with_binary, start_released};
use kms_harness::replacement::{add_node, lead, leader_other_than, purge_logs, remove_node, start_new_node};
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use std::path::Path;

const EAST: &str = "us-east-1";
const WEST: &str = "eu-west-1";
const GUARANTEE: &str = "rolling upgrades";

/// How many keys the writers must create after each step of the upgrade.
const KEYS_PER_STEP: u64 = 6;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn rolling_upgrade_from_162629fc_loses_no_write() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    let one_in_the_west = |plan: &mut Plan| {
        plan.regions.insert(WEST.to_owned(), [1].into());
    };
    let mut cluster = TestCluster::make("upgrade", &[EAST, WEST], 3, one_in_the_west).await?;
    // The regions share the folder, so the old one also meets the files that the upgraded one adds.
    let backups = in_folder(&cluster.folder().join("backups"))?;
    configure(&cluster, &backups)?;
    let old = start_released(&cluster, &packed, &cluster.nodes())?;
    let new = cluster.binaries().kmsd.clone();
    cluster.bring_up().await?;
    cluster.kmsctl(&["--context", EAST, "backup", "require", "on"])?;
    let shared = create_key(&mut any_kms(&cluster, EAST)?, true).await?;
    replicate(&cluster, EAST, WEST, &shared).await?;
    let access = Access::create(&cluster).await?;

    let writers = Writers::start(&cluster, EAST, 3).await?.paced();
    let nodes = cluster.nodes_of(EAST);
    let [first, second, third] = &nodes[..] else {
        anyhow::bail!("not three nodes: {nodes:?}");
    };
    restart_with_binary(&cluster, first, &new).await?;
    rotate_leadership(&cluster).await?;
    wait_for_writers(&cluster, first).await?;
    catch_up_by_snapshot(&cluster, first, &new, second).await?;
    catch_up_by_snapshot(&cluster, second, &old, first).await?;
    // A node can be replaced while the region runs mixed versions.
    let newcomer = start_new_node(&mut cluster, EAST).await?;
    add_node(&cluster, &newcomer).await?;
    append_config(&cluster, &newcomer, &backups)?;
    restart_with_binary(&cluster, &newcomer, &new).await?;
    remove_node(&cluster, third).await?;
    cluster.stop(third)?;
    cluster.forget_node(third)?;
    for (node, binary) in [(second, &new), (first, &old), (first, &new)] {
        restart_with_binary(&cluster, node, binary).await?;
        wait_for_writers(&cluster, node).await?;
    }
    let acknowledged = writers.stop().await?;
    for node in cluster.nodes_of(EAST) {
        verify(&cluster, &node, &acknowledged).await?;
    }
    same_state_hash(&cluster, EAST).await?;
    access.before_the_level(&cluster).await?;
    raise_feature_level(&cluster, &shared).await?;
    for region in [EAST, WEST] {
        wait_until_covered(&cluster, region).await?;
        wait_until_restorable(&cluster, region).await?;
    }
    let adoption = cluster.kmsctl(&["--context", EAST, "backup", "adopt", "--dry-run"])?;
    assert!(adoption.contains("has already adopted"), "{adoption}");
    let newer = access.beside_an_old_region(&cluster).await?;

    // After the upgrade, a rolling restart loses no audit record.
    let nodes = cluster.nodes_of(EAST);
    let clients: anyhow::Result<Vec<_>> = nodes.iter().map(|node| cluster.kms(node)).collect();
    let callers = Callers::start(&clients?, &shared, 3);
    for node in &nodes {
        restart_with_binary(&cluster, node, &new).await?;
        wait_for_callers(&cluster, &shared).await?;
    }
    let answered = callers.end().await?;
    anyhow::ensure!(!answered.is_empty(), "no call was answered");
    // The replaced node's audit trail was lost with its disk.
    let without_replaced = ["--without", &third.to_string()];
    complete(&export(&cluster, "upgraded.jsonl", &without_replaced)?, &answered)?;

    // Replication to the other region works both before and after that region's upgrade.
    let west = cluster.nodes_of(WEST).remove(0);
    rotation_reaches(&cluster, EAST, &west, &shared, 100).await?;
    restart_with_binary(&cluster, &west, &new).await?;
    rotation_reaches(&cluster, EAST, &west, &shared, 200).await?;
    access.in_both(&cluster, &newer).await?;
    figure(
        GUARANTEE,
        &format!(
            "from {PREVIOUS}, {} acknowledged writes kept",
            count(&acknowledged)
        ),
    );
    cluster.passed();
    Ok(())
}

/// Kills `node` while it leads, and restarts it with `binary` once it needs a snapshot from `sender`.
async fn catch_up_by_snapshot(
    cluster: &Cluster,
    node: &NodeName,
    binary: &Path,
    sender: &NodeName,
) -> anyhow::Result<()> {
    lead(cluster, node).await?;
    cluster.kill(node)?;
    leader_other_than(cluster, node).await?;
    lead(cluster, sender).await?;
    let missed = status(cluster, sender).await?.last_log_index;
    until("the missed entries to be purged", SETTLED, || async {
        purge_logs(cluster, EAST).await?;
        anyhow::ensure!(status(cluster, sender).await?.purged_index > missed);
        Ok(())
    })
    .await?;
    cluster.node(node).start(binary, &[])?;
    cluster.region_ready(EAST).await?;
    anyhow::ensure!(
        status(cluster, node).await?.snapshot_index > missed,
        "{node} received no snapshot"
    );
    Ok(())
}

/// Waits until the writers have created further keys. A writer does so only after its other writes were
/// acknowledged, so every step of the upgrade is followed by load, however slow the machine is.
async fn wait_for_writers(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let wanted = status(cluster, node).await?.key_count + KEYS_PER_STEP;
    until("the writers to create keys", SETTLED, || async {
        let keys = cluster.status(node).await?.key_count;
        anyhow::ensure!(keys >= wanted, "{node} has {keys} keys, not {wanted}");
        Ok(())
    })
    .await
}

/// Waits until one of the callers has changed the key's description.
async fn wait_for_callers(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let read = || async { anyhow::Ok(describe(&mut any_kms(cluster, EAST)?, key).await?.description) };
    let before = until("the key's description", SETTLED, read).await?;
    until("a caller to change the description", SETTLED, || async {
        anyhow::ensure!(read().await? != before, "it is still {before:?}");
        Ok(())
    })
    .await
}

/// Checks that the upgraded nodes keep the release's feature level until an operator raises it.
async fn raise_feature_level(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let node = cluster.nodes_of(EAST).remove(0);
    assert_eq!(status(cluster, &node).await?.feature_level, OLDEST_SERVED_LEVEL);
    let policy = cluster.kmsctl(&["--context", EAST, "policy", "get", key])?;
    let file = cluster.folder().join("policy.json");
    std::fs::write(&file, policy.replace("key-default-1", "mine"))?;
    let file = file.to_string_lossy();
    let put = ["--context", EAST, "policy", "put", key, &file];
    cluster.kmsctl(&["--context", EAST, "region", "raise-feature-level", "--yes"])?;
    cluster.kmsctl(&put)?;
    let policy = cluster.kmsctl(&["--context", EAST, "policy", "get", key])?;
    anyhow::ensure!(policy.contains("mine"), "{policy}");
    same_state_hash(cluster, EAST).await?;
    assert_eq!(status(cluster, &node).await?.feature_level, FEATURE_LEVEL);
    Ok(())
}

/// Makes each node the leader in turn, so that old and new binaries both replicate to each other under load.
async fn rotate_leadership(cluster: &Cluster) -> anyhow::Result<()> {
    for node in cluster.nodes_of(EAST) {
        lead(cluster, &node).await?;
        create_key(&mut cluster.kms(&node)?, false).await?;
    }
    Ok(())
}
