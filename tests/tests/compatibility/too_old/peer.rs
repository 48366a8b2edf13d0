//! Two regions are upgraded, and the third is forgotten.

use super::{EAST, OLD_RELEASES, UPGRADE_STEP, assert_mentions, expect_upgrade_advice};
use anyhow::ensure;
use kms_harness::calls::{SETTLED, any_kms, create_key, describe, encrypt, kmsctl_json, replicate};
use kms_harness::cluster::Cluster;
use kms_harness::ledger::decrypt;
use kms_harness::names::NodeName;
use kms_harness::releases::{released_binary, restart_with_binary, start_released};
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use kms_proto::kms::v1::RotateKeyOnDemandRequest;

const OLD: &str = THREE_REGIONS[1];
const THIRD: &str = THREE_REGIONS[2];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn old_peer_is_not_taken_for_dead_and_catches_up() -> anyhow::Result<()> {
    for (release, level) in OLD_RELEASES {
        // The first level has no council.
        forget_a_region(release, level > 1).await?;
    }
    Ok(())
}

async fn forget_a_region(release: &str, has_council: bool) -> anyhow::Result<()> {
    let Some(packed) = released_binary(release) else {
        return Ok(());
    };
    let cluster = TestCluster::make("old_peer", &THREE_REGIONS, 1, |_| ()).await?;
    let upgrade = async |region| {
        restart_with_binary(&cluster, &NodeName::new(region, 1), &cluster.binaries().kmsd).await
    };
    start_released(&cluster, &packed, &cluster.nodes())?;
    cluster.bring_up().await?;
    if has_council {
        until("the council", SETTLED, || async {
            cluster.kmsctl(&["--context", EAST, "council", "form"])
        })
        .await?;
    }
    let mut keys = Vec::new();
    for (primary, replica) in [(EAST, OLD), (OLD, EAST)] {
        let key = create_key(&mut any_kms(&cluster, primary)?, true).await?;
        replicate(&cluster, primary, replica, &key).await?;
        keys.push((key, primary, replica));
    }

    upgrade(EAST).await?;
    upgrade(THIRD).await?;
    expect_upgrade_advice(&cluster, OLD).await?;
    let refused = cluster
        .kmsctl(&[
            "--context",
            EAST,
            "region",
            "check-restart",
            "1",
            "--allow-outage",
        ])
        .unwrap_err();
    assert_mentions(refused, &format!("{UPGRADE_STEP} {OLD}"));

    // Nothing is known about what the old region needs, so `recover` must not find nothing to do.
    let plan = cluster.kmsctl(&["recover", "--dry-run"])?;
    assert_mentions(plan, &format!("upgrade {OLD}"));
    assert_mentions(
        cluster.kmsctl(&["recover", "--yes"]).unwrap_err(),
        "exit status: 10",
    );

    // Each side rotates a key, whose new material then waits in its outbox.
    let mut materials = Vec::new();
    for (key, primary, replica) in &keys {
        materials.push(current_material(&cluster, primary, key).await?);
        let request = RotateKeyOnDemandRequest { key_id: key.clone() };
        // The call may report that the replica has not confirmed it.
        drop(any_kms(&cluster, primary)?.rotate_key_on_demand(request).await);
        wait_for_outbox(&cluster, primary, replica).await?;
    }
    until("the old region to show the upgrade step", SETTLED, || async {
        let shown = kmsctl_json(&cluster, OLD, &["replication", "status"])?;
        ensure!(shown.to_string().contains(UPGRADE_STEP), "{shown}");
        Ok(())
    })
    .await?;

    // Neither side takes the other for dead.
    if has_council {
        for (at, lost) in [(EAST, OLD), (OLD, EAST)] {
            let promote = [
                "--context",
                at,
                "disaster",
                "promote",
                "--lost",
                lost,
                "--to",
                THIRD,
                "--yes",
            ];
            assert_mentions(cluster.kmsctl(&promote).unwrap_err(), "--although-it-answers");
        }
    }

    upgrade(OLD).await?;
    for ((key, primary, replica), before) in keys.iter().zip(&materials) {
        until("the rotation to complete", SETTLED, || async {
            ensure!(current_material(&cluster, primary, key).await? != *before);
            Ok(())
        })
        .await?;
        let ciphertext = encrypt(&mut any_kms(&cluster, primary)?, key, b"kept").await?;
        assert_eq!(
            decrypt(&mut any_kms(&cluster, replica)?, &ciphertext).await?,
            b"kept"
        );
    }
    until("status to pass", SETTLED, || async {
        cluster.kmsctl(&["status"])
    })
    .await?;
    cluster.passed();
    Ok(())
}

async fn current_material(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<Option<String>> {
    let metadata = describe(&mut any_kms(cluster, region)?, key).await?;
    Ok(metadata.current_key_material_id)
}

async fn wait_for_outbox(cluster: &Cluster, region: &str, peer: &str) -> anyhow::Result<()> {
    until(&format!("a record for {peer}"), SETTLED, || async {
        let shown = kmsctl_json(cluster, region, &["replication", "status"])?;
        let mut outboxes = shown["Peers"].as_array().into_iter().flatten();
        ensure!(
            outboxes.any(|outbox| outbox["Region"] == peer && outbox["OutboxDepth"].as_u64() > Some(0)),
            "{shown}"
        );
        Ok(())
    })
    .await
}
