//! Break-glass failover between two regions. Neither has a majority alone, so two operators must approve.

use super::*;
use kms_harness::faults::move_clock;
use kms_harness::operators::{add_operator, become_operator, two_operators};

/// Declares `lost` lost with the approval of two operators.
fn break_glass(cluster: &Cluster, here: &str, lost: &str) -> anyhow::Result<Value> {
    let promote = ["disaster", "promote", "--lost", lost, "--although-it-answers"];
    two_operators(cluster, here, &promote)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn split_brain_is_settled_and_every_ciphertext_decrypts() -> anyhow::Result<()> {
    let cluster = TestCluster::start("glass", &[LOST, SUCCESSOR], 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    add_operator(&cluster)?;

    // Each region is the primary of one key and has a replica of the other.
    let mut keys = Vec::new();
    for (home, other) in [(LOST, SUCCESSOR), (SUCCESSOR, LOST)] {
        let key = create_key(&mut any_kms(&cluster, home)?, true).await?;
        until("ReplicateKey to succeed", SETTLED, || {
            replicate(&cluster, home, other, &key)
        })
        .await?;
        enabled(&cluster, other, &key).await?;
        keys.push(key);
    }
    links.cut_off(LOST);
    let refused = disaster(
        &cluster,
        SUCCESSOR,
        &["promote", "--lost", LOST, "--yes", "--although-it-answers"],
    );
    let refused = refused.unwrap_err().to_string();
    assert!(
        refused.contains("not a majority") && refused.contains("--break-glass"),
        "{refused}"
    );
    // Split brain: each region takes over the other's key and rotates both keys.
    let mut ciphertexts = Vec::new();
    for (here, there) in [(SUCCESSOR, LOST), (LOST, SUCCESSOR)] {
        break_glass(&cluster, here, there)?;
        let mut kms = any_kms(&cluster, here)?;
        for key in &keys {
            assert_eq!(primary(&cluster, here, key).await?, here);
            let request = RotateKeyOnDemandRequest { key_id: key.clone() };
            kms.rotate_key_on_demand(within(request, CALL)).await?;
            until("the rotation to complete", SETTLED, || async {
                let list = ["--context", here, "--output", "json", "rotation", "list", key];
                let shown = cluster.kmsctl(&list)?;
                anyhow::ensure!(shown.contains("ON_DEMAND"), "{shown}");
                Ok(())
            })
            .await?;
            ciphertexts.push(encrypt(&mut kms, key, b"on one side").await?);
        }
    }

    links.repair(LOST);
    until("the split brain to be reported", SETTLED, || async {
        let shown = disaster(&cluster, SUCCESSOR, &["status"])?;
        anyhow::ensure!(
            shown["Losses"]["Unsettled"] == serde_json::json!([LOST]),
            "{shown}"
        );
        Ok(())
    })
    .await?;
    let settle = ["settle", "--keep", SUCCESSOR, "--yes"];
    let early = disaster(&cluster, LOST, &settle).unwrap_err().to_string();
    assert!(early.contains("has not declared us-east-1 lost"), "{early}");
    break_glass(&cluster, SUCCESSOR, LOST)?;
    disaster(&cluster, LOST, &settle)?;
    for region in [LOST, SUCCESSOR] {
        for key in &keys {
            until("both sides to agree", SETTLED, || async {
                let primary = primary(&cluster, region, key).await?;
                anyhow::ensure!(
                    primary == SUCCESSOR,
                    "{region} reports {primary} as the primary of {key}"
                );
                Ok(())
            })
            .await?;
        }
        for ciphertext in &ciphertexts {
            until("ciphertexts of both sides to decrypt", SETTLED, || async {
                decrypt(&mut any_kms(&cluster, region)?, ciphertext).await
            })
            .await?;
        }
    }
    // If one region is permanently lost, the other can dismiss and unpair it, to make way for new regions.
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    break_glass(&cluster, SUCCESSOR, LOST)?;
    let dismiss = [
        "--context",
        SUCCESSOR,
        "--output",
        "json",
        "council",
        "dismiss",
        LOST,
        "--yes",
        "--break-glass",
    ];
    become_operator(&cluster, "operator")?;
    let requested: Value = serde_json::from_str(&cluster.kmsctl(&dismiss)?)?;
    let approval = requested["Approval"].as_str().context("an approval")?;
    become_operator(&cluster, "olga")?;
    let node = NodeName::new(SUCCESSOR, 1);
    for ahead_ms in [16 * 60_000, 0] {
        cluster.stop(&node)?;
        move_clock(&cluster, &node, ahead_ms)?;
        cluster.start(&node)?;
        cluster.region_ready(SUCCESSOR).await?;
        if ahead_ms > 0 {
            let late = cluster.kmsctl(&[&dismiss[..], &[approval]].concat()).unwrap_err();
            assert!(late.to_string().contains("older than 15 minutes"), "{late}");
        }
    }
    // It takes a few seconds to detect that the region is unreachable.
    let left = until("the lost region to be dismissed", SETTLED, || async {
        cluster.kmsctl(&[&dismiss[..], &[approval]].concat())
    })
    .await?;
    let left: Value = serde_json::from_str(&left)?;
    let members = left["Council"]["Members"].as_array().context("a list")?;
    assert_eq!(members.len(), 1, "{left}");
    until("the region to be unpaired", SETTLED, || async {
        cluster.kmsctl(&["--context", SUCCESSOR, "region", "unpair", LOST, "--yes"])
    })
    .await?;
    cluster.passed();
    Ok(())
}
