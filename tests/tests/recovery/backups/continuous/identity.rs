//! A store covers the log only if it is the region's own, and the nodes share it.

use super::{LOST, Scene, reported, start_requiring};
use kms_harness::calls::{SETTLED, any_kms, create_key};
use kms_harness::continuous_backup::{
    configure, in_folder, progress, stored_files, toggle_mount, wait_until_covered,
};
use kms_harness::names::NodeName;
use kms_harness::releases::{released_binary, start_released};
use kms_harness::replacement::{lead, wait_for_leader};
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::append_config;
use kms_harness::wait::until_true;
use std::fs;
use std::path::PathBuf;

/// Gives each node a backup folder of its own.
fn configure_mount_points(scene: &Scene) -> anyhow::Result<()> {
    for node in scene.cluster.nodes() {
        append_config(&scene.cluster, &node, &in_folder(&mount_point(scene, &node))?)?;
    }
    Ok(())
}

fn mount_point(scene: &Scene, node: &NodeName) -> PathBuf {
    scene.cluster.node(node).folder.join("mounted")
}

fn mount_shared_folder(scene: &Scene) -> anyhow::Result<()> {
    for node in scene.cluster.nodes() {
        let path = mount_point(scene, &node);
        std::os::unix::fs::symlink(&scene.folder, path.with_extension("hidden"))?;
        toggle_mount(&path)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backups_cannot_be_required_until_the_nodes_share_their_folder() -> anyhow::Result<()> {
    let mut scene = Scene::plan("own-disks", 3).await?;
    configure_mount_points(&scene)?;
    scene.cluster.bring_up().await?;
    assert_fails(
        scene.cluster.kmsctl(&["backup", "require", "on"]),
        &["still not required"],
    );
    scene
        .expect("backup_store_local", "does not find", "warning", "Mount the same")
        .await?;

    mount_shared_folder(&scene)?;
    wait_until_covered(&scene.cluster, LOST).await?;
    scene.cluster.kmsctl(&["backup", "require", "on"])?;

    // One follower without the mount, or one that is down, holds nothing back.
    let nodes = scene.cluster.nodes();
    lead(&scene.cluster, &nodes[0]).await?;
    toggle_mount(&mount_point(&scene, &nodes[2]))?;
    scene
        .expect(
            "backup_store_local",
            "but node 3 does not find",
            "warning",
            "Mount the same",
        )
        .await?;
    scene.use_new_key().await?;
    scene.cluster.kill(&nodes[2])?;
    scene.use_new_key().await?;
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn unshared_folders_of_release_2e288734_hold_keys_back_after_its_upgrade() -> anyhow::Result<()> {
    let Some(packed) = released_binary("2e288734") else {
        return Ok(());
    };
    let mut scene = Scene::plan("own-disks-12", 3).await?;
    configure_mount_points(&scene)?;
    start_released(&scene.cluster, &packed, &scene.cluster.nodes())?;
    scene.cluster.bring_up().await?;
    wait_until_covered(&scene.cluster, LOST).await?;
    scene.cluster.kmsctl(&["backup", "require", "on"])?;
    scene.use_new_key().await?;

    // Any other leader would find its folder empty, and report an unknown store.
    let writer = wait_for_leader(&scene.cluster, LOST).await?;
    scene.restart_after(|| Ok(())).await?;
    lead(&scene.cluster, &writer).await?;
    let key = scene.held_back_key().await?;
    scene
        .expect("backup_store_local", "does not find", "failing", "backup adopt")
        .await?;

    mount_shared_folder(&scene)?;
    scene.cluster.kmsctl(&["backup", "adopt"])?;
    scene.use_key(&key).await?;
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_a_store_on_the_data_disk_as_soon_as_backups_are_required() -> anyhow::Result<()> {
    let scene = Scene::plan("same-disk", 1).await?;
    start_requiring(&scene.cluster, &scene.sections).await?;

    let status = scene.cluster.kmsctl(&["status"])?;
    assert!(
        status.contains("keys may be lost (see backup_store_local)"),
        "{status}"
    );
    scene.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn new_keys_wait_until_a_lost_mount_returns_or_another_is_adopted() -> anyhow::Result<()> {
    let mut scene = Scene::plan("unmounted", 1).await?.start().await?;
    toggle_mount(&scene.folder)?;
    let key = scene.held_back_key().await?;
    scene
        .expect("backup_store_unknown", "not mounted", "failing", "backup adopt")
        .await?;
    assert_fails(
        scene.cluster.kmsctl(&["backup", "create", "--to-store"]),
        &["not mounted"],
    );
    assert!(stored_files(&scene.folder, "backup")?.is_empty());
    toggle_mount(&scene.folder)?;
    scene.use_key(&key).await?;
    scene
        .expect(
            "backup_store_local",
            "on the same disk",
            "warning",
            "another machine",
        )
        .await?;

    // The signed chain identifies a store that has lost only its marker.
    let marker = scene.folder.join("test-us-east-1-log/owner");
    fs::remove_file(&marker)?;
    scene.use_new_key().await?;

    toggle_mount(&scene.folder)?;
    assert!(
        scene
            .cluster
            .kmsctl(&["backup", "adopt"])?
            .contains("has adopted")
    );
    scene.use_new_key().await?;
    assert!(
        scene
            .cluster
            .kmsctl(&["backup", "adopt"])?
            .contains("has already adopted")
    );

    // The former store still has a marker of this incarnation.
    toggle_mount(&scene.folder)?;
    let key = scene.held_back_key().await?;
    toggle_mount(&scene.folder)?;
    scene.use_key(&key).await?;
    scene.cluster.stop_all()?;
    fs::remove_file(marker)?;
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn unknown_store_gets_optional_backups_but_covers_nothing() -> anyhow::Result<()> {
    let scene = Scene::plan("optional", 1).await?;
    configure(&scene.cluster, &scene.sections)?;
    scene.cluster.bring_up().await?;
    let node = wait_for_leader(&scene.cluster, LOST).await?;
    wait_until_covered(&scene.cluster, LOST).await?;
    toggle_mount(&scene.folder)?;
    create_key(&mut any_kms(&scene.cluster, LOST)?, false).await?;
    reported(&scene.cluster, "backup_store_unknown", "not mounted").await?;
    let covered = progress(&scene.cluster, &node).await?.1.covered_index;
    until_true("a backup", SETTLED, || async {
        !stored_files(&scene.folder, "backup").unwrap().is_empty()
    })
    .await?;

    scene.restart_after(|| Ok(())).await?;
    scene
        .expect("backup_store_unknown", "not mounted", "warning", "backup adopt")
        .await?;
    assert_eq!(progress(&scene.cluster, &node).await?.1.covered_index, covered);
    scene.cluster.passed();
    Ok(())
}
