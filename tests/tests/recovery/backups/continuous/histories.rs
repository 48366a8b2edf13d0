//! A second installation or a practice restore meets the region's store.

use super::{LOST, Scene, lose_all_disks, offline, reported, start_restored};
use kms_harness::calls::{SETTLED, kmsctl_json};
use kms_harness::continuous_backup::{configure, stored_files, toggle_mount, wait_until_covered};
use kms_harness::faults::DAY_MS;
use kms_harness::restore::plan_first;
use kms_harness::seals::{assert_fails, text};
use kms_harness::wait::until_true;
use std::fs;

/// Plans a region with the same names and the same store as `first`.
async fn beside(first: &Scene) -> anyhow::Result<Scene> {
    let mut second = Scene::plan("beside", 1).await?;
    second.sections.clone_from(&first.sections);
    Ok(second)
}

/// Restores a copy with the settings of `production`, but does not start it.
pub(super) async fn restore_copy(production: &mut Scene) -> anyhow::Result<Scene> {
    let mut copy = beside(production).await?;
    let root_key = |scene: &Scene| scene.cluster.folder().join(LOST).join("root.key");
    fs::copy(root_key(production), root_key(&copy))?;
    plan_first(&mut copy.cluster, LOST)?;
    configure(&copy.cluster, &copy.sections)?;
    offline(&copy.cluster, "restore", &["--from-newest"])?;
    Ok(copy)
}

