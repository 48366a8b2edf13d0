//! A region of three nodes that a release wrote, and that was killed during writes. It must serve again under
//! this version, although one node never returns.
//!
//! The nodes have snapshots at different indexes, so they replay different parts of the log. Their state hashes
//! agree only if this version applies the entries exactly as the release did.

mod files;
mod recording;

use super::expected::{array, bytes, text, time};
use super::{EAST, check_level, clock_offset_ms, delete_image, read_expected, stores_folder};
use anyhow::Context;
use kms_harness::calls::{create_key, describe, encrypt, same_state_hash, status};
use kms_harness::faults;
use kms_harness::hsm_region::refusal;
use kms_harness::ledger::{Ledger, decrypt, verify};
use kms_harness::names::NodeName;
use kms_harness::replacement::remove_node;
use kms_harness::test_cluster::TestCluster;
use serde_json::Value;
use std::path::{Path, PathBuf};

/// The node that led. It has the oldest snapshot, and every entry that [`LAGGING`] lacks.
const LEADER: u64 = 1;
/// The node with the newest snapshot. It has purged entries that [`LAGGING`] lacks.
const FOLLOWER: u64 = 2;
/// The node that was frozen before the last writes.
const LAGGING: u64 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn killed_region_of_release_490e71a_loses_no_write() -> anyhow::Result<()> {
    open_region("490e71a").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn killed_region_of_release_76a2c35_loses_no_write() -> anyhow::Result<()> {
    open_region("76a2c35").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn killed_region_of_release_583ec436_loses_no_write() -> anyhow::Result<()> {
    open_region("583ec436").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn killed_region_of_release_2e288734_loses_no_write() -> anyhow::Result<()> {
    open_region("2e288734").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn killed_region_of_release_5ec3c94d_loses_no_write() -> anyhow::Result<()> {
    open_region("5ec3c94d").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn killed_region_of_release_cede5b97_loses_no_write() -> anyhow::Result<()> {
    open_region("cede5b97").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_region_of_release_162629fc_loses_no_write() -> anyhow::Result<()> {
    open_region("162629fc").await
}

fn folder_of(release: &str) -> PathBuf {
    stores_folder().join(release).join("killed-region")
}

fn node(id: u64) -> NodeName {
    NodeName::new(EAST, id)
}

/// Creates a region of three nodes from a copy of `folder`, but does not start it.
async fn three_nodes(folder: &Path) -> anyhow::Result<TestCluster> {
    TestCluster::from_release_with(folder, &[EAST], |plan| {
        plan.regions
            .insert(EAST.to_owned(), [LEADER, FOLLOWER, LAGGING].into());
    })
    .await
}

/// Opens the region twice: the lagging node catches up from the leader's log, or from the follower's snapshot.
async fn open_region(release: &str) -> anyhow::Result<()> {
    let folder = folder_of(release);
    for (survivor, dead) in [(LEADER, FOLLOWER), (FOLLOWER, LEADER)] {
        open_without(&folder, &node(survivor), &node(dead))
            .await
            .with_context(|| format!("without node {dead}"))?;
    }
    Ok(())
}

/// Starts only the lagging node and `survivor`, which has lost its state image.
async fn open_without(folder: &Path, survivor: &NodeName, dead: &NodeName) -> anyhow::Result<()> {
    let expected = read_expected(folder)?;
    let level = expected["feature_level"].as_u64().context("no feature level")?;
    let offset_ms = clock_offset_ms(time(&expected["killed_at"]).context("no time of the kill")?)?;
    let running = [survivor.clone(), node(LAGGING)];

    let mut cluster = three_nodes(folder).await?;
    for node in &running {
        files::decompress(&cluster.node(node).data())?;
        faults::set_variable(&mut cluster, node, "CLOCK_OFFSET_MS", offset_ms)?;
    }
    delete_image(&cluster, survivor)?;
    running.iter().try_for_each(|node| cluster.start(node))?;

    cluster.region_ready(EAST).await?;
    same_state_hash(&cluster, EAST).await?;
    for node in &running {
        check_level(&cluster, node, level.try_into()?).await?;
        verify(&cluster, node, &read_ledgers(&expected["ledgers"])?).await?;
        check_disabled_keys(&cluster, node, &expected["disabled"]).await?;
    }

    // The lagging node must have caught up in the way that this pair of nodes is meant to test.
    let source = if survivor.id == FOLLOWER {
        FOLLOWER
    } else {
        LAGGING
    };
    assert_eq!(
        expected["nodes"][source.to_string()]["snapshot_index"],
        status(&cluster, &node(LAGGING)).await?.snapshot_index,
        "the lagging node should have the snapshot of node {source}"
    );

    let mut kms = cluster.kms(&node(LAGGING))?;
    let key_id = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key_id, b"new").await?;
    assert_eq!(decrypt(&mut cluster.kms(survivor)?, &ciphertext).await?, b"new");

    remove_node(&cluster, dead).await?;
    same_state_hash(&cluster, EAST).await?;
    let members = status(&cluster, survivor).await?.members;
    let members: Vec<u64> = members.iter().map(|member| member.node_id).collect();
    assert_eq!(members, [survivor.id, LAGGING]);

    cluster.passed();
    Ok(())
}

async fn check_disabled_keys(cluster: &TestCluster, node: &NodeName, expected: &Value) -> anyhow::Result<()> {
    let mut kms = cluster.kms(node)?;
    for disabled in array(expected)? {
        let key_id = text(&disabled["key"]);
        assert_eq!(describe(&mut kms, &key_id).await?.key_state, "Disabled", "{node}");

        let decrypted = decrypt(&mut kms, &bytes(&disabled["blob"])?).await;
        assert_eq!(refusal(decrypted), "DisabledException", "{key_id} on {node}");
    }
    Ok(())
}

fn read_ledgers(stored: &Value) -> anyhow::Result<Vec<Ledger>> {
    let mut ledgers = Vec::new();
    for ledger in array(stored)? {
        let mut ciphertexts = Vec::new();
        for ciphertext in ledger["ciphertexts"].as_array().context("no ciphertexts")? {
            ciphertexts.push((bytes(&ciphertext["blob"])?, bytes(&ciphertext["plain"])?));
        }

        ledgers.push(Ledger {
            key_id: text(&ledger["key"]),
            acknowledged: serde_json::from_value(ledger["acknowledged"].clone())?,
            attempted: serde_json::from_value(ledger["attempted"].clone())?,
            created: serde_json::from_value(ledger["created"].clone())?,
            ciphertexts,
        });
    }
    Ok(ledgers)
}
