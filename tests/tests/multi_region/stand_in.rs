//! A region serves requests that are signed for another. `stand_in.py` makes most of the calls.

use anyhow::Context;
use aws_sdk_kms::error::ProvideErrorMetadata;
use kms_harness::aws_sdk::client_for;
use kms_harness::calls::{SETTLED, any_kms, create_key, iam, replicate, reported};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::failover::{GUEST_SESSIONS, enable_stand_in};
use kms_harness::health::{Probe, enable_probes, kmsctl_status};
use kms_harness::interop::python;
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::programs::run_python;
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_proto::kms::v1::GenerateRandomRequest;
use std::fs;
use std::time::{Duration, Instant};

const ADDRESSED: &str = "us-east-1";
const STAND_IN: &str = "eu-west-1";
const SAVED: &str = "saved.json";
const DONE_WITHIN: Duration = Duration::from_secs(600);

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
    run_python(
        cluster,
        "stand_in.py",
        &[step, &file, ADDRESSED, STAND_IN],
        DONE_WITHIN,
    )
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn stand_in_allows_nothing_that_it_denies_directly() -> anyhow::Result<()> {
    let Some(cluster) = start("stand_in_policies").await? else {
        return Ok(());
    };
    run(&cluster, "compare").await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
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
    kms_harness::calls::reported(&cluster, "standing_in", ADDRESSED).await?;
    let status = String::from_utf8(kmsctl_status(&cluster).await?.stdout)?;
    assert!(
        status.contains("eu-west-1 has stood in for us-east-1"),
        "{status}"
    );

    cluster.start(&addressed)?;
    cluster.region_ready(ADDRESSED).await?;
    run(&cluster, "returned").await?;

    for (node, step) in [(&addressed, "without_guests"), (&stand_in, "forwarded")] {
        cluster.kill(node)?;
        let config = cluster.node(node).config();
        fs::write(
            &config,
            fs::read_to_string(&config)?.replace(GUEST_SESSIONS, "forward_plaintexts = true"),
        )?;
        cluster.start(node)?;
        cluster.region_ready(&node.region).await?;
        run(&cluster, step).await?;
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_reports_a_partnership_that_only_one_region_lists() -> anyhow::Result<()> {
    let cluster = TestCluster::make("one_sided", &[ADDRESSED, STAND_IN], 1, |_| ()).await?;
    let section = format!("[stand_in]\nregions = [{ADDRESSED:?}, {STAND_IN:?}]");
    append_config(&cluster, &NodeName::new(STAND_IN, 1), &section)?;
    cluster.bring_up().await?;

    reported(&cluster, "stand_in_incomplete", "do not exchange").await?;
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
    let kms = client_for(&cluster, ADDRESSED, ADDRESSED, &newer_than_backup)?;
    let sent_at = Instant::now();
    let error = kms.generate_random().number_of_bytes(1).send().await.unwrap_err();
    assert_eq!(error.code(), Some("KeyUnavailableException"), "{error:?}");
    assert!(
        sent_at.elapsed() >= Duration::from_secs(2),
        "the error left a balancer no time"
    );

    // No balancer keeps gRPC callers away, so the node itself refuses to stand in.
    let mut request = tonic::Request::new(GenerateRandomRequest::default());
    request.metadata_mut().insert("concord-region", STAND_IN.parse()?);
    let status = any_kms(&cluster, ADDRESSED)?
        .generate_random(request)
        .await
        .unwrap_err();
    assert!(status.message().contains("cannot stand in for"), "{status:?}");

    cluster.kmsctl(&["--context", ADDRESSED, "region", "unfence", "--yes"])?;
    until("/readyz/keys to succeed", SETTLED, || async {
        anyhow::ensure!(probe.serves_keys(SETTLED).await == Some(true));
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}
