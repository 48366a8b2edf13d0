//! Every acknowledged key is in both HSMs, and stays there until it is deleted.

use anyhow::ensure;
use kms_harness::calls::{CALL, SETTLED, describe, encrypt, kmsctl_json};
use kms_harness::faults::{DAY_MS, move_clock};
use kms_harness::hsm_region::{HsmRegion, REGION, refusal};
use kms_harness::ledger::{decrypt, within};
use kms_harness::softhsm::{Fault, SoftHsm};
use kms_harness::wait::{until, until_true};
use kms_proto::kms::v1::{ListKeysRequest, ScheduleKeyDeletionRequest};
use serde_json::{Value, json};

/// A key's id, and a ciphertext of that id.
type Sample = (String, Vec<u8>);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn keys_survive_crashes_and_the_loss_of_either_hsm() -> anyhow::Result<()> {
    let Some(mut region) = HsmRegion::start("hsm-copies", 3).await? else {
        return Ok(());
    };
    let mut samples = Vec::new();
    for _ in 0..4 {
        let key = region.create_key().await?;
        let ciphertext = encrypt(&mut region.kms()?, &key, key.as_bytes()).await?;
        samples.push((key, ciphertext));
    }
    // The nodes reconnect without being asked to.
    region.restart(&region.cluster.nodes()).await?;
    region.wait_for_hsms(["UP", "UP"]).await?;

    either_hsm_suffices(&region, &samples).await?;
    let orphans = interrupted_creation_leaves_no_key(&mut region, samples.len()).await?;
    deleted_key_leaves_both_hsms(&region, &samples.pop().unwrap().0).await?;
    assert_eq!(list_orphans(&region)?, orphans, "orphans are never removed");
    wiped_hsm_is_refilled(&region, &samples).await?;
    disconnecting_ends_the_workers(&region, &samples).await?;
    region.passed();
    Ok(())
}

async fn all_decrypt_on_every_node(region: &HsmRegion, samples: &[Sample]) -> anyhow::Result<()> {
    for node in region.cluster.nodes() {
        let mut kms = region.cluster.kms(&node)?;
        for (key, ciphertext) in samples {
            assert_eq!(decrypt(&mut kms, ciphertext).await?, key.as_bytes());
        }
    }
    Ok(())
}

async fn either_hsm_suffices(region: &HsmRegion, samples: &[Sample]) -> anyhow::Result<()> {
    let (a, b) = (&region.hsms.a, &region.hsms.b);
    for (stopped, states) in [(a, ["DOWN", "UP"]), (b, ["UP", "DOWN"])] {
        stopped.inject(Fault::LostToken);
        // The first attempt comes before the nodes have noticed, and the second after.
        for _ in 0..2 {
            let refused = refusal(region.create_key().await);
            assert_eq!(refused, "CloudHsmClusterInvalidConfigurationException");
            all_decrypt_on_every_node(region, samples).await?;
            region.wait_for_hsms(states).await?;
        }
        stopped.heal();
        region.wait_for_hsms(["UP", "UP"]).await?;
    }
    assert_eq!(list_orphans(region)?, [] as [Value; 0]);
    Ok(())
}

fn list_orphans(region: &HsmRegion) -> anyhow::Result<Vec<Value>> {
    let listed = kmsctl_json(&region.cluster, REGION, &["key-stores", "orphans", "vault"])?;
    ensure!(listed["NotSearched"] == json!([]), "{listed:#}");
    Ok(listed["Objects"].as_array().cloned().unwrap_or_default())
}

/// Aborts a node after each step of CreateKey. Returns the orphans that this leaves.
async fn interrupted_creation_leaves_no_key(
    region: &mut HsmRegion,
    keys: usize,
) -> anyhow::Result<Vec<Value>> {
    let node = region.cluster.nodes().remove(2);
    let mut orphans = Vec::new();
    for (step, copies) in [
        ("Generated", 0),
        ("Stored(1)", 1),
        ("Stored(2)", 2),
        ("Verified", 2),
    ] {
        region.plant_fault(&format!("abort-hsm-key-{step}"));
        region.restart(std::slice::from_ref(&node)).await?;
        region.wait_for_hsms(["UP", "UP"]).await?;
        let created = region
            .cluster
            .kms(&node)?
            .create_key(within(region.key_request(), CALL))
            .await;
        assert!(created.is_err(), "{step}: {created:?}");
        region.cluster.node(&node).wait_gone(SETTLED)?;

        let listed = until("the other nodes to serve", SETTLED, || async {
            Ok(region
                .kms()?
                .list_keys(within(ListKeysRequest::default(), CALL))
                .await?)
        });
        assert_eq!(listed.await?.into_inner().keys.len(), keys, "{step}");
        let mut new = list_orphans(region)?;
        new.retain(|object| !orphans.contains(object));
        assert_eq!(new.len(), copies.min(1), "{step}: {new:?}");
        for object in &new {
            assert_eq!(object["Reason"], "NO_KEY");
            assert_eq!(object["Members"].as_array().unwrap().len(), copies, "{step}");
        }
        orphans.extend(new);
    }
    region.plant_fault("");
    region.restart(&[node]).await?;
    region.wait_for_hsms(["UP", "UP"]).await?;
    assert_eq!(
        region.hsms.a.key_names().len() + region.hsms.b.key_names().len(),
        2 * keys + 5
    );
    list_orphans(region)
}

