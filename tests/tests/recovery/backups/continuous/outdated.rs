//! A single site starts on a state that lacks a revocation, and only its backup store or audit archive knows.

use super::histories::restore_copy;
use super::{LOST, Scene, lose_all_disks, offline, reported, start_requiring, start_restored};
use anyhow::Context;
use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::calls::{SETTLED, any_kms, create_key, describe, iam, kmsctl_json, new_user};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::continuous_backup::{in_bucket, wait_until_covered};
use kms_harness::s3::S3Server;
use kms_harness::scratch::copy_folder;
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::fs;

const FENCED: &str = "KeyUnavailableException";
const UNKNOWN: &str = "UnrecognizedClientException";

/// Makes one call with an access key. Returns the name of its error, or an empty text.
async fn error_of(
    cluster: &Cluster,
    caller: &Credentials,
    operation: &str,
    request: &Value,
) -> anyhow::Result<String> {
    let response = AwsClient::new(cluster, LOST, 0)?
        .kms(caller, operation, request)
        .await?;
    Ok(response["__type"].as_str().unwrap_or_default().to_owned())
}

async fn error_of_encrypt(cluster: &Cluster, caller: &Credentials, key: &str) -> anyhow::Result<String> {
    error_of(
        cluster,
        caller,
        "Encrypt",
        &json!({"KeyId": key, "Plaintext": "eA=="}),
    )
    .await
}

/// Starts the nodes, and returns the first answer that the caller gets, apart from "not ready yet".
async fn first_answer(cluster: &Cluster, caller: &Credentials, key: &str) -> anyhow::Result<String> {
    cluster.start_all()?;
    until("an answer", SETTLED, || async {
        let error = error_of_encrypt(cluster, caller, key).await?;
        anyhow::ensure!(["", FENCED, UNKNOWN].contains(&error.as_str()), "{error}");
        Ok(error)
    })
    .await
}

