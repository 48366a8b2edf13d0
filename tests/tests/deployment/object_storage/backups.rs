//! Backups in a bucket, with the manual's settings, policy and commands.

use super::{PAGE, block};
use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, any_kms, create_key, encrypt, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::documented_commands::run;
use kms_harness::ledger::decrypt;
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::operators::enable_approvals;
use kms_harness::restore::{kmsd, plan_first, raft_address};
use kms_harness::s3::{Options, S3Server, write_credentials};
use kms_harness::summary::figure;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_object_store::{ErrorKind, Settings, Store};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const RUNBOOK: &str = include_str!("../../../../docs/operations/recovery-steps.md");

const REGION: &str = "us-east-1";

/// The nodes' access key, which has only the manual's policy.
const KEY_ID: &str = "CONCORDNODES";
const SECRET: &str = "secret-of-the-concord-nodes";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn bucket_keeps_backups_through_outages_and_restores_the_region() -> anyhow::Result<()> {
    let options = Options {
        iam_config: json!({ "policies": [{ "name": "concord", "document": policy()? }] }),
        s3_config: json!({
            "identities": [{
                "name": "concord",
                "credentials": [{ "accessKey": KEY_ID, "secretKey": SECRET }],
                "policyNames": ["concord"],
            }],
        }),
        ..Options::default()
    };
    let Some(server) = S3Server::start_with("backups in a bucket", options).await? else {
        return Ok(());
    };
    let mut cluster = TestCluster::start("bucket", &[REGION], 1).await?;
    enable_approvals(&cluster).await?;
    let (node, bucket) = (cluster.nodes()[0].clone(), server.store("backups")?);
    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key, b"kept").await?;
    assert!(
        store_backup(&cluster)
            .unwrap_err()
            .to_string()
            .contains("has no [backup] section")
    );

    // The secret is wrong at first, and is corrected without a restart.
    write_credentials(&credentials_file(&cluster), KEY_ID, "mistyped-secret")?;
    let config = configure(&cluster, &node, &server)?;
    cluster.stop(&node)?;
    cluster.start(&node)?;
    wait_for_failure(&cluster, &node, "SignatureDoesNotMatch").await?;
    let error = store_backup(&cluster).unwrap_err().to_string();
    assert!(error.contains("SignatureDoesNotMatch"), "{error}");
    write_credentials(&credentials_file(&cluster), KEY_ID, SECRET)?;
    wait_until_healthy(&cluster).await?;
    let scheduled = names(&bucket).await?;
    assert_eq!(scheduled.len(), 1);

    Box::pin(check_policy(&server, &config)).await?;

    // Requested backups displace an old backup, but no recent one.
    let old = "test-us-east-1-20200101T000000Z.backup";
    bucket.put(old, bucket.get(&scheduled[0], 1 << 20).await?).await?;
    run(
        &cluster,
        &PAGE.replace("/etc/concord/kmsd.toml", &config),
        "## Check the result",
    )
    .await?;
    let stored = store_backup(&cluster)?;
    let kept = names(&bucket).await?;
    assert!(kept.len() == 3 && kept[0] == scheduled[0], "{kept:?} {stored}");
    assert_eq!(stored["Location"], server.url(&format!("backups/{}", kept[2])));

    Box::pin(serve_while_the_store_hangs(&cluster, &node, &server, &key)).await?;
    let log = fs::read_to_string(cluster.node(&node).log())?;
    assert!(!log.contains(SECRET) && !log.contains("mistyped-secret"));

    cluster.kill(&node)?;
    fs::remove_dir_all(cluster.node(&node).data())?;
    let first = plan_first(&mut cluster, REGION)?;
    let config = configure(&cluster, &first, &server)?;
    Box::pin(reject_damaged_backups(&cluster, &server, &config)).await?;
    let runbook = RUNBOOK
        .replace("/etc/concord/kmsd.toml", &config)
        .replace("us-1.example.com:7103", &raft_address(&cluster, &first));
    run(&cluster, &runbook, "### From the backup store").await?;
    cluster.start(&first)?;
    cluster.region_ready(REGION).await?;
    assert!(
        store_backup(&cluster)
            .unwrap_err()
            .to_string()
            .contains("is fenced")
    );
    run(&cluster, &runbook, "### Lift the fence of a single region").await?;
    assert_eq!(
        decrypt(&mut any_kms(&cluster, REGION)?, &ciphertext).await?,
        b"kept"
    );
    cluster.passed();
    Ok(())
}

