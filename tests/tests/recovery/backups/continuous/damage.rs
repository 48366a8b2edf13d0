//! The region finds and repairs whatever would keep its stored files from restoring it.

use super::{LOST, Scene, lose_all_disks, offline, reported};
use kms_harness::calls::{SETTLED, any_kms, create_key, kmsctl_json};
use kms_harness::continuous_backup::{stored_files, toggle_mount, wait_until_proved, wait_until_restorable};
use kms_harness::faults::DAY_MS;
use kms_harness::metrics::gauge;
use kms_harness::s3::S3Server;
use kms_harness::s3_proxy::{Refusal, S3Proxy};
use kms_harness::seals::{add_passphrase, add_shamir, assert_fails, remove, seal, text};
use kms_harness::test_cluster::rounds;
use kms_harness::wait::{until, until_true};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Returns the newest backup, or a segment in the middle of its chain.
async fn needed_file(scene: &mut Scene, extension: &str) -> anyhow::Result<PathBuf> {
    scene.use_new_key().await?;
    let file = stored_files(&scene.folder, extension)?.pop().unwrap();
    scene.use_new_key().await?;
    Ok(file)
}

fn flip_bit(file: &Path) -> std::io::Result<()> {
    let mut bytes = fs::read(file)?;
    *bytes.iter_mut().nth_back(200).unwrap() ^= 1;
    fs::write(file, bytes)
}

