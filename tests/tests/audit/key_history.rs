//! Searching the audit trail by a key's ARN finds its whole history, as records in CloudTrail's format.

use super::{REGION, SKIP_LABEL, findings, search};
use kms_harness::calls::{SETTLED, any_kms, create_key, replicate};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::faults::move_clock;
use kms_harness::programs::run_python;
use kms_harness::replacement::wait_for_leader;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::admin::v1::{AuditFilter, SearchAuditTrailRequest};
use serde_json::Value;

const DAY_MS: i64 = 86_400_000;

fn arn(region: &str, key: &str) -> String {
    format!("arn:aws:kms:{region}:{ACCOUNT}:key/{key}")
}

/// Waits until a key's changes have exactly these names, oldest first. Returns their records, newest first.
async fn history(cluster: &Cluster, region: &str, key: &str, names: &[&str]) -> anyhow::Result<Vec<Value>> {
    until(&format!("the history {names:?}"), SETTLED, || async {
        let records = search(cluster, region, &["--on", &arn(region, key), "--changes"])?;
        let found: Vec<&str> = records
            .iter()
            .rev()
            .filter_map(|record| record["eventName"].as_str())
            .collect();
        anyhow::ensure!(found == names, "{found:?}");
        Ok(records)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn automatic_events_are_shown_once_and_outlive_the_leader() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_automatic", &[REGION], 3).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let mut keys = Vec::new();
    for _ in 0..3 {
        let key = create_key(&mut kms, false).await?;
        let request = kms_proto::kms::v1::ScheduleKeyDeletionRequest {
            key_id: key.clone(),
            pending_window_in_days: Some(7),
        };
        kms.schedule_key_deletion(request).await?;
        history(&cluster, REGION, &key, &["CreateKey", "ScheduleKeyDeletion"]).await?;
        keys.push(key);
    }
    // A waiting period starts at the next Pulse, so keep advancing the clocks until the keys are deleted.
    let days = std::cell::Cell::new(0);
    until("the keys to be deleted", SETTLED, || async {
        days.set((days.get() + 1).min(60));
        for node in cluster.nodes() {
            move_clock(&cluster, &node, days.get() * DAY_MS)?;
        }
        anyhow::ensure!(
            search(&cluster, REGION, &["--event", "DeleteKey"])?.len() >= 3,
            "fewer than three DeleteKey events"
        );
        Ok(())
    })
    .await?;
    let events = ["CreateKey", "ScheduleKeyDeletion", "DeleteKey"];
    let deleted = history(&cluster, REGION, &keys[0], &events).await?.remove(0);
    assert_eq!(deleted["eventType"], "AwsServiceEvent");
    assert_eq!(deleted["userIdentity"]["invokedBy"], "AWS Internal");
    cluster.same_state_hash(REGION, SETTLED).await?;

    // Each event must appear once, even if a page boundary falls between the copies held by different nodes.
    let leader = wait_for_leader(&cluster, REGION).await?;
    for limit in 1..=4 {
        let mut request = SearchAuditTrailRequest {
            filter: Some(AuditFilter {
                event_name: Some("DeleteKey".to_owned()),
                ..Default::default()
            }),
            limit: Some(limit),
            marker: None,
        };
        let mut shown = Vec::new();
        loop {
            let page = cluster
                .admin(&leader)?
                .search_audit_trail(request.clone())
                .await?
                .into_inner();
            shown.extend(page.events.into_iter().map(|event| event.record));
            request.marker = page.next_marker;
            if request.marker.is_none() {
                break;
            }
        }
        let count = |key: &String| shown.iter().filter(|record| record.contains(key)).count();
        assert_eq!(
            keys.iter().map(count).collect::<Vec<_>>(),
            [1, 1, 1],
            "pages of {limit}"
        );
    }

    cluster.kill(&leader)?;
    let same = |found: Vec<Value>| found.len() == 1 && found[0]["eventID"] == deleted["eventID"];
    let wanted = ["--on", &keys[0], "--event", "DeleteKey"];
    assert!(same(search(&cluster, REGION, &wanted)?));
    cluster.start(&leader)?;
    cluster.region_ready(REGION).await?;
    assert!(same(search(&cluster, REGION, &wanted)?));
    assert!(same(search(
        &cluster,
        REGION,
        &["--id", deleted["eventID"].as_str().unwrap()]
    )?));
    // Records written before the clock jump are reported as overdue until they have been signed.
    until("the trails to verify", SETTLED, || async {
        let found = findings(&cluster)?;
        anyhow::ensure!(found.is_empty(), "{found}");
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_history_is_recorded_in_its_own_region() -> anyhow::Result<()> {
    const OTHER: &str = "eu-west-1";
    let cluster = TestCluster::start("audit_replica", &[REGION, OTHER], 1).await?;
    let key = create_key(&mut any_kms(&cluster, REGION)?, true).await?;
    replicate(&cluster, REGION, OTHER, &key).await?;
    cluster.kmsctl(&["--context", REGION, "rotation", "rotate-now", &key])?;
    let records = history(&cluster, OTHER, &key, &["CreateKey", "RotateKey"]).await?;
    assert_eq!(records[0]["serviceEventDetails"]["rotationType"], "ON_DEMAND");
    let rotations = search(
        &cluster,
        REGION,
        &["--on", &arn(REGION, &key), "--event", "RotateKey"],
    )?;
    assert_eq!(rotations.len(), 1);
    cluster.kmsctl(&["--context", REGION, "rotation", "enable", &key])?;
    history(
        &cluster,
        OTHER,
        &key,
        &["CreateKey", "RotateKey", "SynchronizeMultiRegionKey"],
    )
    .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn records_match_the_cloudtrail_format() -> anyhow::Result<()> {
    let cluster = TestCluster::make("audit_records", &[REGION], 1, |_| ()).await?;
    let node = &cluster.nodes()[0];
    let config = cluster.node(node).config();
    std::fs::write(
        &config,
        std::fs::read_to_string(&config)? + "\n[audit]\nkeep_days = 3650\n",
    )?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    let Some(imported) = run_python(&cluster, "audit_records.py", &[REGION], 2 * SETTLED).await? else {
        skipped(SKIP_LABEL, "CONCORD_PYTHON is not set");
        return Ok(());
    };
    let rotated = create_key(&mut any_kms(&cluster, REGION)?, false).await?;
    cluster.kmsctl(&["rotation", "enable", &rotated])?;
    move_clock(&cluster, node, 2 * DAY_MS)?;
    let events = [
        "CreateKey",
        "GetParametersForImport",
        "ImportKeyMaterial",
        "DeleteExpiredKeyMaterial",
    ];
    history(&cluster, REGION, imported.trim(), &events).await?;
    move_clock(&cluster, node, 366 * DAY_MS)?;
    until("the automatic rotation", SETTLED, || async {
        let found = search(&cluster, REGION, &["--on", &rotated, "--event", "RotateKey"])?;
        anyhow::ensure!(
            found.len() == 1 && found[0]["serviceEventDetails"]["rotationType"] == "AUTOMATIC",
            "{found:?}"
        );
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}
