//! Backup and restore. A restored region is fenced until it has caught up, and then has the changes that its
//! peers know of.

mod continuous;
mod creation;
mod drill;
mod fence;
mod old_disks;
mod released;
pub(crate) mod revocations;
mod runbook;
mod without_majority;

use anyhow::Context;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::primitives::Blob;
use kms_harness::aws_sdk::client;
use kms_harness::calls::{
    CALL, SETTLED, any_kms, confirmed, create_key, describe, enabled, encrypt, kmsctl_json, replicate, status,
};
use kms_harness::client::exception;
use kms_harness::cluster::{ACCOUNT, Cluster, Plan};
use kms_harness::documented_commands::run;
use kms_harness::faults;
use kms_harness::ledger::{decrypt, within};
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::operators::enable_approvals;
use kms_harness::replacement::{add_node, start_new_node};
use kms_harness::restore::{keep_backups, kmsd, plan_first, raft_address, restore_on};
use kms_harness::scratch::copy_folder;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use kms_proto::kms::v1::{RotateKeyOnDemandRequest, ScheduleKeyDeletionRequest};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const RUNBOOK: &str = include_str!("../../../docs/operations/recovery-steps.md");
const RECOVER: &str = include_str!("../../../docs/runbooks/recover.md");

const LOST: &str = "us-east-1";
const OTHER: &str = "eu-west-1";

/// An account whose home is the lost region.
const TENANT: &str = "444455556666";

/// Eight days, which is longer than the shortest waiting period of a deletion.
const PAST_DELETION_MS: u64 = 8 * 24 * HOUR_MS;

const HOUR_MS: u64 = 3_600 * 1_000;

fn json(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    eprintln!("$ kmsctl --context {region} {}", arguments.join(" "));
    kmsctl_json(cluster, region, arguments)
}

fn back_up(cluster: &Cluster, region: &str, name: &str) -> anyhow::Result<(String, Value)> {
    let file = cluster.folder().join(name).display().to_string();
    let created = json(cluster, region, &["backup", "create", "--out", &file])?;
    Ok((file, created["Backup"].clone()))
}

/// Replaces the region's nodes by one new node, and restores it. `source` is the flag and path for `kmsd
/// restore`.
async fn restore(cluster: &mut Cluster, region: &str, source: [&str; 2]) -> anyhow::Result<NodeName> {
    let first = plan_first(cluster, region)?;
    restore_on(cluster, region, &first, source).await?;
    Ok(first)
}

/// Returns the restore runbook with the configuration and address of `first` in place of the examples.
fn runbook_for(cluster: &Cluster, first: &NodeName) -> String {
    let config = cluster.node(first).config().display().to_string();
    RUNBOOK
        .replace("/etc/concord/kmsd.toml", &config)
        .replace("us-1.example.com:7103", &raft_address(cluster, first))
}

async fn wait_until_unfenced(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    until(
        &format!("the fence of {region} to be lifted"),
        SETTLED,
        || async {
            let fence = json(cluster, region, &["region", "unfence", "--dry-run"])?;
            anyhow::ensure!(fence["Fenced"] == false, "{fence}");
            Ok(())
        },
    )
    .await
}