/// Returns the manual's policy, with the additions that the manual lists for SeaweedFS.
fn policy() -> anyhow::Result<Value> {
    let mut policy: Value = serde_json::from_str(&block("## Permissions")?)?;
    for (list, addition) in [
        ("/Statement/0/Resource", "arn:aws:s3:::concord/*"),
        ("/Statement/1/Action", "s3:CreateMultipartUpload"),
        ("/Statement/1/Action", "s3:UploadPart"),
        ("/Statement/1/Action", "s3:CompleteMultipartUpload"),
    ] {
        assert!(PAGE.contains(&format!("`{addition}`")), "{addition}");
        let list = policy.pointer_mut(list).and_then(Value::as_array_mut);
        list.context("the policy has changed")?.push(addition.into());
    }
    Ok(policy)
}

/// The nodes' access key can upload a large backup, and add to the archive but not delete from it.
async fn check_policy(server: &S3Server, config: &str) -> anyhow::Result<()> {
    let mut settings = Settings::load(config.as_ref())?;
    settings.timeout_s = SETTLED.as_secs();
    let store = Store::open(&server.url("").parse()?, Some(&settings))?;
    let mut upload = store.upload("backups/large");
    upload.write(&vec![1; 6 << 20]).await?;
    upload.finish().await?;
    store.delete("backups/large").await?;
    store.create("audit/record", "kept".into()).await?;
    assert_eq!(
        store.delete("audit/record").await.unwrap_err().kind(),
        ErrorKind::Denied
    );
    Ok(())
}

