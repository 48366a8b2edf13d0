//! A requested snapshot leaves the archiver the entries that it needs.

use super::{LOST, Scene};
use kms_harness::calls::{any_kms, create_key};
use kms_harness::continuous_backup::stored_files;
use kms_proto::kms::v1::DisableKeyRequest;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn requested_snapshot_forces_no_full_backup() -> anyhow::Result<()> {
    let mut scene = Scene::plan("requested-snapshot", 3).await?.start().await?;
    let backups = stored_files(&scene.folder, "backup")?;
    let mut kms = any_kms(&scene.cluster, LOST)?;

    // Unlike a new key, this change waits up to a second for its segment.
    let key_id = create_key(&mut kms, false).await?;
    kms.disable_key(DisableKeyRequest { key_id }).await?;
    let changed = scene
        .cluster
        .status(&scene.cluster.leader(LOST).await?)
        .await?
        .applied_index;
    scene.cluster.kmsctl(&["region", "snapshot"])?;

    scene.use_new_key().await?;
    assert_eq!(stored_files(&scene.folder, "backup")?, backups);
    for node in scene.cluster.nodes() {
        let status = scene.cluster.status(&node).await?;
        assert!(
            status.snapshot_index >= changed && status.purged_index > 0,
            "{node}"
        );
    }
    scene.restores().await
}
