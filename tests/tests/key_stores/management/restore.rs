//! A restored region's key stores start disconnected, and decrypt old ciphertexts once they are connected.

use super::Scene;
use kms_harness::calls::{SETTLED, describe, encrypt};
use kms_harness::hsm_region::{REGION, refusal};
use kms_harness::ledger::decrypt;
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::softhsm::PIN;
use kms_harness::wait::{until, until_true};

/// One HSM key is deleted after the backup, so connecting puts it back into the HSMs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restored_key_stores_are_disconnected_and_then_decrypt() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::start("key_store_restore").await? else {
        return Ok(());
    };
    scene.create_stores(PIN).await?;
    scene.connect("vault").await?;
    scene.connect("outer").await?;
    let mut samples = Vec::new();
    for options in [&["vault"][..], &["vault"], &["outer", "--xks-key-id", "first"]] {
        let key = scene.create_key(options).await?;
        let encrypted = until("a ciphertext", SETTLED, || async {
            encrypt(&mut scene.region.kms()?, &key, key.as_bytes()).await
        });
        let ciphertext = encrypted.await?;
        samples.push((key, ciphertext));
    }
    let backup = scene
        .region
        .cluster
        .folder()
        .join("region.backup")
        .display()
        .to_string();
    scene.kmsctl(&["backup", "create", "--out", &backup])?;
    scene.kmsctl(&["keys", "schedule-deletion", &samples[0].0, "--days", "7"])?;
    scene.end_waiting_periods().await?;
    wait_for_objects(&scene, 1).await?;

    let cluster = &mut scene.region.cluster;
    cluster.kill_all(&cluster.nodes())?;
    let first = plan_first(cluster, REGION)?;
    scene.region.append_config(&scene.config)?;
    let (logins, requests) = (scene.region.hsms.a.login_attempts(), scene.proxy.requests().len());
    restore_on(&scene.region.cluster, REGION, &first, ["--from", &backup]).await?;

    let error = scene.refusal(6, &["key-stores", "connect", "outer"]);
    assert!(error.contains("is fenced"), "{error}");
    scene.kmsctl(&["region", "unfence", "--yes"])?;
    for store in ["vault", "outer"] {
        assert_eq!(
            scene.kmsctl(&["key-stores", "describe", store])?["ConnectionState"],
            "DISCONNECTED"
        );
    }
    let mut kms = scene.region.kms()?;
    for (key, ciphertext) in &samples {
        assert_eq!(describe(&mut kms, key).await?.key_state, "Unavailable");
        assert_eq!(
            refusal(decrypt(&mut kms, ciphertext).await),
            "KMSInvalidStateException"
        );
    }

    let status = scene.region.cluster.kmsctl(&["key-stores", "status", "vault"])?;
    let prompt = scene.refusal(2, &["key-stores", "connect", "vault"]);
    for warning in [&status, &prompt] {
        let names = |index: usize| warning.contains(&samples[index].0);
        assert!(
            warning.contains("restored from a backup") && names(0) && names(1) && !names(2),
            "{warning}"
        );
    }
    assert_eq!(scene.region.hsms.a.key_names().len(), 1);
    assert_eq!(
        (scene.region.hsms.a.login_attempts(), scene.proxy.requests().len()),
        (logins, requests)
    );

    scene.connect("vault").await?;
    scene.connect("outer").await?;
    for (key, ciphertext) in &samples {
        let decrypted = until("the plaintext", SETTLED, || async {
            decrypt(&mut scene.region.kms()?, ciphertext).await
        });
        assert_eq!(decrypted.await?, key.as_bytes());
    }
    wait_for_objects(&scene, 2).await?;
    // The warning ends with the first connection.
    scene.kmsctl(&["key-stores", "disconnect", "vault"])?;
    scene.kmsctl(&["key-stores", "connect", "vault"])?;
    scene.region.passed();
    Ok(())
}

async fn wait_for_objects(scene: &Scene, count: usize) -> anyhow::Result<()> {
    let hsms = [&scene.region.hsms.a, &scene.region.hsms.b];
    until_true(&format!("each HSM to hold {count} keys"), SETTLED, || async {
        hsms.iter().all(|hsm| hsm.key_names().len() == count)
    })
    .await
}
