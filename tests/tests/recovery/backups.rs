//! A region is backed up while it works, loses all its disks, and begins anew from the backup. Until it has heard what it missed it uses
//! no key; what others know of the time since then holds.

mod drill;
mod fence;
mod making;
mod old_disks;
mod released;
mod revocations;
mod without_majority;

use crate::clients::rust_sdk::client;
use crate::operating::logging::gauge;
use crate::region::replacement::copy_folder;
use crate::support::documented_commands::run;
use crate::support::{
    CALL, SETTLED, any_kms, create_key, describe, enabled, encrypt, kmsctl_json, replicate,
};
use anyhow::Context;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::primitives::Blob;
use kms_proto::kms::v1::{RotateKeyOnDemandRequest, ScheduleKeyDeletionRequest};
use kms_tests::client::exception;
use kms_tests::cluster::{ACCOUNT, Cluster, Endpoint, Plan};
use kms_tests::ledger::{decrypt, within};
use kms_tests::names::NodeName;
use kms_tests::replacement::{add_node, start_newcomer};
use kms_tests::summary::figure;
use kms_tests::test_cluster::{THREE_REGIONS, TestCluster};
use kms_tests::wait::until;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const PAGE: &str = include_str!("../../../docs/operations/backups.md");

const LOST: &str = "us-east-1";
const OTHER: &str = "eu-west-1";

/// An account that has its home in the region that is lost.
const TENANT: &str = "444455556666";

/// Eight days.
const PAST_DELETION_MS: u64 = 8 * 24 * HOUR_MS;

const HOUR_MS: u64 = 3_600 * 1_000;

fn json(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    eprintln!("$ kmsctl --context {region} {}", arguments.join(" "));
    kmsctl_json(cluster, region, arguments)
}

fn back_up(cluster: &Cluster, region: &str, name: &str) -> anyhow::Result<(String, Value)> {
    let file = cluster.folder().join(name).display().to_string();
    let made = json(cluster, region, &["backup", "create", "--out", &file])?;
    Ok((file, made["Backup"].clone()))
}

pub(crate) fn kmsd(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    kmsd_with(cluster, &[], arguments)
}

fn kmsd_with(
    cluster: &Cluster,
    environment: &[(String, String)],
    arguments: &[&str],
) -> anyhow::Result<String> {
    eprintln!("$ kmsd {}", arguments.join(" "));
    let mut command = Command::new(&cluster.binaries().kmsd);
    let output = command
        .envs(environment.iter().cloned())
        .args(arguments)
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{errors}");
    Ok(String::from_utf8(output.stdout)?)
}

/// The region begins anew on one node with a new id, from what `source` names; its former nodes are gone.
async fn restore(cluster: &mut Cluster, region: &str, source: [&str; 2]) -> anyhow::Result<NodeName> {
    let first = plan_first(cluster, region)?;
    restore_on(cluster, region, &first, source).await?;
    Ok(first)
}

/// The configuration of the first node of a region that begins anew.
pub(crate) fn plan_first(cluster: &mut Cluster, region: &str) -> anyhow::Result<NodeName> {
    let old = cluster.nodes_of(region);
    let first = cluster.plan_node(region)?;
    // What others are told to call is what is there now.
    let config = cluster.node(&first).config();
    let text = std::fs::read_to_string(&config)?;
    let own = format!(
        "\"https://127.0.0.1:{}\"",
        cluster.port(&first, kms_tests::cluster::Endpoint::Replication)
    );
    let is_list = |line: &&str| line.starts_with("region_endpoints");
    let line = text
        .lines()
        .find(is_list)
        .context("a node says where its region is")?;
    std::fs::write(
        &config,
        text.replace(line, &format!("region_endpoints = [{own}]")),
    )?;
    for node in &old {
        cluster.forget_node(node)?;
    }
    Ok(first)
}

/// Lays down the region's state there, and starts the node.
pub(crate) async fn restore_on(
    cluster: &Cluster,
    region: &str,
    first: &NodeName,
    source: [&str; 2],
) -> anyhow::Result<()> {
    let config = cluster.node(first).config().display().to_string();
    let address = cluster.address(first, Endpoint::Raft);
    let address = address.trim_start_matches("https://");
    let told = kmsd_with(
        cluster,
        cluster.environment(first),
        &[
            "restore",
            "--config",
            &config,
            "--raft-address",
            address,
            source[0],
            source[1],
        ],
    )?;
    assert!(told.contains("It is fenced"), "{told}");
    let again = kmsd(cluster, &["restore", "--config", &config, source[0], source[1]]).unwrap_err();
    assert!(again.to_string().contains("is not empty"), "{again}");
    cluster.start(first)?;
    cluster.region_ready(region).await
}

