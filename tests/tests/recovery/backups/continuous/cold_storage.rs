//! A region that restarts and cannot read its backups writes a new one, so that no new key waits for an operator.

use super::buckets::plan;
use super::{LOST, Scene, lose_all_disks, offline, start_restored};
use kms_harness::calls::SETTLED;
use kms_harness::continuous_backup::{configure, progress};
use kms_harness::s3_proxy::{Refusal, S3Proxy};
use kms_harness::wait::until;
use std::time::Instant;

/// Moves the objects whose names have this end to cold storage while the nodes are stopped, and uses a new key.
async fn restart_with_cold(scene: &mut Scene, proxy: &S3Proxy, suffix: &'static str) -> anyhow::Result<()> {
    let cool = || {
        proxy.refuse(Refusal::None);
        proxy.change_rules(|rules| {
            rules.cold_before = Some(Instant::now());
            rules.cold_suffix = suffix;
        });
        Ok(())
    };
    scene.restart_after(cool).await?;
    scene.use_new_key().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn cold_backups_are_replaced_before_and_after_a_restore() -> anyhow::Result<()> {
    let Some((scene, proxy, _server)) = plan("cold-backups", 3).await? else {
        return Ok(());
    };
    let mut scene = scene.start().await?;
    for suffix in [".backup", ""] {
        restart_with_cold(&mut scene, &proxy, suffix).await?;
    }

    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    offline(&scene.cluster, "restore", &["--from-newest"])?;
    start_restored(&scene.cluster).await?;
    scene.use_new_key().await?;
    for suffix in [".backup", ""] {
        restart_with_cold(&mut scene, &proxy, suffix).await?;
    }
    scene.restores().await
}

/// With the marker in cold storage too, only the backup's name shows that the store is the region's own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn cold_backup_without_a_segment_is_replaced() -> anyhow::Result<()> {
    let Some((mut scene, proxy, _server)) = plan("cold-chain", 1).await? else {
        return Ok(());
    };
    proxy.refuse(Refusal::WritesOf(".segment".to_owned()));
    configure(&scene.cluster, &scene.sections)?;
    scene.cluster.bring_up().await?;
    until("the backup to cover the log", SETTLED, || async {
        let (_, report) = progress(&scene.cluster, &scene.cluster.leader(LOST).await?).await?;
        anyhow::ensure!(report.covered_index > 0, "{report:?}");
        Ok(())
    })
    .await?;

    restart_with_cold(&mut scene, &proxy, "").await?;
    scene.cluster.kmsctl(&["backup", "require", "on"])?;
    scene.restores().await
}