fn relations(scene: &Scene) -> anyhow::Result<Vec<String>> {
    let listed = kmsctl_json(&scene.cluster, LOST, &["backup", "list"])?;
    let histories = listed["Histories"].as_array().unwrap().iter();
    let mut relations: Vec<_> = histories
        .map(|history| history["Relation"].as_str().unwrap().to_owned())
        .collect();
    relations.sort();
    Ok(relations)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn second_installation_needs_a_takeover_and_deletes_nothing() -> anyhow::Result<()> {
    let mut first = Scene::plan("first", 1).await?.start().await?;
    let mut second = beside(&first).await?;
    configure(&second.cluster, &format!("{}keep = 1", second.sections))?;
    second.cluster.bring_up().await?;
    assert_fails(
        second.cluster.kmsctl(&["backup", "create", "--to-store"]),
        &["another installation"],
    );
    second
        .expect(
            "backup_store_conflict",
            "another installation",
            "warning",
            "adopt --take-over",
        )
        .await?;
    assert_fails(second.cluster.kmsctl(&["backup", "adopt"]), &["--take-over"]);
    assert_fails(
        second.cluster.kmsctl(&["backup", "adopt", "--take-over"]),
        &["any of its keys may be lost", "--yes"],
    );
    assert_eq!(relations(&second)?, ["other"]);
    first.use_new_key().await?;

    let kept = stored_files(&first.folder, "backup")?;
    second
        .cluster
        .kmsctl(&["backup", "adopt", "--take-over", "--yes"])?;
    second.use_new_key().await?;
    let key = first.held_back_key().await?;
    first
        .expect(
            "backup_store_conflict",
            "another installation",
            "failing",
            "adopt --take-over",
        )
        .await?;

    // The second installation's retention deletes its own first backup, and no other.
    let own = stored_files(&first.folder, "backup")?.pop().unwrap();
    second.move_clock(3 * DAY_MS).await?;
    until_true("the deletion", SETTLED, || async { !own.exists() }).await?;
    assert!(kept.iter().all(|file| file.exists()));
    second.cluster.passed();

    first
        .cluster
        .kmsctl(&["backup", "adopt", "--take-over", "--yes"])?;
    first.use_key(&key).await?;
    assert_eq!(relations(&first)?, ["abandoned", "own"]);
    first.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn practice_restore_beside_a_busy_region_writes_nothing() -> anyhow::Result<()> {
    let mut production = Scene::plan("busy", 1).await?.start().await?;
    let copy = restore_copy(&mut production).await?;
    let later = production.use_new_key().await?;
    start_restored(&copy.cluster).await?;
    copy.held_back_key().await?;
    copy.expect(
        "backup_store_conflict",
        "copy of this region",
        "failing",
        "a store of its own",
    )
    .await?;
    assert!(
        copy.cluster
            .kmsctl(&["backup", "adopt", "--take-over", "--dry-run"])?
            .contains(&later)
    );

    production.use_new_key().await?;
    assert_eq!(relations(&production)?, ["own"]);
    copy.cluster.passed();
    production.restores().await
}

/// The copy cannot tell an idle region from a lost one, so it uses the store until that region objects.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn idle_region_takes_its_store_back_from_a_practice_restore() -> anyhow::Result<()> {
    let mut production = Scene::plan("idle", 1).await?.start().await?;
    let node = production.cluster.node(&production.cluster.nodes()[0]);
    node.signal(nix::sys::signal::Signal::SIGSTOP)?;
    let mut copy = restore_copy(&mut production).await?;
    start_restored(&copy.cluster).await?;
    let practice_key = copy.use_new_key().await?;
    let practice_backup = stored_files(&production.folder, "backup")?.pop().unwrap();

    node.signal(nix::sys::signal::Signal::SIGCONT)?;
    production.cluster.region_ready(LOST).await?;
    let real_key = production.use_new_key().await?;
    copy.held_back_key().await?;
    copy.cluster.passed();

    // A restore asks for a review if another history was written last, and the copy wrote until it was stopped.
    production.use_new_key().await?;
    production
        .expect(
            "backup_store_conflict",
            "also has history",
            "warning",
            "adopt --take-over",
        )
        .await?;

    lose_all_disks(&mut production.cluster, &production.sections)?;
    let restore = |arguments: &[&str]| offline(&production.cluster, "restore", arguments);
    assert_fails(
        restore(&["--from", text(&practice_backup), "--replay"]),
        &[&real_key, "--although-behind"],
    );
    assert_fails(restore(&["--from-newest"]), &[&practice_key, "--although-behind"]);
    assert!(restore(&["--from-newest", "--although-behind"])?.contains(&practice_key));

    // The operator has decided, so the next restore does not ask again.
    start_restored(&production.cluster).await?;
    wait_until_covered(&production.cluster, LOST).await?;
    assert_eq!(relations(&production)?, ["abandoned", "ancestor", "own"]);
    production.restores().await
}

/// The restore cannot compare its file with the store, so the restored region does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_restored_without_its_store_does_not_supersede_newer_keys() -> anyhow::Result<()> {
    let mut scene = Scene::plan("store-returns", 1).await?.start().await?;
    let file = scene.cluster.folder().join("manual.backup");
    scene
        .cluster
        .kmsctl(&["backup", "create", "--out", text(&file)])?;
    let later = scene.use_new_key().await?;
    lose_all_disks(&mut scene.cluster, "")?;
    offline(
        &scene.cluster,
        "restore",
        &["--from", text(&file), "--although-behind"],
    )?;
    configure(&scene.cluster, &scene.sections)?;
    start_restored(&scene.cluster).await?;
    let listed = scene.cluster.kmsctl(&["disaster", "revocations", "list"])?;
    assert!(
        listed.contains("could not check the whole backup store"),
        "{listed}"
    );
    assert_fails(
        scene
            .cluster
            .kmsctl(&["disaster", "revocations", "apply", "--all"]),
        &["could not be applied"],
    );
    scene
        .expect(
            "backup_store_conflict",
            "belongs to history",
            "failing",
            "adopt --take-over",
        )
        .await?;
    assert!(
        scene
            .cluster
            .kmsctl(&["backup", "adopt", "--take-over", "--dry-run"])?
            .contains(&later)
    );
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn running_region_does_not_claim_a_wrongly_mounted_store() -> anyhow::Result<()> {
    let mut owner = Scene::plan("owner", 1).await?.start().await?;
    let stranger = Scene::plan("stranger", 1).await?.start().await?;
    std::os::unix::fs::symlink(&owner.folder, stranger.folder.with_extension("hidden"))?;
    toggle_mount(&stranger.folder)?;
    reported(&stranger.cluster, "backup_store_conflict", "another installation").await?;
    stranger.held_back_key().await?;
    stranger.cluster.passed();
    owner.use_new_key().await?;
    // The stranger may have uploaded one segment before it read the marker.
    owner
        .cluster
        .kmsctl(&["backup", "adopt", "--take-over", "--yes"])?;
    owner.restores().await
}
