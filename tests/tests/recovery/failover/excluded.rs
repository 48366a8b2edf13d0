//! Rotation while an unreachable replica is excluded.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn rotation_completes_without_excluded_replica_which_catches_up() -> anyhow::Result<()> {
    let cluster = TestCluster::start("excluded", &THREE_REGIONS, 1).await?;
    let keys = keys_everywhere(&cluster, 3).await?;
    let mut here = any_kms(&cluster, LOST)?;
    cluster.kill_all(&cluster.nodes_of(THIRD))?;
    for key in keys.keys() {
        let request = RotateKeyOnDemandRequest { key_id: key.clone() };
        here.rotate_key_on_demand(within(request, CALL)).await?;
    }
    let exclude = |region: &str| {
        let response = cluster.kmsctl(&[
            "--context",
            LOST,
            "--output",
            "json",
            "replication",
            "exclude",
            region,
        ])?;
        anyhow::Ok(serde_json::from_str::<Value>(&response)?)
    };
    let rotated = |key: String| {
        let cluster = &cluster;
        async move {
            let shown = cluster.kmsctl(&["--context", LOST, "--output", "json", "rotation", "list", &key])?;
            anyhow::ensure!(shown.contains("ON_DEMAND"), "{shown}");
            anyhow::Ok(())
        }
    };
    let some = keys.keys().next().context("there are keys")?;
    until(
        "the rotations to wait for the dead region only",
        SETTLED,
        || async {
            let status = cluster.kmsctl(&["--context", LOST, "--output", "json", "replication", "status"])?;
            let status: Value = serde_json::from_str(&status)?;
            let keys = status["Keys"].as_array().context("a list")?;
            let waits = |key: &Value| key["RotationBlockedBy"] == serde_json::json!([THIRD]);
            anyhow::ensure!(keys.iter().all(waits), "{status}");
            Ok(())
        },
    )
    .await?;
    assert!(
        rotated(some.clone()).await.is_err(),
        "a rotation waits for all replicas"
    );
    let gauges = || {
        let names = [
            "kms_rotations_blocked",
            "kms_replicas_excluded",
            "kms_replication_lag_seconds",
        ];
        names.map(|name| gauge(&cluster, &NodeName::new(LOST, 1), name).unwrap())
    };
    assert_eq!(gauges()[..2], [3.0, 0.0]);
    assert_eq!(exclude(THIRD)?["Excluded"], keys.len());
    assert_eq!(gauges()[..2], [0.0, 3.0]);
    assert_ne!(gauges()[2], 0.0);
    let status = cluster.kmsctl(&["--context", LOST, "replication", "status"])?;
    assert!(status.contains("Updating, excluded"), "{status}");
    let mut ciphertexts = Vec::new();
    for key in keys.keys() {
        until("the rotation to complete", SETTLED, || rotated(key.clone())).await?;
        ciphertexts.push(encrypt(&mut here, key, b"after the rotation").await?);
    }
    let named = format!("111122223333/{some}");
    let alone = cluster.kmsctl(&["--context", LOST, "replication", "exclude", SUCCESSOR, &named]);
    let alone = alone.unwrap_err().to_string();
    assert!(
        alone.contains("eu-west-1 is the only other region that holds"),
        "{alone}"
    );

    for node in cluster.nodes_of(THIRD) {
        cluster.start(&node)?;
    }
    cluster.region_ready(THIRD).await?;
    let there = any_kms(&cluster, THIRD)?;
    for ciphertext in &ciphertexts {
        let decrypted = || {
            let mut there = there.clone();
            async move { decrypt(&mut there, ciphertext).await }
        };
        until("the replica to catch up", SETTLED, decrypted).await?;
    }
    // Once the replica has caught up, its exclusion ends and the other replica can be excluded.
    until("the exclusion to end", SETTLED, || async {
        cluster.kmsctl(&["--context", LOST, "replication", "exclude", SUCCESSOR, &named])
    })
    .await?;
    cluster.passed();
    Ok(())
}
