//! The trail of a node that has left the region is kept if it can be read, and reported as lost otherwise.

use super::{REGION, SOON, findings, search};
use kms_harness::calls::{SETTLED, create_key, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::replacement::remove_node;
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::Value;
use std::fs;

fn trails(cluster: &Cluster) -> anyhow::Result<Vec<Value>> {
    let report = kmsctl_json(cluster, REGION, &["audit", "verify"])?;
    Ok(report["Trails"].as_array().unwrap().clone())
}

fn acknowledge(cluster: &Cluster, node: &str) -> anyhow::Result<String> {
    cluster.kmsctl(&["audit", "acknowledge-loss", node, "--reason", "INC-7", "--yes"])
}

/// Exports the trails, and verifies the file with the region's current public key.
fn verify_export(cluster: &Cluster, name: &str, options: &[&str]) -> anyhow::Result<()> {
    let out = cluster.folder().join(name).display().to_string();
    let report = kmsctl_json(
        cluster,
        REGION,
        &[&["audit", "export", "--out", &out], options].concat(),
    )?;
    let newest = report["Trails"].as_array().unwrap().last().unwrap();
    let key = newest["SignedBy"][0].as_str().unwrap();
    cluster
        .kmsctl(&[&["audit", "verify", &out, "--signed-by", key], options].concat())
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn history_survives_removal_and_restore() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("audit_former", &[REGION], 3).await?;
    let nodes = cluster.nodes_of(REGION);
    let mut keys = Vec::new();
    for node in &nodes {
        keys.push(create_key(&mut cluster.kms(node)?, false).await?);
    }
    let creations = |cluster: &Cluster| -> anyhow::Result<Vec<usize>> {
        let found = search(cluster, REGION, &["--event", "CreateKey"])?;
        let count = |key: &String| {
            found
                .iter()
                .filter(|record| record.to_string().contains(key))
                .count()
        };
        Ok(keys.iter().map(count).collect())
    };

    // Node 1 handles its own removal, and node 2 keeps its trail.
    remove_node(&cluster, &nodes[0]).await?;
    cluster.kill(&nodes[0])?;
    cluster.forget_node(&nodes[0])?;
    cluster.region_ready(REGION).await?;
    assert_eq!(creations(&cluster)?, [1, 1, 1]);
    let former_key = trails(&cluster)?[0]["SignedBy"].clone();
    assert_eq!(trails(&cluster)?.len(), 3);
    verify_export(&cluster, "removed.jsonl", &[])?;
    verify_export(&cluster, "partial.jsonl", &["--without", "us-east-1/1"])?;
    assert!(
        acknowledge(&cluster, "1")
            .unwrap_err()
            .to_string()
            .contains("exit status: 2")
    );

    // The region is restored from node 2. Node 3 is lost.
    cluster.same_state_hash(REGION, SETTLED).await?;
    let survivor = cluster.node(&nodes[1]).data().display().to_string();
    cluster.kill_all(&nodes[1..])?;
    let first = plan_first(&mut cluster, REGION)?;
    restore_on(&cluster, REGION, &first, ["--from-survivor", &survivor]).await?;
    assert_eq!(creations(&cluster)?, [1, 1, 0]);
    until("the loss to be reported", SOON, || async {
        let found = findings(&cluster)?;
        let is_lost = found.contains("exit status: 3") && found.contains("lost with its disk: us-east-1/3");
        anyhow::ensure!(is_lost, "{found}");
        Ok(())
    })
    .await?;
    acknowledge(&cluster, "3")?;
    let kept = trails(&cluster)?;
    let signers: Vec<bool> = kept.iter().map(|trail| trail["SignedBy"] == former_key).collect();
    assert_eq!(signers, [true, true, false], "{kept:?}");
    verify_export(&cluster, "restored.jsonl", &[])?;

    // Deleting a copy is tampering, which cannot be acknowledged.
    cluster.stop(&first)?;
    fs::remove_dir_all(cluster.node(&first).data().join("audit/former/1"))?;
    cluster.start(&first)?;
    until("the deleted copy to be reported", SOON, || async {
        let found = findings(&cluster)?;
        anyhow::ensure!(
            found.contains("exit status: 8") && found.contains("us-east-1/1, line"),
            "{found}"
        );
        Ok(())
    })
    .await?;
    assert!(
        acknowledge(&cluster, "1")
            .unwrap_err()
            .to_string()
            .contains("exit status: 2")
    );
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_from_a_backup_reports_the_trails_as_lost() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("audit_restored", &[REGION], 1).await?;
    let file = cluster.folder().join("backup").display().to_string();
    cluster.kmsctl(&["backup", "create", "--out", &file])?;
    cluster.kill_all(&cluster.nodes())?;
    let first = plan_first(&mut cluster, REGION)?;
    restore_on(&cluster, REGION, &first, ["--from", &file]).await?;
    let found = findings(&cluster)?;
    assert!(
        found.contains("exit status: 3") && found.contains("lost with its disk: us-east-1/1"),
        "{found}"
    );
    acknowledge(&cluster, "1")?;
    assert_eq!(findings(&cluster)?, "");
    let note = search(&cluster, REGION, &["--event", "LossAcknowledged"])?.remove(0);
    assert_eq!(note["serviceEventDetails"]["reason"], "INC-7");
    cluster.passed();
    Ok(())
}