/// Checks that the region rejects Encrypt and changes because it is fenced, and that its metric shows the
/// fence.
async fn check_fenced(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<()> {
    let refused = encrypt(&mut any_kms(cluster, region)?, key, b"x")
        .await
        .unwrap_err();
    let status = refused
        .downcast_ref::<tonic::Status>()
        .context("expected a gRPC status")?;
    assert_eq!(exception(status), "KeyUnavailableException");
    assert!(
        status
            .message()
            .contains("restored from an older state, and is fenced"),
        "{status}"
    );
    until("kmsctl and the metric to show the fence", SETTLED, || async {
        // kmsctl retries until its timeout, and reports the fence only if a response has arrived by then.
        let changed = cluster.kmsctl(&["--context", region, "--timeout", "1s", "rotation", "enable", key]);
        let error = changed.unwrap_err().to_string();
        anyhow::ensure!(error.contains("is fenced"), "{error}");
        let fenced = gauge(cluster, &cluster.leader(region).await?, "kms_region_fenced")?;
        anyhow::ensure!(fenced == 1.0, "the metric is {fenced}");
        Ok(())
    })
    .await
}

/// Checks that an AWS client gets KeyUnavailableException, with the fence as the reason.
async fn check_fenced_over_http(
    kms: &aws_sdk_kms::Client,
    key: &str,
    ciphertext: &[u8],
) -> anyhow::Result<()> {
    let (text, ciphertext) = (Blob::new("x"), Blob::new(ciphertext));
    let (encrypted, decrypted, random, rotated, created) = tokio::join!(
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
        created.err().map(|error| meta(&error)),
    ];
    for refused in refusals {
        let refused = refused.context("a fenced region served the request")?;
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
async fn region_is_restored_from_an_online_backup() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("backup", &[LOST], 3).await?;
    let credentials = cluster.create_administrator(ACCOUNT).await?;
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

    // A backup has the same state hash as the nodes at its log index.
    let before = cluster.same_state_hash(LOST, SETTLED).await?;
    let (file, created) = back_up(&cluster, LOST, "first.backup")?;
    if created["LogIndex"] == before.0 {
        assert_eq!(created["StateHash"], before.1.as_str());
    }
    assert_eq!(
        (&created["Region"], &created["Keys"]),
        (&Value::from(LOST), &Value::from(3))
    );
    let taken = cluster.kmsctl(&["--context", LOST, "backup", "create", "--out", &file]);
    assert!(taken.unwrap_err().to_string().contains("already exists"));
    let node = cluster.nodes_of(LOST)[0].clone();
    let config = cluster.node(&node).config().display().to_string();
    let opened = kmsd(&cluster, &["verify-backup", "--config", &config, &file])?;
    assert!(opened.contains("decrypted 3 keys"), "{opened}");
    // Verification names the frame that contains a flipped bit.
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
    // The restore restarts waiting periods, so that the time since the backup cannot delete a key.
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let started = Instant::now();
    let wrong = kmsd(&cluster, &["restore", "--config", &config, "--from", &file]).unwrap_err();
    assert!(wrong.to_string().contains("is not empty"), "{wrong}");
    let first = restore(&mut cluster, LOST, ["--from", &file]).await?;
    // The AWS client signs with the real time, so it must call before the node's clock moves.
    let aws = client(&cluster, LOST, &credentials)?;
    Box::pin(check_fenced_over_http(&aws, &key, &kept)).await?;
    faults::move_clock(&cluster, &first, PAST_DELETION_MS.try_into()?)?;
    check_fenced(&cluster, LOST, &key).await?;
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
    figure("a region of one restored", &format!("{:?}", started.elapsed()));
    for (key, state) in [(&deleted, "PendingDeletion"), (&disabled, "Disabled")] {
        assert_eq!(describe(&mut kms, key).await?.key_state, state);
    }
    assert!(
        describe(&mut kms, &late).await.is_err(),
        "the backup did not have it"
    );

    // The restored region accepts new nodes, and its membership has none of the old ones.
    let second = start_new_node(&mut cluster, LOST).await?;
    add_node(&cluster, &second).await?;
    assert_eq!(status(&cluster, &second).await?.members.len(), 2);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn region_is_restored_from_one_surviving_disk() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("survivor", &[LOST], 3).await?;
    enable_approvals(&cluster).await?;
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
    let first = plan_first(&mut cluster, LOST)?;
    let page = runbook_for(&cluster, &first).replace("/var/lib/concord.old", &left);
    run(&cluster, &page, "### From a surviving disk").await?;
    cluster.start(&first)?;
    cluster.region_ready(LOST).await?;
    check_fenced(&cluster, LOST, &key).await?;
    run(&cluster, &page, "### Lift the fence of a single region").await?;
    assert_eq!(decrypt(&mut any_kms(&cluster, LOST)?, &kept).await?, b"kept");
    cluster.passed();
    Ok(())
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
    confirmed(
        &any_kms(cluster, region)?,
        request,
        |mut kms, request| async move { kms.rotate_key_on_demand(request).await },
    )
    .await?;
    until("the rotation to complete", SETTLED, || async {
        anyhow::ensure!(rotations()? > before, "still pending");
        Ok(())
    })
    .await
}
