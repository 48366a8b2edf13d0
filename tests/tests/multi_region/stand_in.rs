//! A region serves requests that are signed for another. `stand_in.py` makes most of the calls.

use crate::clients::forwarding::client;
use crate::operating::logging::gauge;
use crate::recovery::backups::{plan_first, restore_on};
use crate::security::hostile_http;
use crate::support::{SETTLED, any_kms, create_key, iam, replicate};
use anyhow::Context;
use aws_sdk_kms::error::ProvideErrorMetadata;
use kms_tests::cluster::{ACCOUNT, Cluster};
use kms_tests::health::{Probe, enable_probes, kmsctl_status};
use kms_tests::interop::python;
use kms_tests::names::NodeName;
use kms_tests::summary::skipped;
use kms_tests::test_cluster::TestCluster;
use kms_tests::wait::until;
use std::fs;
use std::time::{Duration, Instant};

const ADDRESSED: &str = "us-east-1";
const STAND_IN: &str = "eu-west-1";
const SAVED: &str = "saved.json";
const GUEST_SESSIONS: &str = "guest_sessions = true";
const DONE_WITHIN: Duration = Duration::from_secs(600);

/// Lets us-east-1 and eu-west-1 stand in for each other. Call it before the nodes start.
pub(crate) fn enable_stand_in(cluster: &Cluster) -> anyhow::Result<()> {
    let section = format!("\n[stand_in]\nregions = [{ADDRESSED:?}, {STAND_IN:?}]\n{GUEST_SESSIONS}\n");
    for node in cluster.nodes() {
        let path = cluster.node(&node).config();
        fs::write(&path, fs::read_to_string(&path)? + &section)?;
    }
    Ok(())
}

/// Starts two regions that share a linked and an unlinked key. Returns `None` after reporting a skip.
async fn start(test: &str) -> anyhow::Result<Option<TestCluster>> {
    if python().is_none() {
        skipped("stand-in regions", "CONCORD_PYTHON is not set");
        return Ok(None);
    }
    let cluster = TestCluster::make(test, &[ADDRESSED, STAND_IN], 1, |_| ()).await?;
    enable_stand_in(&cluster)?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    let mut kms = any_kms(&cluster, ADDRESSED)?;
    let linked = create_key(&mut kms, true).await?;
    let unlinked = create_key(&mut kms, true).await?;
    for key in [&linked, &unlinked] {
        replicate(&cluster, ADDRESSED, STAND_IN, key).await?;
    }
    cluster.kmsctl(&["--context", ADDRESSED, "replication", "link", &linked, "--yes"])?;
    let keys = serde_json::json!({"linked": linked, "unlinked": unlinked});
    fs::write(cluster.folder().join(SAVED), keys.to_string())?;
    Ok(Some(cluster))
}

async fn run(cluster: &Cluster, step: &str) -> anyhow::Result<()> {
    let file = cluster.folder().join(SAVED).display().to_string();
    hostile_http::run(
        cluster,
        "stand_in.py",
        &[step, &file, ADDRESSED, STAND_IN],
        DONE_WITHIN,
    )
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stand_in_allows_nothing_that_it_denies_directly() -> anyhow::Result<()> {
    let Some(cluster) = start("stand_in_policies").await? else {
        return Ok(());
    };
    run(&cluster, "compare").await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ciphertexts_and_guest_sessions_outlast_an_outage() -> anyhow::Result<()> {
    let Some(cluster) = start("stand_in_outage").await? else {
        return Ok(());
    };
    let addressed = NodeName::new(ADDRESSED, 1);
    let stand_in = NodeName::new(STAND_IN, 1);
    run(&cluster, "prepare").await?;
    assert_eq!(gauge(&cluster, &stand_in, "kms_standing_in")?, 0.0);

    // The stand-in misses the deletion of an access key, and then issues a session for it.
    cluster.kill(&stand_in)?;
    let listed = iam(&cluster, ADDRESSED, &["ListAccessKeys", "UserName=leaver"])?;
    let id = listed["AccessKeyMetadata"][0]["AccessKeyId"]
        .as_str()
        .with_context(|| listed.to_string())?;
    iam(
        &cluster,
        ADDRESSED,
        &["DeleteAccessKey", "UserName=leaver", &format!("AccessKeyId={id}")],
    )?;
    cluster.kill(&addressed)?;
    cluster.start(&stand_in)?;
    cluster.region_ready(STAND_IN).await?;
    run(&cluster, "outage").await?;
    assert_eq!(gauge(&cluster, &stand_in, "kms_standing_in")?, 1.0);
    crate::support::reported(&cluster, "standing_in", ADDRESSED).await?;
    let status = String::from_utf8(kmsctl_status(&cluster).await?.stdout)?;
    assert!(
        status.contains("eu-west-1 has stood in for us-east-1"),
        "{status}"
    );

    cluster.start(&addressed)?;
    cluster.region_ready(ADDRESSED).await?;
    run(&cluster, "returned").await?;

    cluster.kill(&addressed)?;
    let config = cluster.node(&addressed).config();
    fs::write(&config, fs::read_to_string(&config)?.replace(GUEST_SESSIONS, ""))?;
    cluster.start(&addressed)?;
    cluster.region_ready(ADDRESSED).await?;
    run(&cluster, "without_guests").await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_region_fails_its_probe_and_lets_callers_retry() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("stand_in_fence", &[ADDRESSED], 1).await?;
    let file = cluster.folder().join("region.backup").display().to_string();
    cluster.kmsctl(&["--context", ADDRESSED, "backup", "create", "--out", &file])?;
    let newer_than_backup = cluster.create_administrator(ACCOUNT).await?;
    cluster.kill_all(&cluster.nodes())?;
    let node = plan_first(&mut cluster, ADDRESSED)?;
    enable_stand_in(&cluster)?;
    enable_probes(&cluster)?;
    restore_on(&cluster, ADDRESSED, &node, ["--from", &file]).await?;
    cluster.region_ready(ADDRESSED).await?;

    let probe = Probe::of(&cluster, &node);
    assert_eq!(probe.is_ready(SETTLED).await, Some(true));
    assert_eq!(probe.serves_keys(SETTLED).await, Some(false));
    let kms = client(&cluster, ADDRESSED, ADDRESSED, &newer_than_backup)?;
    let sent_at = Instant::now();
    let error = kms.generate_random().number_of_bytes(1).send().await.unwrap_err();
    assert_eq!(error.code(), Some("KeyUnavailableException"), "{error:?}");
    assert!(
        sent_at.elapsed() >= Duration::from_secs(2),
        "the error left a balancer no time"
    );

    cluster.kmsctl(&["--context", ADDRESSED, "region", "unfence", "--yes"])?;
    until("/readyz/keys to succeed", SETTLED, || async {
        anyhow::ensure!(probe.serves_keys(SETTLED).await == Some(true));
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}