/// What a fenced region says to those who want to use a key.
async fn is_refused(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<()> {
    let refused = encrypt(&mut any_kms(cluster, region)?, key, b"x")
        .await
        .unwrap_err();
    let status = refused
        .downcast_ref::<tonic::Status>()
        .context("the service answers")?;
    assert_eq!(exception(status), "KeyUnavailableException");
    assert!(
        status
            .message()
            .contains("restored from an older state, and is fenced"),
        "{status}"
    );
    let changed = cluster.kmsctl(&["--context", region, "--timeout", "2s", "rotation", "enable", key]);
    assert!(changed.unwrap_err().to_string().contains("is fenced"));
    assert_eq!(
        gauge(cluster, &cluster.leader(region).await?, "kms_region_fenced")?,
        1.0
    );
    Ok(())
}

/// The same to callers with an AWS client: by the exception that AWS has for it, with the reason.
async fn is_refused_over_http(kms: &aws_sdk_kms::Client, key: &str, ciphertext: &[u8]) -> anyhow::Result<()> {
    let (text, ciphertext) = (Blob::new("x"), Blob::new(ciphertext));
    let (encrypted, decrypted, random, rotated, made) = tokio::join!(
        kms.encrypt().key_id(key).plaintext(text).send(),
        kms.decrypt().ciphertext_blob(ciphertext).send(),
        kms.generate_random().number_of_bytes(32).send(),
        kms.enable_key_rotation().key_id(key).send(),
        kms.create_key().send(),
    );
    let meta = |error: &dyn ProvideErrorMetadata| error.meta().clone();
    let refusals = [
        encrypted.err().map(|error| meta(&error)),
        decrypted.err().map(|error| meta(&error)),
        random.err().map(|error| meta(&error)),
        rotated.err().map(|error| meta(&error)),
        made.err().map(|error| meta(&error)),
    ];
    for refused in refusals {
        let refused = refused.context("a fenced region serves")?;
        assert_eq!(refused.code(), Some("KeyUnavailableException"), "{refused:?}");
        let reason = refused.message().unwrap_or_default();
        assert!(
            reason.contains("restored from an older state, and is fenced"),
            "{reason}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_begins_anew_from_a_backup_that_was_made_while_it_worked() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("backup", &[LOST], 3).await?;
    let credentials = cluster.make_administrator(ACCOUNT).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (key, deleted, disabled) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    );
    let kept = encrypt(&mut kms, &key, b"kept").await?;
    let request = ScheduleKeyDeletionRequest {
        key_id: deleted.clone(),
        pending_window_in_days: Some(7),
    };
    kms.schedule_key_deletion(within(request, CALL)).await?;
    cluster.kmsctl(&["--context", LOST, "keys", "disable", &disabled])?;

    // Each is the state of all nodes at its index, whoever is asked while others change it.
    let before = cluster.same_state_hash(LOST, SETTLED).await?;
    let (file, made) = back_up(&cluster, LOST, "first.backup")?;
    if made["LogIndex"] == before.0 {
        assert_eq!(made["StateHash"], before.1.as_str());
    }
    assert_eq!(
        (&made["Region"], &made["Keys"]),
        (&Value::from(LOST), &Value::from(3))
    );
    let taken = cluster.kmsctl(&["--context", LOST, "backup", "create", "--out", &file]);
    assert!(taken.unwrap_err().to_string().contains("already exists"));
    let node = cluster.nodes_of(LOST)[0].clone();
    let config = cluster.node(&node).config().display().to_string();
    let opened = kmsd(&cluster, &["verify-backup", "--config", &config, &file])?;
    assert!(opened.contains("all 3 keys"), "{opened}");
    // One flipped bit has a place.
    let mut bytes = std::fs::read(&file)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    let damaged = format!("{file}.damaged");
    std::fs::write(&damaged, bytes)?;
    let found = cluster
        .kmsctl(&["backup", "verify", &damaged])
        .unwrap_err()
        .to_string();
    assert!(
        found.contains("frame") && found.contains("exit status: 8"),
        "{found}"
    );

    let late = create_key(&mut kms, false).await?;
    // Nobody may lose a key because time has passed since the backup: waiting periods begin anew.
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let began = Instant::now();
    let wrong = kmsd(&cluster, &["restore", "--config", &config, "--from", &file]).unwrap_err();
    assert!(
        wrong.to_string().contains("set node_id to 4 or higher"),
        "{wrong}"
    );
    let first = restore(&mut cluster, LOST, ["--from", &file]).await?;
    // The AWS client signs with the real time, so it must call before the node's clock moves.
    let aws = client(&cluster, LOST, &credentials)?;
    Box::pin(is_refused_over_http(&aws, &key, &kept)).await?;
    std::fs::write(
        cluster.node(&first).data().join("fault-clock-offset-ms"),
        PAST_DELETION_MS.to_string(),
    )?;
    is_refused(&cluster, LOST, &key).await?;
    let shown = json(&cluster, LOST, &["region", "unfence", "--dry-run"])?;
    assert!(
        shown["WaitsFor"]
            .as_str()
            .is_some_and(|text| text.contains("kmsctl region unfence")),
        "{shown}"
    );
    json(&cluster, LOST, &["region", "unfence", "--yes"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    assert_eq!(decrypt(&mut kms, &kept).await?, b"kept");
    figure("a region of one restored", &format!("{:?}", began.elapsed()));
    for (key, state) in [(&deleted, "PendingDeletion"), (&disabled, "Disabled")] {
        assert_eq!(describe(&mut kms, key).await?.key_state, state);
    }
    assert!(
        describe(&mut kms, &late).await.is_err(),
        "the backup did not have it"
    );

    // It grows again, and the former nodes are told that they are none of it.
    let second = start_newcomer(&mut cluster, LOST).await?;
    add_node(&cluster, &second).await?;
    assert_eq!(cluster.status(&second).await?.members.len(), 2);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_begins_anew_from_the_one_disk_that_is_left() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("survivor", &[LOST], 3).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let key = create_key(&mut kms, false).await?;
    let kept = encrypt(&mut kms, &key, b"kept").await?;
    cluster.same_state_hash(LOST, SETTLED).await?;
    let nodes = cluster.nodes_of(LOST);
    let left = cluster.node(&nodes[2]).data().display().to_string();
    let [other, own] = [1, 2].map(|node| cluster.node(&nodes[node]).config().display().to_string());
    let refusal = |config| {
        let refused = kmsd(
            &cluster,
            &["restore", "--config", config, "--from-survivor", &left],
        );
        refused.unwrap_err().to_string()
    };
    assert!(refusal(&other).contains("in use"));
    assert!(refusal(&own).contains("must be separate"));
    cluster.kill_all(&nodes)?;
    for gone in &nodes[..2] {
        std::fs::remove_dir_all(cluster.node(gone).data())?;
    }
    restore(&mut cluster, LOST, ["--from-survivor", &left]).await?;
    is_refused(&cluster, LOST, &key).await?;
    json(&cluster, LOST, &["region", "unfence", "--yes"])?;
    assert_eq!(decrypt(&mut any_kms(&cluster, LOST)?, &kept).await?, b"kept");
    cluster.passed();
    Ok(())
}

/// Has a node keep backups in a folder.
pub(crate) fn keep_backups(cluster: &Cluster, node: &NodeName, settings: &str) -> anyhow::Result<PathBuf> {
    let (config, folder) = (cluster.node(node).config(), cluster.folder().join("backups"));
    let text = std::fs::read_to_string(&config)?;
    std::fs::write(
        &config,
        format!("{text}\n[backup]\nfolder = {folder:?}\n{settings}\n"),
    )?;
    cluster.stop(node)?;
    cluster.start(node)?;
    Ok(folder)
}

fn status_of_access_key(cluster: &Cluster, region: &str) -> anyhow::Result<Value> {
    let listed = json(cluster, region, &["access-keys", "list", "--account", TENANT])?;
    Ok(listed["AccessKeys"][0].clone())
}

async fn rotate(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<()> {
    let rotations = || -> anyhow::Result<usize> {
        let shown = cluster.kmsctl(&["--context", region, "--output", "json", "rotation", "list", key])?;
        Ok(shown.matches("ON_DEMAND").count())
    };
    let before = rotations()?;
    let request = RotateKeyOnDemandRequest {
        key_id: key.to_owned(),
    };
    any_kms(cluster, region)?
        .rotate_key_on_demand(within(request, CALL))
        .await?;
    until("the rotation to complete", SETTLED, || async {
        anyhow::ensure!(rotations()? > before, "it has not");
        Ok(())
    })
    .await
}
