//! MinIO, with a bucket that has Object Lock and a default retention in compliance mode.

use super::store::{check_contract, create_locked_bucket};
use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, any_kms, create_key, encrypt};
use kms_harness::cluster::Cluster;
use kms_harness::continuous_backup::{configure, wait_until_covered};
use kms_harness::documented_commands::run;
use kms_harness::ledger::decrypt;
use kms_harness::restore::{kmsd, plan_first, raft_address};
use kms_harness::s3::{Options, Product, S3Server};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;

const RUNBOOK: &str = include_str!("../../../../docs/operations/recovery-steps.md");
const REGION: &str = "us-east-1";

async fn start(test: &str) -> anyhow::Result<Option<S3Server>> {
    let options = Options {
        product: Product::Minio,
        ..Options::default()
    };
    S3Server::start_with(test, options).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn locked_bucket_keeps_the_contract_of_a_store() -> anyhow::Result<()> {
    let Some(server) = start("MinIO as an object store").await? else {
        return Ok(());
    };
    check_contract(&create_locked_bucket(&server).await?).await
}

/// The key is created after the only backup, so the restore needs the log segments too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn locked_bucket_refuses_deletion_and_restores_the_region() -> anyhow::Result<()> {
    let Some(server) = start("MinIO with Object Lock").await? else {
        return Ok(());
    };
    create_locked_bucket(&server).await?;
    let sections = server.section()
        + "[backup]\nurl = 's3://locked/backups'\n[audit]\narchive = 's3://locked/audit'\narchive_every_s = 1\n";
    let mut cluster = TestCluster::make("minio", &[REGION], 1, |_| ()).await?;
    configure(&cluster, &sections)?;
    cluster.bring_up().await?;
    wait_until_covered(&cluster, REGION).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key, b"kept").await?;
    wait_until_covered(&cluster, REGION).await?;
    until("the call to be archived", SETTLED, || async {
        let found = read_archive(&cluster, &server, &["search", "--lines", "--event", "Encrypt"])?;
        ensure!(found.contains(&key), "{found}");
        Ok(())
    })
    .await?;

    let verified = cluster.kmsctl(&["audit", "verify", "--archive", "--output", "json"])?;
    let verified: serde_json::Value = serde_json::from_str(&verified)?;
    let signer = verified["Streams"][0]["SignedBy"].as_str().unwrap();

    let node = cluster.nodes().remove(0);
    cluster.kill(&node)?;
    std::fs::remove_dir_all(cluster.node(&node).data())?;
    assert_versions_are_locked(&server).await?;
    read_archive(&cluster, &server, &["verify", "--signed-by", signer])?;

    let first = plan_first(&mut cluster, REGION)?;
    configure(&cluster, &sections)?;
    let config = cluster.node(&first).config().display().to_string();
    let verified = kmsd(&cluster, &["verify-backup", "--config", &config, "--newest"])?;
    assert!(verified.contains("is intact"), "{verified}");
    let runbook = RUNBOOK
        .replace("/etc/concord/kmsd.toml", &config)
        .replace("us-1.example.com:7103", &raft_address(&cluster, &first));
    run(&cluster, &runbook, "### From the backup store").await?;
    cluster.start(&first)?;
    cluster.region_ready(REGION).await?;
    run(&cluster, &runbook, "### Lift the fence of a single region").await?;
    let plaintext = decrypt(&mut any_kms(&cluster, REGION)?, &ciphertext).await?;
    assert_eq!(plaintext, b"kept");
    cluster.passed();
    Ok(())
}

/// Runs `kmsctl audit` on the bucket, without the region.
fn read_archive(cluster: &Cluster, server: &S3Server, arguments: &[&str]) -> anyhow::Result<String> {
    let settings = server.settings_file().display().to_string();
    let location = [
        "--archive",
        "s3://locked/audit/test/us-east-1",
        "--object-store",
        &settings,
    ];
    cluster.kmsctl(&[&["audit"], arguments, &location].concat())
}

/// Not even the administrator can delete a version of a backup, a log segment or an audit object.
async fn assert_versions_are_locked(server: &S3Server) -> anyhow::Result<()> {
    let listing = server.request("GET", "/locked?versions=", &[], "").await?;
    let mut names = Vec::new();
    for version in listing.split("<Version>").skip(1) {
        let (name, id) = (element(version, "Key")?, element(version, "VersionId")?);
        let target = format!("/locked/{name}?versionId={id}");
        let bypass = [("x-amz-bypass-governance-retention", "true")];
        let refusal = server.request("DELETE", &target, &bypass, "").await.unwrap_err();
        assert!(refusal.to_string().contains("WORM protected"), "{refusal}");
        names.push(name);
    }
    for kind in [".backup", "-log/", "audit/"] {
        assert!(names.iter().any(|name| name.contains(kind)), "{kind}: {names:?}");
    }
    Ok(())
}

/// Returns the text of the first XML element with this name.
fn element<'a>(xml: &'a str, name: &str) -> anyhow::Result<&'a str> {
    let rest = xml.split_once(&format!("<{name}>"));
    let text = rest.and_then(|(_, rest)| rest.split('<').next());
    text.with_context(|| format!("no {name} in {xml}"))
}
