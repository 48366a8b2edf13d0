//! A node on an old copy of its disk is detected, stopped and never restarted. A current disk is never
//! mistaken for a copy.

use std::path::Path;

use kms_storage::StorageError;
use tokio::time::Duration;

use super::proposals::{create_key, write};
use super::region::{TestRegion, open_disk, try_open_disk};
use super::timing::{finishes, long_timeouts, short_deadline, until};
use crate::{RaftSettings, Role};

/// Settings that raise the boot count every 50 ms.
fn fast() -> RaftSettings {
    RaftSettings {
        boot_count_interval_ms: 50,
        ..long_timeouts()
    }
}

pub(super) fn copy_folder(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Builds a region of three in which a stopped follower's disk has been replaced by an older copy. The
/// original is moved to the folder `true`. Returns the region, the follower, and the original's boot count.
async fn region_with_an_old_copy() -> (TestRegion, u64, u64) {
    let mut region = TestRegion::of_with(3, fast()).await;
    let copied = region.follower().await;
    let (disk, copy) = (region.path(copied), region.folder.path().join("copy"));
    region.kill(copied).await;
    copy_folder(&disk, &copy).unwrap();
    let node = region.start(copied).await;
    let begun_at = node.status().boot_count;
    until("the original disk's boot count rises", || {
        (node.status().boot_count >= begun_at + 3).then_some(())
    })
    .await;
    let applied = write(&node, &create_key(1)).await;
    region.converge(applied.log_index).await;
    let reached = node.status().boot_count;
    drop(node);
    region.kill(copied).await;
    std::fs::rename(&disk, region.folder.path().join("true")).unwrap();
    std::fs::rename(&copy, &disk).unwrap();
    (region, copied, reached)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_on_old_disk_copy_stops_and_cannot_restart() {
    let (mut region, copied, reached) = region_with_an_old_copy().await;
    let node = region.start(copied).await;
    let reason = finishes("the node on the old copy stops", node.stopped()).await;
    assert!(reason.contains("old copy"), "{reason}");
    assert_eq!(node.status().role, Role::Stopped);
    assert!(
        node.status().boot_count < reached,
        "the copy overtook the original's boot count"
    );
    assert!(node.read(short_deadline()).await.is_err());
    assert!(node.propose(&create_key(2), short_deadline()).await.is_err());
    drop(node);
    region.kill(copied).await;
    // Try often enough that the copy's boot count would have overtaken the original's.
    for _ in 0..=reached {
        let opened = try_open_disk(&region.path(copied), copied).await;
        assert!(matches!(opened, Err(StorageError::Superseded { .. })));
    }
    // The original disk is accepted again, although its copy ran in between.
    std::fs::remove_dir_all(region.path(copied)).unwrap();
    std::fs::rename(region.folder.path().join("true"), region.path(copied)).unwrap();
    let node = region.start(copied).await;
    let applied = write(&node, &create_key(3)).await;
    region.converge(applied.log_index).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_disk_copy_does_not_raise_its_boot_count() {
    let (mut region, copied, _) = region_with_an_old_copy().await;
    region.cut_off(copied);
    let node = region.start(copied).await;
    let before = node.status().boot_count;
    // Twenty intervals.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(node.status().boot_count, before);
    region.heal();
    let reason = finishes("the node on the old copy stops", node.stopped()).await;
    assert!(reason.contains("old copy"), "{reason}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outdated_or_unauthentic_rejection_does_not_stop_a_node() {
    let region = TestRegion::of(3).await;
    let (node, other) = (region.node(1), region.node(2));
    let (local, refuser) = (
        &node.inner_for_test().core.local,
        &other.inner_for_test().core.local,
    );
    let earlier = local.header(2);
    node.inner_for_test().raise_boot_count_for_test().await;
    let present = local.header(2);
    // A delayed rejection of this disk's previous boot count.
    let late = refuser.stale_boot_rejection(&earlier, present.boot_count);
    local.handle_rejection(2, refuser.store_id(), &late).await;
    // A rejection from a store that is not the member's.
    let seen = present.boot_count + 5;
    let rejection = refuser.stale_boot_rejection(&present, seen);
    local
        .handle_rejection(2, kms_storage::StoreId([9; 16]), &rejection)
        .await;
    // A rejection in the name of another node.
    local.handle_rejection(3, refuser.store_id(), &rejection).await;
    // A rejection from a disk that is itself an old copy.
    let mut old = rejection.clone();
    if let Some(header) = &mut old.header {
        header.boot_count = 0;
    }
    local.handle_rejection(2, refuser.store_id(), &old).await;
    // A rejection that cites a count lower than this node's own.
    let lower = refuser.stale_boot_rejection(&present, present.boot_count - 1);
    local.handle_rejection(2, refuser.store_id(), &lower).await;
    assert!(!local.is_superseded());
    write(&node, &create_key(1)).await;
    // The same rejection stops the node when it comes from the right member and store.
    local.handle_rejection(2, refuser.store_id(), &rejection).await;
    assert!(local.is_superseded());
    assert!(node.stopped().await.contains("node 2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_node_is_accepted_with_a_higher_boot_count() {
    let mut region = TestRegion::of_with(3, fast()).await;
    let away = region.follower().await;
    for _ in 0..3 {
        region.kill(away).await;
        drop(open_disk(&region.path(away), away).await);
        let node = region.start(away).await;
        let before = node.status().boot_count;
        until("its count rises: a peer has accepted it", || {
            (node.status().boot_count > before + 1).then_some(())
        })
        .await;
        assert_eq!(node.status().stopped, None);
    }
    let applied = write(&region.node(away), &create_key(1)).await;
    region.converge(applied.log_index).await;
}