/// The node starts, serves and stops while the server accepts connections but never responds.
async fn serve_while_the_store_hangs(
    cluster: &Cluster,
    node: &NodeName,
    server: &S3Server,
    key: &str,
) -> anyhow::Result<()> {
    server.freeze()?;
    cluster.stop(node)?;
    cluster.start(node)?;
    cluster.region_ready(REGION).await?;
    let (mut kms, mut calls, mut slowest) = (any_kms(cluster, REGION)?, 0, Duration::ZERO);
    let deadline = Instant::now() + SETTLED;
    while !is_failing(cluster, node) {
        ensure!(
            Instant::now() < deadline,
            "the node does not notice the hung store"
        );
        let started = Instant::now();
        encrypt(&mut kms, key, b"served").await?;
        (calls, slowest) = (calls + 1, slowest.max(started.elapsed()));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    figure(
        "Encrypt while the object store hangs",
        &format!("slowest of {calls}: {slowest:?}"),
    );
    wait_for_failure(cluster, node, "did not respond within 10 s").await?;
    server.thaw()?;
    wait_until_healthy(cluster).await
}

/// Every reader detects each kind of damage to the newest backup. It is intact again afterwards.
async fn reject_damaged_backups(cluster: &Cluster, server: &S3Server, config: &str) -> anyhow::Result<()> {
    let bucket = server.store("backups")?;
    let newest = names(&bucket).await?.pop().context("there is no backup")?;
    let url = server.url(&format!("backups/{newest}"));
    let verify = || cluster.kmsctl(&["backup", "verify", &url, "--object-store", config]);
    assert!(verify()?.contains(REGION));
    let intact = bucket.get(&newest, 1 << 20).await?;
    let mut altered = intact.to_vec();
    altered[intact.len() - 200] ^= 1;
    for (damaged, message) in [
        (altered.into(), "is corrupt"),
        (intact.slice(..intact.len() - 1), "is truncated"),
        (intact.slice(..0), "is not a Concord KMS backup"),
    ] {
        bucket.put(&newest, damaged).await?;
        let error = verify().unwrap_err().to_string();
        assert!(
            error.contains(message) && error.contains("exit status: 8"),
            "{error}"
        );
        for arguments in [
            &["restore", "--config", config, "--from-newest"][..],
            &["restore", "--config", config, "--from", &url],
            &["verify-backup", "--config", config, &url],
        ] {
            let error = kmsd(cluster, arguments).unwrap_err().to_string();
            assert!(error.contains(message) && error.contains(&url), "{error}");
        }
    }
    bucket.delete(&newest).await?;
    let error = kmsd(cluster, &["restore", "--config", config, "--from", &url]).unwrap_err();
    assert!(error.to_string().contains("NoSuchKey"), "{error}");
    Ok(bucket.put(&newest, intact).await?)
}

fn credentials_file(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("s3-credentials")
}

/// Adds the sections for backups in the bucket to a node's configuration, and returns its path.
fn configure(cluster: &Cluster, node: &NodeName, server: &S3Server) -> anyhow::Result<String> {
    let config = cluster.node(node).config();
    let text = format!(
        "{}\n[object_store]\nendpoint = {:?}\nregion = {REGION:?}\ncredentials_file = {:?}\ntimeout_s = 10\n\
         [backup]\nurl = {:?}\nkeep = 2\n",
        fs::read_to_string(&config)?,
        server.endpoint(),
        credentials_file(cluster),
        server.url("backups")
    );
    fs::write(&config, text)?;
    Ok(config.display().to_string())
}

fn store_backup(cluster: &Cluster) -> anyhow::Result<Value> {
    Ok(kmsctl_json(cluster, REGION, &["backup", "create", "--to-store"])?["Backup"].take())
}

async fn names(bucket: &Store) -> anyhow::Result<Vec<String>> {
    let entries = bucket.list("", None, 100).await?;
    Ok(entries.into_iter().map(|entry| entry.name).collect())
}

fn is_failing(cluster: &Cluster, node: &NodeName) -> bool {
    let failing = gauge(cluster, node, "kms_object_store_failing{purpose=\"backup\"}");
    failing.is_ok_and(|failing| failing == 1.0)
}

/// Returns the problems that `kmsctl status` finds with backups. It fails if any problem is more than a
/// warning.
fn backup_problems(cluster: &Cluster) -> anyhow::Result<Vec<Value>> {
    let report = cluster.kmsctl(&["status", "--output", "json", "--timeout", "10s"])?;
    let mut problems: Vec<Value> =
        serde_json::from_value(serde_json::from_str::<Value>(&report)?["Problems"].take())?;
    problems.retain(|problem| {
        ["object_store_failing", "backup_missing", "restore_unproved"]
            .iter()
            .any(|code| problem["Code"] == *code)
    });
    Ok(problems)
}

async fn wait_for_failure(cluster: &Cluster, node: &NodeName, reason: &str) -> anyhow::Result<()> {
    until(reason, SETTLED, || async {
        let mut problems = backup_problems(cluster)?;
        problems.retain(|problem| problem["Code"] != "restore_unproved");
        let is_expected = problems.len() == 1 && problems[0]["Summary"].to_string().contains(reason);
        ensure!(is_expected && is_failing(cluster, node), "{problems:?}");
        eprintln!("{}", problems[0]["Summary"]);
        Ok(())
    })
    .await
}

async fn wait_until_healthy(cluster: &Cluster) -> anyhow::Result<()> {
    until("the backups to be healthy", 2 * SETTLED, || async {
        let problems = backup_problems(cluster)?;
        ensure!(problems.is_empty(), "{problems:?}");
        Ok(())
    })
    .await
}