async fn in_bucket(test: &str) -> anyhow::Result<Option<(Scene, S3Proxy, S3Server)>> {
    let Some(server) = S3Server::start(test).await? else {
        return Ok(None);
    };
    let proxy = S3Proxy::start(&server).await?;
    let mut scene = Scene::plan(test, 1).await?;
    scene.sections.clone_from(&proxy.sections);
    Ok(Some((scene.start().await?, proxy, server)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn emptied_segment_loses_neither_earlier_nor_later_keys() -> anyhow::Result<()> {
    let mut scene = Scene::plan("emptied", 1).await?.start().await?;
    fs::write(needed_file(&mut scene, "segment").await?, "")?;
    scene.use_new_key().await?;
    wait_until_restorable(&scene.cluster, LOST).await?;
    scene.restores().await
}

/// Each mishap follows a rehearsal, so the next one is an hour away.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn inspection_repairs_resized_and_missing_files() -> anyhow::Result<()> {
    let mut since = Instant::now();
    let mut scene = Scene::plan("inspection", 1).await?.start().await?;
    let mishaps = [
        ("segment", Some(100)),
        ("backup", None),
        ("segment", None),
        ("backup", Some(1 << 20)),
    ];
    for (extension, length) in &mishaps[..rounds(2, 4)] {
        wait_until_proved(&scene.cluster, LOST, since).await?;
        let file = needed_file(&mut scene, extension).await?;
        since = Instant::now();
        match length {
            Some(length) => fs::File::options().write(true).open(file)?.set_len(*length)?,
            None => fs::remove_file(file)?,
        }
        wait_until_restorable(&scene.cluster, LOST).await?;
    }
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn rehearsal_repairs_flipped_bits_and_is_shown_to_operators() -> anyhow::Result<()> {
    let mut scene = Scene::plan("rehearsal", 1).await?;
    scene.sections += "rehearse_every_s = 1";
    let mut scene = scene.start().await?;
    for extension in ["segment", "backup"] {
        flip_bit(&needed_file(&mut scene, extension).await?)?;
        wait_until_restorable(&scene.cluster, LOST).await?;
    }
    wait_until_proved(&scene.cluster, LOST, Instant::now()).await?;
    assert!(scene.cluster.kmsctl(&["status"])?.contains("; restore tested "));
    assert!(kmsctl_json(&scene.cluster, LOST, &["status"])?["Regions"][0]["RestoreProofAgeS"].is_u64());
    let age = || {
        gauge(
            &scene.cluster,
            &scene.cluster.nodes()[0],
            "kms_backup_proof_age_seconds",
        )
    };
    until_true("the metric", SETTLED, || async {
        age().is_ok_and(f64::is_finite)
    })
    .await?;
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn new_keys_wait_while_the_bucket_refuses_reads() -> anyhow::Result<()> {
    let Some((mut scene, proxy, _server)) = in_bucket("write-only").await? else {
        return Ok(());
    };
    proxy.refuse(Refusal::ReadsOf(String::new()));
    let key = scene.held_back_key().await?;
    scene
        .expect(
            "object_store_failing",
            "AccessDenied",
            "warning",
            "check the permissions",
        )
        .await?;
    scene.restart_after(|| Ok(())).await?;
    reported(&scene.cluster, "restore_unproved", "no running node").await?;

    // No full backup can repair this.
    proxy.refuse(Refusal::ReadsOf(".backup".to_owned()));
    scene
        .expect("backup_damaged", "AccessDenied", "failing", "create --to-store")
        .await?;
    proxy.refuse(Refusal::None);
    scene.use_key(&key).await?;
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn inspection_repairs_one_unreadable_object() -> anyhow::Result<()> {
    let since = Instant::now();
    let Some((mut scene, proxy, _server)) = in_bucket("unreadable").await? else {
        return Ok(());
    };
    wait_until_proved(&scene.cluster, LOST, since).await?;
    let listed = kmsctl_json(&scene.cluster, LOST, &["backup", "list"])?;
    proxy.refuse(Refusal::LostData(format!(
        "/{:020}-",
        listed["Histories"][0]["LastIndex"].as_u64().unwrap()
    )));
    wait_until_proved(&scene.cluster, LOST, Instant::now()).await?;
    scene.use_new_key().await?;
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restore_outlasts_throttling_and_ignores_foreign_objects() -> anyhow::Result<()> {
    let Some((mut scene, proxy, server)) = in_bucket("throttled").await? else {
        return Ok(());
    };
    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    for name in ["your%09notes", "test-us-east-1-log/your%09folder/notes"] {
        server
            .request("PUT", &format!("/concord/backups/{name}"), &[], "x")
            .await?;
    }
    proxy.refuse(Refusal::SlowDownUntil(Instant::now() + Duration::from_secs(3)));
    offline(&scene.cluster, "restore", &["--from-newest"])?;
    scene.check_restored().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_dated_in_the_future_does_not_stop_a_restore() -> anyhow::Result<()> {
    let mut scene = Scene::plan("future", 1).await?.start().await?;
    scene.move_clock(2 * DAY_MS).await?;
    scene.cluster.kmsctl(&["backup", "create", "--to-store"])?;
    scene.move_clock(0).await?;
    scene.use_new_key().await?;
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn seal_is_removed_only_once_a_remaining_one_opens_the_store() -> anyhow::Result<()> {
    let mut scene = Scene::plan("last-seal", 1).await?.start().await?;
    let away = scene.folder.with_extension("away");
    fs::rename(&scene.folder, &away)?;
    let passphrase = format!(
        "--passphrase-file={}",
        add_passphrase(&scene.cluster, LOST, "spoken")?.display()
    );
    let newest = stored_files(&away, "backup")?.pop().unwrap();
    assert_fails(
        offline(&scene.cluster, "verify-backup", &[text(&newest), &passphrase]),
        &["cannot decrypt"],
    );
    assert_fails(
        remove(&scene.cluster, LOST, "file"),
        &["opens a stored backup", "--compromised"],
    );
    assert!(
        seal(
            &scene.cluster,
            LOST,
            &["remove", "file", "--compromised", "--dry-run"]
        )?
        .contains("can be removed")
    );

    fs::rename(away, &scene.folder)?;
    until("the removal", SETTLED, || async {
        remove(&scene.cluster, LOST, "file")
    })
    .await?;
    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    offline(&scene.cluster, "restore", &["--from-newest", &passphrase])?;
    scene.cluster.start_all()?;
    until("the node to unseal", SETTLED, || async {
        seal(&scene.cluster, LOST, &["unseal", &passphrase])
    })
    .await?;
    scene.check_restored().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn long_chain_gets_a_full_backup_that_displaces_no_other() -> anyhow::Result<()> {
    let mut scene = Scene::plan("long-chain", 1).await?;
    scene.sections += "keep = 1";
    let scene = scene.start().await?;
    let first = stored_files(&scene.folder, "backup")?;
    let since = Instant::now();
    scene.move_clock(600_000).await?;
    let mut kms = any_kms(&scene.cluster, LOST)?;
    for _ in 0..2_100 {
        create_key(&mut kms, false).await?;
    }
    until_true("a full backup", 3 * SETTLED, || async {
        stored_files(&scene.folder, "backup").unwrap() != first
    })
    .await?;
    wait_until_proved(&scene.cluster, LOST, since).await?;
    scene.cluster.kmsctl(&["backup", "create", "--to-store"])?;
    assert!(first[0].exists());
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn shares_of_a_new_root_key_do_not_count_for_older_backups() -> anyhow::Result<()> {
    let scene = Scene::plan("rotated-seal", 1).await?.start().await?;
    toggle_mount(&scene.folder)?;
    let key_file = scene.cluster.folder().join("new-root.key");
    seal(
        &scene.cluster,
        LOST,
        &["rotate", "--yes", "--key-file-out", text(&key_file)],
    )?;
    seal(
        &scene.cluster,
        LOST,
        &["rotate", "--resume", "--key-file", text(&key_file)],
    )?;
    let shares = add_shamir(&scene.cluster, LOST, "recovery")?;
    let mut test = vec!["test", "recovery"];
    test.extend(shares.iter().flat_map(|share| ["--share-file", text(share)]));
    seal(&scene.cluster, LOST, &test)?;
    let check = || seal(&scene.cluster, LOST, &["remove", "file", "--dry-run"]);
    assert_fails(check(), &["opens a stored backup"]);

    toggle_mount(&scene.folder)?;
    until("a backup under the new root key", SETTLED, || async { check() }).await?;
    scene.restores().await
}
