//! Restores to a point in time, and from an archived log that is damaged.

use super::{LOST, PAGE, lose_all_disks, offline, start_requiring, start_restored};
use crate::recovery::backups::run;
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, describe, encrypt, reported};
use kms_harness::continuous_backup::{in_folder, stored_files, wait_until_covered};
use kms_harness::imports::{import, prepare_import};
use kms_harness::ledger::{decrypt, within};
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::DeleteImportedKeyMaterialRequest;
use std::fs;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restore_to_an_earlier_time_undoes_a_deletion_of_material() -> anyhow::Result<()> {
    let mut cluster = TestCluster::make("point-in-time", &[LOST], 1, |_| ()).await?;
    let sections = in_folder(&cluster.folder().join("backups"))?;
    start_requiring(&cluster, &sections).await?;
    let mut kms = any_kms(&cluster, LOST)?;
    let request = prepare_import(kms.clone(), &[7; 32]).await?;
    let key_id = request.key_id.clone();
    import(&mut kms, request).await?;
    wait_until_covered(&cluster, LOST).await?;
    let ciphertext = encrypt(&mut kms, &key_id, b"kept").await?;
    let before = jiff::Timestamp::now().to_string();
    // Log entries are dated in milliseconds.
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    let later = create_key(&mut kms, false).await?;
    let mistake = DeleteImportedKeyMaterialRequest {
        key_id: key_id.clone(),
        ..Default::default()
    };
    kms.delete_imported_key_material(within(mistake, CALL)).await?;
    assert!(decrypt(&mut kms, &ciphertext).await.is_err());
    wait_until_covered(&cluster, LOST).await?;
    cluster.kmsctl(&["backup", "create", "--to-store"])?;

    // The preview runs beside the serving node.
    let config = cluster.node(&cluster.nodes()[0]).config().display().to_string();
    let page = PAGE
        .replace("/etc/concord/kmsd.toml", &config)
        .replace("2027-01-31T09:30:00Z", &before);
    until("the archived log to reach the new backup", SETTLED, || async {
        let preview = run(&cluster, &page, "## Undoing a mistake").await?;
        anyhow::ensure!(
            preview.contains(&later) && !preview.contains("Warning"),
            "{preview}"
        );
        Ok(())
    })
    .await?;
    lose_all_disks(&mut cluster, &sections)?;
    let restore =
        |arguments: &[&str]| offline(&cluster, "restore", &[&["--from-newest"], arguments].concat());
    assert_fails(
        restore(&["--until", &before]),
        &["nothing was restored", "add --yes"],
    );
    assert_fails(
        restore(&["--until", "2020-01-01T00:00:00Z"]),
        &["no backup from before"],
    );
    assert_fails(
        restore(&["--until-index", "999999"]),
        &["before log index 999999"],
    );
    assert!(restore(&["--until", &before, "--yes"])?.contains(&later));
    assert_fails(
        start_restored(&cluster).await.map(|()| String::new()),
        &["apply or discard each item"],
    );

    // There is no audit archive, so the deletion is known only from the discarded log.
    let report = reported(&cluster, "lost_revocations", "1 item").await?;
    let is_failing = |problem: &serde_json::Value| {
        problem["Code"] == "lost_revocations" && problem["Severity"] == "failing"
    };
    assert!(report["Problems"].as_array().unwrap().iter().any(is_failing));
    let revocations = |words: &[&str]| cluster.kmsctl(&[&["disaster", "revocations"], words].concat());
    let listed = revocations(&["list"])?;
    assert!(
        listed.contains("Disable key") && listed.contains(&key_id),
        "{listed}"
    );
    assert_fails(revocations(&["apply", "1", "2"]), &["no lost revocation 2"]);
    let unconfirmed = revocations(&["discard", "1"]).unwrap_err();
    assert!(unconfirmed.to_string().contains("add --yes"), "{unconfirmed}");
    revocations(&["discard", "1", "--yes"])?;
    assert!(revocations(&["list"])?.contains("no lost revocations"));
    cluster.kmsctl(&["region", "unfence", "--yes"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    assert_eq!(decrypt(&mut kms, &ciphertext).await?, b"kept");
    assert!(describe(&mut kms, &later).await.is_err());

    // The restored region is backed up promptly, so a second restore follows its history and not the old one.
    let newest = create_key(&mut kms, false).await?;
    wait_until_covered(&cluster, LOST).await?;
    let second = encrypt(&mut kms, &newest, b"kept").await?;
    lose_all_disks(&mut cluster, &sections)?;
    offline(&cluster, "restore", &["--from-newest"])?;
    start_restored(&cluster).await?;
    for ciphertext in [ciphertext, second] {
        assert_eq!(
            decrypt(&mut any_kms(&cluster, LOST)?, &ciphertext).await?,
            b"kept"
        );
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_truncated_altered_or_swapped_segment_is_reported() -> anyhow::Result<()> {
    let mut cluster = TestCluster::make("segments", &[LOST], 1, |_| ()).await?;
    let folder = cluster.folder().join("backups");
    let sections = in_folder(&folder)?;
    start_requiring(&cluster, &sections).await?;
    let mut covered = Vec::new();
    for _ in 0..3 {
        create_key(&mut any_kms(&cluster, LOST)?, false).await?;
        covered.push(wait_until_covered(&cluster, LOST).await?);
    }
    lose_all_disks(&mut cluster, &sections)?;
    let backup = stored_files(&folder, "backup")?[0].display().to_string();
    let segments = stored_files(&folder, "segment")?;
    let ending_at = |index: u64| {
        segments
            .iter()
            .find(|path| path.to_string_lossy().contains(&format!("/{index:020}-")))
            .unwrap()
    };
    let (target, usable) = (ending_at(covered[1]), covered[0].to_string());
    let intact = fs::read(target)?;
    let mut altered = intact.clone();
    altered[intact.len() - 200] ^= 1;
    for (contents, words) in [
        (None, "are missing"),
        (Some(intact[..intact.len() - 1].to_vec()), "is truncated"),
        (Some(Vec::new()), "not a Concord KMS log segment"),
        (Some(altered), "is corrupt"),
        (
            Some(fs::read(ending_at(covered[2]))?),
            "another segment than its name says",
        ),
        (Some(fs::read(&backup)?), "not a Concord KMS log segment"),
    ] {
        contents.map_or_else(|| fs::remove_file(target), |contents| fs::write(target, contents))?;
        let expected = [words, &format!("--until-index {usable}")];
        assert_fails(
            offline(&cluster, "restore", &["--from", &backup, "--replay"]),
            &expected,
        );
        let verify = |index: &str| offline(&cluster, "verify-backup", &[&backup, "--until-index", index]);
        assert_fails(verify(&covered[1].to_string()), &expected);
        let partial = verify(&usable)?;
        assert!(
            partial.contains("decrypted 1 key") && partial.contains(words),
            "{partial}"
        );
    }
    fs::write(target, intact)?;
    assert!(offline(&cluster, "verify-backup", &[&backup, "--replay"])?.contains("decrypted 3 keys"));
    assert_fails(
        offline(&cluster, "restore", &["--from", &backup]),
        &["3 key materials that would be lost", "--although-behind"],
    );
    let named = offline(&cluster, "restore", &["--from", &backup, "--although-behind"])?;
    assert!(
        named.contains("with 0 keys") && named.contains("has newer changes"),
        "{named}"
    );
    cluster.passed();
    Ok(())
}