async fn delete_access_key(cluster: &Cluster, caller: &Credentials) -> anyhow::Result<()> {
    cluster.kmsctl(&["access-keys", "delete", caller.access_key_id(), "--yes"])?;
    wait_until_covered(cluster, LOST).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn site_on_an_old_disk_fences_itself_and_admits_only_operators() -> anyhow::Result<()> {
    let mut scene = Scene::plan("old-disk", 1).await?.start().await?;
    let revoked = signer(scene.cluster.create_administrator(ACCOUNT).await?);
    let key = scene.use_new_key().await?;
    let data = scene.cluster.node(&scene.cluster.nodes()[0]).data();
    let old = scene.cluster.folder().join("old");
    scene.restart_after(|| copy_folder(&data, &old)).await?;
    scene.use_new_key().await?;
    delete_access_key(&scene.cluster, &revoked).await?;

    let cluster = &scene.cluster;
    cluster.stop_all()?;
    fs::remove_dir_all(&data)?;
    fs::rename(&old, &data)?;
    assert_eq!(first_answer(cluster, &revoked, &key).await?, FENCED);
    assert_eq!(
        error_of(cluster, &revoked, "DisableKey", &json!({"KeyId": key})).await?,
        FENCED
    );
    reported(cluster, "fenced", "old copies of its disks").await?;

    let mut kms = any_kms(cluster, LOST)?;
    assert_eq!(describe(&mut kms, &key).await?.key_state, "Enabled");
    cluster.kmsctl(&["keys", "disable", &key])?;
    assert_eq!(describe(&mut kms, &key).await?.key_state, "Disabled");
    cluster.kmsctl(&["blocks", "add", revoked.access_key_id(), "--reason", "test"])?;

    assert_fails(cluster.kmsctl(&["region", "unfence", "--yes"]), &["old copies"]);
    assert_fails(cluster.kmsctl(&["backup", "create", "--to-store"]), &["fenced"]);

    // The old disk's log is longer than the store's by now, and still lacks the second key.
    for _ in 0..20 {
        cluster.kmsctl(&["keys", "disable", &key])?;
    }
    scene.cluster.stop_all()?;
    copy_folder(&data, &old)?;
    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    let survivor = ["--from-survivor", &old.display().to_string()];
    assert_fails(offline(&scene.cluster, "restore", &survivor), &["would be lost"]);

    offline(&scene.cluster, "restore", &["--from-newest"])?;
    scene.check_restored().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_node_that_starts_before_the_restored_one_fences_itself() -> anyhow::Result<()> {
    let mut old = Scene::plan("started-early", 1).await?.start().await?;
    let caller = signer(old.cluster.create_administrator(ACCOUNT).await?);
    let key = old.use_new_key().await?;
    old.cluster.stop_all()?;
    let mut restored = restore_copy(&mut old).await?;

    // Nothing in the store shows the restore yet.
    assert_eq!(first_answer(&old.cluster, &caller, &key).await?, "");
    start_restored(&restored.cluster).await?;
    old.expect("fenced", "restored on other nodes", "failing", "region unfence")
        .await?;
    assert_eq!(error_of_encrypt(&old.cluster, &caller, &key).await?, FENCED);

    restored.use_new_key().await?;
    restored.cluster.passed();
    old.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_node_of_a_restored_site_fences_itself() -> anyhow::Result<()> {
    let mut old = Scene::plan("superseded", 1).await?.start().await?;
    let revoked = signer(old.cluster.create_administrator(ACCOUNT).await?);
    let key = old.use_new_key().await?;
    old.cluster.stop_all()?;
    let mut restored = restore_copy(&mut old).await?;
    start_restored(&restored.cluster).await?;
    delete_access_key(&restored.cluster, &revoked).await?;

    assert_eq!(first_answer(&old.cluster, &revoked, &key).await?, FENCED);
    old.expect("fenced", "restored on other nodes", "failing", "region unfence")
        .await?;
    restored.use_new_key().await?;

    // The same happens if a practice restore meets a region that is down, so an operator can overrule it.
    restored.cluster.stop_all()?;
    restored.cluster.passed();
    assert_fails(
        old.cluster.kmsctl(&["region", "unfence"]),
        &["these are its old nodes"],
    );
    old.cluster.kmsctl(&["region", "unfence", "--yes"])?;
    assert_eq!(error_of_encrypt(&old.cluster, &revoked, &key).await?, "");
    old.expect(
        "backup_store_conflict",
        "restored copy",
        "failing",
        "adopt --take-over",
    )
    .await?;
    old.cluster.kmsctl(&["backup", "adopt", "--take-over", "--yes"])?;
    old.use_new_key().await?;
    old.cluster.passed();
    Ok(())
}

/// The region runs during the restore, and restarts just as the copy takes its store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn practice_restore_does_not_stop_a_region_that_restarts() -> anyhow::Result<()> {
    let mut production = Scene::plan("practice", 1).await?.start().await?;
    let caller = signer(production.cluster.create_administrator(ACCOUNT).await?);
    let key = production.use_new_key().await?;
    let copy = restore_copy(&mut production).await?;

    let node = production.cluster.node(&production.cluster.nodes()[0]);
    let restored_by = jiff::Timestamp::now().as_millisecond();
    until("the node to record that it runs", SETTLED, || async {
        let last_run: i64 = fs::read_to_string(node.data().join("last-run"))?.trim().parse()?;
        anyhow::ensure!(last_run > restored_by, "{last_run}");
        Ok(())
    })
    .await?;
    production.cluster.kill_all(&production.cluster.nodes())?;
    start_restored(&copy.cluster).await?;
    delete_access_key(&copy.cluster, &caller).await?;

    assert_eq!(first_answer(&production.cluster, &caller, &key).await?, "");
    production
        .expect(
            "backup_store_conflict",
            "restored copy",
            "failing",
            "adopt --take-over",
        )
        .await?;
    assert_eq!(error_of_encrypt(&production.cluster, &caller, &key).await?, "");
    copy.cluster.passed();
    production.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn site_serves_after_a_start_while_its_store_hangs() -> anyhow::Result<()> {
    let Some(server) = S3Server::start("a start without the backup store").await? else {
        return Ok(());
    };
    let cluster = TestCluster::make("store-hangs", &[LOST], 1, |_| ()).await?;
    start_requiring(&cluster, &in_bucket(&server, "backups")).await?;
    let caller = signer(cluster.create_administrator(ACCOUNT).await?);
    let key = create_key(&mut any_kms(&cluster, LOST)?, false).await?;
    wait_until_covered(&cluster, LOST).await?;

    cluster.kill_all(&cluster.nodes())?;
    server.freeze()?;
    cluster.start_all()?;
    cluster.region_ready(LOST).await?;
    assert_eq!(error_of_encrypt(&cluster, &caller, &key).await?, "");
    server.thaw()?;
    cluster.passed();
    Ok(())
}

/// The store loses its last segments, so only the audit archive has the last calls.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newest_restore_applies_removals_but_no_half_of_a_replacement() -> anyhow::Result<()> {
    let mut scene = Scene::plan("archived-removals", 1).await?;
    let archive = scene.cluster.folder().join("archive");
    fs::create_dir(&archive)?;
    scene.sections += &format!("[audit]\narchive = {archive:?}\narchive_every_s = 1\n");
    let mut scene = scene.start().await?;
    scene.cluster.create_administrator(ACCOUNT).await?;
    let disabled = scene.use_new_key().await?;

    let run = |cluster: &Cluster, line: &str| iam(cluster, LOST, &Vec::from_iter(line.split(' ')));
    let policy =
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}}"#;
    let mut callers = Vec::new();
    for name in ["deleted", "stripped", "replaced"] {
        callers.push(signer(new_user(&scene.cluster, LOST, name)?));
        run(
            &scene.cluster,
            &format!("PutUserPolicy UserName={name} PolicyName=old PolicyDocument={policy}"),
        )?;
    }
    wait_until_covered(&scene.cluster, LOST).await?;
    let saved = scene.cluster.folder().join("saved-store");
    scene.restart_after(|| copy_folder(&scene.folder, &saved)).await?;

    let cluster = &scene.cluster;
    cluster.kmsctl(&["access-keys", "delete", callers[0].access_key_id(), "--yes"])?;
    run(cluster, "DeleteUserPolicy UserName=stripped PolicyName=old")?;
    run(
        cluster,
        &format!("PutUserPolicy UserName=replaced PolicyName=new PolicyDocument={policy}"),
    )?;
    run(cluster, "DeleteUserPolicy UserName=replaced PolicyName=old")?;
    cluster.kmsctl(&["keys", "disable", &disabled])?;
    until("the calls to be archived", SETTLED, || async {
        let found = cluster.kmsctl(&["audit", "search", "--archive", "--event", "DisableKey"])?;
        anyhow::ensure!(found.contains("DisableKey"), "{found}");
        Ok(())
    })
    .await?;

    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    fs::remove_dir_all(&scene.folder)?;
    fs::rename(&saved, &scene.folder)?;
    let cluster = &scene.cluster;
    let printed = offline(cluster, "restore", &["--from-newest"])?;
    assert!(printed.contains("Applied 3 revocations"), "{printed}");
    assert_fails(
        start_restored(cluster).await.map(|()| String::new()),
        &["(2 left)"],
    );
    assert_eq!(
        error_of(cluster, &callers[2], "ListKeys", &json!({})).await?,
        FENCED
    );

    let listed = kmsctl_json(cluster, LOST, &["disaster", "revocations", "list"])?;
    for item in listed["Revocations"].as_array().context("no items")? {
        assert!(item["Action"].to_string().contains("user/replaced"), "{item}");
    }
    cluster.kmsctl(&["disaster", "revocations", "discard", "--all", "--yes"])?;
    cluster.kmsctl(&["region", "unfence", "--yes"])?;

    for (caller, expected) in callers.iter().zip([UNKNOWN, "AccessDeniedException", ""]) {
        assert_eq!(error_of(cluster, caller, "ListKeys", &json!({})).await?, expected);
    }
    assert_eq!(
        describe(&mut any_kms(cluster, LOST)?, &disabled).await?.key_state,
        "Disabled"
    );
    scene.cluster.passed();
    Ok(())
}
