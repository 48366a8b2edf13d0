//! The audit trail has a record of each rehearsal of a restore.

use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, kmsctl_json};
use kms_harness::continuous_backup::{configure, in_folder, stored_files};
use kms_harness::names::NodeName;
use kms_harness::operators::Person;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::Value;
use std::fs;

const REGION: &str = "us-east-1";

fn newest(cluster: &TestCluster, outcome: &str) -> anyhow::Result<Value> {
    let listed = kmsctl_json(cluster, REGION, &["backup", "rehearsals"])?;
    let mut rows = listed["Rehearsals"].as_array().into_iter().flatten();
    rows.find(|row| row["Outcome"] == outcome)
        .cloned()
        .with_context(|| listed.to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successful_and_failed_rehearsals_are_listed_after_a_restart() -> anyhow::Result<()> {
    let cluster = TestCluster::make("rehearsals", &[REGION], 1, |_| ()).await?;
    let store = cluster.folder().join("store");
    configure(&cluster, &format!("{}rehearse_every_s = 1", in_folder(&store)?))?;
    cluster.bring_up().await?;

    let restored = until("a rehearsal", SETTLED, || async { newest(&cluster, "restored") }).await?;
    assert!(restored["LogIndex"].as_u64() > Some(0), "{restored}");

    // An inspection may find the damage first and repair it, so each attempt damages the newest backup.
    let failed = until("a failed rehearsal", SETTLED, || async {
        let backup = stored_files(&store, "backup")?.pop().context("no backup")?;
        let mut bytes = fs::read(&backup)?;
        bytes
            .iter_mut()
            .rev()
            .skip(200)
            .take(8)
            .for_each(|byte| *byte = 0);
        fs::write(&backup, bytes)?;
        newest(&cluster, "failed")
    })
    .await?;
    assert!(
        failed["Problem"].is_string() && failed["Keys"].is_null(),
        "{failed}"
    );

    let node = NodeName::new(REGION, 1);
    cluster.kill(&node)?;
    cluster.start(&node)?;
    cluster.region_ready(REGION).await?;

    let auditor = Person::new(&cluster, "auditor", "audrey")?;
    let csv = auditor.run("backup rehearsals --csv")?;
    for row in [&restored, &failed] {
        ensure!(csv.contains(row["EventId"].as_str().context("no id")?), "{csv}");
    }
    auditor.run("keys inventory")?;
    let viewer = Person::new(&cluster, "viewer", "vera")?;
    for report in ["backup rehearsals", "keys inventory"] {
        viewer.fail(report, 4, "auditor")?;
    }

    cluster.passed();
    Ok(())
}
