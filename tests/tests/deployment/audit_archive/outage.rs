//! The object store is down for a few seconds, or for a minute in the long tier.

use super::{Auditor, LABEL, Load, REGION};
use anyhow::ensure;
use kms_harness::calls::{SETTLED, create_key};
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::s3::S3Server;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, append_config, long};
use kms_harness::wait::until;
use std::time::Duration;
use tokio::time::Instant;

const BACKLOG: &str = "kms_audit_archive_backlog_records";
const FAILING: &str = "kms_object_store_failing{purpose=\"audit_archive\"}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn outage_fails_no_call_and_the_archive_catches_up() -> anyhow::Result<()> {
    let Some(mut s3) = S3Server::start(LABEL).await? else {
        return Ok(());
    };
    let cluster = TestCluster::make("archive_outage", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    let sections = format!(
        "{}\n[audit]\narchive = \"{}\"\narchive_every_s = 1\n",
        s3.section(),
        s3.url("audit")
    );
    append_config(&cluster, &node, &sections)?;
    cluster.bring_up().await?;
    let key = create_key(&mut cluster.kms(&node)?, false).await?;
    let load = Load::start(vec![cluster.kms(&node)?], &key);
    let auditor = Auditor::through(&cluster);
    auditor.wait_for(&["--event", "Encrypt"]).await?;

    s3.stop()?;
    let outage = Duration::from_secs(if long() { 60 } else { 5 });
    let status = until("the status to show the backlog", SETTLED, || async {
        let status = cluster.kmsctl(&["status"])?;
        ensure!(status.contains("backlog:"), "{status}");
        Ok(status)
    })
    .await?;
    eprintln!("{status}");
    until(
        "the lag to reach the length of the outage",
        outage + SETTLED,
        || async {
            let lag_s = gauge(&cluster, &node, "kms_audit_archive_lag_seconds")?;
            ensure!(lag_s >= outage.as_secs_f64(), "it is {lag_s} s");
            Ok(())
        },
    )
    .await?;
    let (answered, failure) = load.end().await?;
    assert!(failure.is_none(), "{failure:?}");
    assert_eq!(gauge(&cluster, &node, FAILING)?, 1.0);
    let backlog = gauge(&cluster, &node, BACKLOG)?;
    assert!(backlog > 0.0);

    // A node starts without its store, and still knows its backlog.
    cluster.kill(&node)?;
    cluster.start(&node)?;
    cluster.region_ready(REGION).await?;
    let remembered = gauge(&cluster, &node, BACKLOG)?;
    assert!(
        (backlog..backlog + 20.0).contains(&remembered),
        "{backlog} {remembered}"
    );

    s3.restart().await?;
    let restarted = Instant::now();
    until("the archive to catch up", SETTLED, || async {
        ensure!(gauge(&cluster, &node, FAILING)? == 0.0, "uploads still fail");
        Ok(())
    })
    .await?;
    let (calls, caught_up_s) = (answered.len(), restarted.elapsed().as_secs());
    let expected = answered.into_iter().map(|(id, _)| id).collect();
    assert_eq!(auditor.encryptions()?, expected);
    assert_eq!(auditor.intact(&[])?.len(), 1);
    assert!(!cluster.kmsctl(&["status"])?.contains("backlog:"));
    figure(
        LABEL,
        &format!(
            "none of {calls} calls failed in an outage of {outage:?}; {backlog} records were uploaded {caught_up_s} s after it"
        ),
    );
    cluster.passed();
    Ok(())
}