fn holds(hsm: &SoftHsm, key: &str) -> bool {
    hsm.key_names().iter().any(|name| name.ends_with(key))
}

/// One HSM is down when the waiting period ends.
async fn deleted_key_leaves_both_hsms(region: &HsmRegion, key: &str) -> anyhow::Result<()> {
    let (a, b) = (&region.hsms.a, &region.hsms.b);
    let request = ScheduleKeyDeletionRequest {
        key_id: key.to_owned(),
        pending_window_in_days: Some(7),
    };
    region.kms()?.schedule_key_deletion(within(request, CALL)).await?;
    b.inject(Fault::LostToken);
    region.wait_for_hsms(["UP", "DOWN"]).await?;
    assert!(holds(a, key), "the key stays during the waiting period");

    // The waiting period starts at the first pulse, which may come after the clocks have moved.
    let days = std::cell::Cell::new(0);
    until("the key to be deleted", SETTLED, || async {
        days.set(days.get() + 1);
        for node in region.cluster.nodes() {
            move_clock(&region.cluster, &node, days.get() * DAY_MS / 8)?;
        }
        let described = describe(&mut region.kms()?, key).await;
        ensure!(
            described.is_err() && refusal(described) == "NotFoundException",
            "it still exists"
        );
        Ok(())
    })
    .await?;
    until_true("hsm-a to lose the key", SETTLED, || async { !holds(a, key) }).await?;
    assert!(holds(b, key));
    b.heal();
    until_true("hsm-b to lose the key", SETTLED, || async { !holds(b, key) }).await?;
    region.wait_for_hsms(["UP", "UP"]).await
}

async fn wiped_hsm_is_refilled(region: &HsmRegion, samples: &[Sample]) -> anyhow::Result<()> {
    let (a, b) = (&region.hsms.a, &region.hsms.b);
    a.wipe();
    until("the status to name the remedy", SETTLED, || async {
        let shown = region
            .cluster
            .kmsctl(&["--context", REGION, "key-stores", "status"])?;
        for node in 1..=3 {
            let start = format!("node {node}, hsm-a: ");
            let names_remedy = |line: &str| line.starts_with(&start) && line.contains("kmsd hsm prepare");
            ensure!(shown.lines().any(names_remedy), "{shown}");
        }
        Ok(())
    })
    .await?;
    all_decrypt_on_every_node(region, samples).await?;

    region.hsms.prepare();
    region.wait_for_hsms(["UP", "UP"]).await?;
    let names = a.key_names();
    assert_eq!(
        names.len(),
        samples.len(),
        "it holds the keys that exist, and no others: {names:?}"
    );
    assert!(
        samples.iter().all(|(key, _)| holds(a, key)),
        "it is filled before it serves"
    );
    b.inject(Fault::LostToken);
    all_decrypt_on_every_node(region, samples).await?;
    b.heal();
    Ok(())
}

async fn disconnecting_ends_the_workers(region: &HsmRegion, samples: &[Sample]) -> anyhow::Result<()> {
    let nodes = region.cluster.nodes();
    assert!(!region.workers(&nodes[0])?.is_empty());
    region.disconnect().await?;
    for node in &nodes {
        let refused = refusal(decrypt(&mut region.cluster.kms(node)?, &samples[0].1).await);
        assert_eq!(refused, "KMSInvalidStateException");
        until("the workers to end", SETTLED, || async {
            ensure!(region.workers(node)?.is_empty(), "{node} has workers");
            Ok(())
        })
        .await?;
    }
    // Every node serves as soon as the key store is reported as connected.
    region.begin_connecting().await?;
    region.wait_for_state("CONNECTED").await?;
    all_decrypt_on_every_node(region, samples).await
}
