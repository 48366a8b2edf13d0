//! Backups in a bucket with SSE-KMS, whose key is in a second installation.

use super::PAGE;
use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, any_kms, create_key, encrypt, kmsctl_json};
use kms_harness::cluster::ACCOUNT;
use kms_harness::continuous_backup::configure;
use kms_harness::iam_calls::{Iam, policy};
use kms_harness::ledger::decrypt;
use kms_harness::load::each_of;
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::s3::{Options, S3Server};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::CreateKeyRequest;
use serde_json::json;
use std::fs;

const REGION: &str = "us-east-1";
const USER: (&str, &str) = ("UserName", "bucket");

/// A larger backup is uploaded in parts.
const PART_BYTES: u64 = 5 << 20;
const PADDING_BYTES: u64 = 30_000;

/// SeaweedFS calls the KMS as one user of its own, and not as its caller. That user stands for the nodes here.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn manuals_kms_permissions_are_exactly_those_of_backup_and_restore() -> anyhow::Result<()> {
    let for_backups = permissions_in("(SSE-KMS), the nodes also need")?;
    let for_restores = permissions_in("A restore needs only")?;

    let key_service = TestCluster::start("sse-kms-keys", &[REGION], 1).await?;
    key_service.kmsctl(&["accounts", "create", ACCOUNT, "--name", "storage"])?;
    let bucket_key = create_key(&mut any_kms(&key_service, REGION)?, false).await?;
    let iam = Iam::connect(&key_service, &key_service.nodes()[0])?;
    let Some(server) = start_server(&key_service, &iam).await? else {
        key_service.passed();
        return Ok(());
    };
    let allow = async |actions: &[&str]| {
        let resource = format!("arn:aws:kms:{REGION}:{ACCOUNT}:key/{bucket_key}");
        let document = policy(&json!({"Effect": "Allow", "Action": actions, "Resource": resource}));
        let parameters = [USER, ("PolicyName", "bucket"), ("PolicyDocument", &document)];
        iam.call("PutUserPolicy", &parameters).await
    };
    allow(&for_backups).await?;

    let sections = format!(
        "{}server_side_encryption = 'aws:kms'\nsse_kms_key_id = '{bucket_key}'\n[backup]\nurl = {:?}\n",
        server.section(),
        server.url("backups")
    );
    let mut cluster = TestCluster::make("sse-kms", &[REGION], 1, |_| ()).await?;
    configure(&cluster, &sections)?;
    cluster.bring_up().await?;
    let ciphertext = fill(&cluster).await?;
    let back_up = async || kmsctl_json(&cluster, REGION, &["backup", "create", "--to-store"]);
    until("a backup", SETTLED, back_up).await?;
    let bucket = server.store("backups")?;
    let stored = bucket.list("", None, 100).await?;
    let large = stored.iter().find(|entry| entry.bytes > PART_BYTES);
    let large = large.with_context(|| format!("no backup of several parts in {stored:?}"))?;

    // Each permission is necessary: one to write, and the other to read.
    allow(&for_restores).await?;
    ensure!(back_up().await.is_err(), "a backup needs no more than a restore");
    let node = cluster.nodes()[0].clone();
    cluster.kill(&node)?;
    fs::remove_dir_all(cluster.node(&node).data())?;
    let first = plan_first(&mut cluster, REGION)?;
    configure(&cluster, &sections)?;
    let mut for_writing = for_backups.clone();
    for_writing.retain(|action| !for_restores.contains(action));
    allow(&for_writing).await?;
    // A restore would wait for minutes, because SeaweedFS reports the refusal as an internal error.
    let read = async || bucket.get(&large.name, large.bytes).await;
    ensure!(read().await.is_err(), "reading needs no permission");

    allow(&for_restores).await?;
    read().await?;
    restore_on(&cluster, REGION, &first, ["--from-newest"]).await?;
    allow(&for_backups).await?;
    cluster.kmsctl(&["region", "unfence", "--yes"])?;
    assert_eq!(
        decrypt(&mut any_kms(&cluster, REGION)?, &ciphertext).await?,
        b"kept"
    );
    cluster.passed();
    key_service.passed();
    Ok(())
}

/// Returns the KMS actions that the manual names after `start`, in the same sentence.
fn permissions_in(start: &str) -> anyhow::Result<Vec<&'static str>> {
    let (_, rest) = PAGE.split_once(start).context("the manual has changed")?;
    let sentence = rest.split('.').next().unwrap_or_default();
    Ok(sentence
        .split('`')
        .filter(|code| code.starts_with("kms:"))
        .collect())
}

/// Starts SeaweedFS with the access key of a user who has no permissions yet.
async fn start_server(key_service: &TestCluster, iam: &Iam) -> anyhow::Result<Option<S3Server>> {
    iam.call("CreateUser", &[USER]).await?;
    let created = iam.call("CreateAccessKey", &[USER]).await?;
    let variable = |name: &str, member: &str| {
        let value = created["AccessKey"][member].as_str().unwrap_or_default();
        (name.to_owned(), value.to_owned())
    };

    let provider = json!({"type": "aws", "region": REGION, "endpoint": key_service.http_endpoint(REGION)});
    let options = Options {
        s3_config: json!({"kms": {"default_provider": "concord", "providers": {"concord": provider}}}),
        environment: vec![
            variable("AWS_ACCESS_KEY_ID", "AccessKeyId"),
            variable("AWS_SECRET_ACCESS_KEY", "SecretAccessKey"),
        ],
        ..Options::default()
    };
    S3Server::start_with("backups with SSE-KMS", options).await
}

/// Creates keys whose policies exceed one part of an upload, and returns a ciphertext of the last.
async fn fill(cluster: &TestCluster) -> anyhow::Result<Vec<u8>> {
    let mut kms = any_kms(cluster, REGION)?;
    each_of(PART_BYTES / PADDING_BYTES + 10, |number| {
        let statement = json!({
            "Sid": format!("{number}{}", "x".repeat(PADDING_BYTES as usize)),
            "Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*",
        });
        let request = CreateKeyRequest {
            policy: Some(policy(&statement)),
            ..Default::default()
        };
        let mut kms = kms.clone();
        async move { Ok(kms.create_key(request).await.map(drop)?) }
    })
    .await?;

    let key = create_key(&mut kms, false).await?;
    encrypt(&mut kms, &key, b"kept").await
}
