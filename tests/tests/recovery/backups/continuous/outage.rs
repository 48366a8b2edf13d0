//! The region while its backup store is down, unsuitable, or ahead of it.

use super::{LOST, offline, reported, start_requiring};
use crate::recovery::backups::rotate;
use kms_harness::calls::{CALL, any_kms, create_key, describe, encrypt};
use kms_harness::client::Kms;
use kms_harness::continuous_backup::{in_bucket, in_folder, wait_until_covered};
use kms_harness::crypto_calls::{create, encrypt_with, key_of, mac, public_key, refusal};
use kms_harness::ledger::{decrypt, within};
use kms_harness::metrics::gauge;
use kms_harness::replacement::purge_logs;
use kms_harness::restore::keep_backups;
use kms_harness::s3::S3Server;
use kms_harness::scratch::copy_folder;
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_proto::kms::v1::GenerateDataKeyRequest;
use std::fs;
use std::time::{Duration, Instant};

/// Generates and decrypts a data key, and returns the id of the material that was used.
async fn material_in_use(kms: &mut Kms, key_id: &str) -> anyhow::Result<Option<String>> {
    let request = GenerateDataKeyRequest {
        key_id: key_id.to_owned(),
        number_of_bytes: Some(32),
        ..Default::default()
    };
    let generated = kms.generate_data_key(within(request, CALL)).await?.into_inner();
    assert_eq!(
        decrypt(kms, &generated.ciphertext_blob).await?,
        generated.plaintext
    );
    Ok(Some(generated.key_material_id))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn existing_keys_work_and_new_keys_wait_while_the_store_is_down() -> anyhow::Result<()> {
    let Some(mut server) = S3Server::start("an outage of the backup store").await? else {
        return Ok(());
    };
    let cluster = TestCluster::make("store-down", &[LOST], 1, |_| ()).await?;
    start_requiring(&cluster, &in_bucket(&server, "backups")).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let existing = create_key(&mut kms, false).await?;
    wait_until_covered(&cluster, LOST).await?;
    let first = material_in_use(&mut kms, &existing).await?;

    server.stop()?;
    let outage_ends = Instant::now() + Duration::from_secs(rounds(0, 60) as u64);
    rotate(&cluster, LOST, &existing).await?;
    let new = create_key(&mut kms, false).await?;
    let signing = create(&mut kms, key_of("ECC_NIST_P256", "SIGN_VERIFY"))
        .await?
        .key_id;
    let hmac = create(&mut kms, key_of("HMAC_256", "GENERATE_VERIFY_MAC"))
        .await?
        .key_id;
    loop {
        assert_eq!(material_in_use(&mut kms, &existing).await?, first);
        for refused in [
            refusal(encrypt_with(&mut kms, &new, "SYMMETRIC_DEFAULT", b"x").await),
            refusal(public_key(&mut kms, &signing).await),
            refusal(mac(&mut kms, &hmac, "HMAC_SHA_256", b"x").await),
        ] {
            assert_eq!(refused.exception, "KeyUnavailableException");
            assert!(refused.message.contains("backup store"), "{refused:?}");
        }
        if Instant::now() >= outage_ends {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let report = reported(&cluster, "keys_await_backup", "lacks 4 new key materials").await?;
    assert!(
        report["Regions"][0]["BackupLagMs"].as_u64() > Some(10_000),
        "{report:#}"
    );
    reported(&cluster, "object_store_failing", "continuous backup").await?;
    assert!(gauge(&cluster, &cluster.nodes()[0], "kms_backup_lag_seconds")? > 0.0);

    server.restart().await?;
    wait_until_covered(&cluster, LOST).await?;
    encrypt(&mut kms, &new, b"x").await?;
    let current = describe(&mut kms, &existing).await?.current_key_material_id;
    assert!(current != first && material_in_use(&mut kms, &existing).await? == current);

    // An operator can accept the risk instead of waiting.
    server.stop()?;
    let urgent = create_key(&mut kms, false).await?;
    cluster.kmsctl(&["backup", "require", "off", "--yes"])?;
    encrypt(&mut kms, &urgent, b"x").await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_cannot_be_required_without_a_suitable_store() -> anyhow::Result<()> {
    let cluster = TestCluster::start("unsuitable", &[LOST], 1).await?;
    let require = || cluster.kmsctl(&["backup", "require", "on"]);
    assert_fails(require(), &["no [backup] section"]);
    keep_backups(&cluster, &cluster.nodes()[0], "")?;
    cluster.region_ready(LOST).await?;
    assert_fails(require(), &["create_folder = false"]);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn region_on_an_old_disk_does_not_write_over_newer_changes() -> anyhow::Result<()> {
    let cluster = TestCluster::make("store-ahead", &[LOST], 1, |_| ()).await?;
    start_requiring(&cluster, &in_folder(&cluster.folder().join("backups"))?).await?;
    let (node, old) = (cluster.nodes()[0].clone(), cluster.folder().join("old"));
    let restart = async |change: &dyn Fn() -> anyhow::Result<()>| {
        cluster.stop(&node)?;
        change()?;
        cluster.start(&node)?;
        cluster.region_ready(LOST).await
    };
    let data = cluster.node(&node).data();
    restart(&|| copy_folder(&data, &old)).await?;
    for _ in 0..3 {
        create_key(&mut any_kms(&cluster, LOST)?, false).await?;
    }
    wait_until_covered(&cluster, LOST).await?;
    let survivor = offline(
        &cluster,
        "restore",
        &["--from-survivor", &old.display().to_string()],
    );
    assert_fails(survivor, &["that this disk lacks", "--although-behind"]);

    restart(&|| Ok(fs::remove_dir_all(&data).and_then(|()| fs::rename(&old, &data))?)).await?;
    reported(&cluster, "fenced", "old copies").await?;
    // The fence does not depend on the log entries that showed the rollback.
    purge_logs(&cluster, LOST).await?;
    restart(&|| Ok(())).await?;
    reported(&cluster, "fenced", "old copies").await?;
    assert!(offline(&cluster, "verify-backup", &["--newest"])?.contains("decrypted 3 keys"));
    cluster.passed();
    Ok(())
}
