//! A restart from the image, the snapshot or the log always yields the same state hash.

use super::proposals::{create_key, pulse, write, write_despite_elections};
use super::region::TestRegion;
use super::timing::{finishes, long_deadline, long_timeouts, short_deadline, until};
use crate::RaftSettings;
use crate::type_config::ProposalBytes;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn region_keeps_its_state_when_all_nodes_crash() {
    let mut region = TestRegion::of(3).await;
    let mut last = 0;
    for number in 1..=30 {
        last = write(&region.node(1 + number % 3), &create_key(number))
            .await
            .log_index;
    }
    region.converge(last).await;
    let hash = region.node(1).view().hash;
    for node_id in 1..=3 {
        region.kill(node_id).await;
    }
    // A restarted leader must win an election.
    region.settings = RaftSettings::default();
    for node_id in 1..=3 {
        region.start(node_id).await;
    }
    for node_id in 1..=3 {
        let view = region.node(node_id).read(long_deadline()).await.unwrap();
        assert_eq!(view.state.key_count(), 30);
        assert_eq!(view.hash, hash);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_is_rebuilt_when_the_image_is_missing_or_corrupt() {
    let mut region = TestRegion::of(1).await;
    for number in 1..=20 {
        write(&region.node(1), &create_key(number)).await;
    }
    region.node(1).trigger_snapshot(long_deadline()).await.unwrap();
    for number in 21..=25 {
        write(&region.node(1), &create_key(number)).await;
    }
    let before = region.node(1).view();
    for damage in ["gone", "rubbish"] {
        region.kill(1).await;
        let image = region.path(1).join("image");
        if image.exists() {
            std::fs::remove_dir_all(&image).unwrap();
        }
        std::fs::create_dir_all(&image).unwrap();
        if damage == "rubbish" {
            std::fs::write(image.join("db"), [0x5a; 10_000]).unwrap();
            std::fs::write(image.join("conf"), b"nonsense").unwrap();
        }
        region.start(1).await;
        let view = region.node(1).read(long_deadline()).await.unwrap();
        assert_eq!(view.state.key_count(), 25, "image {damage}");
        assert_eq!(view.hash, before.hash, "image {damage}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_survives_restart_after_snapshot_and_purge() {
    let settings = RaftSettings {
        snapshot_every_entries: 20,
        keep_entries: 5,
        ..long_timeouts()
    };
    let mut region = TestRegion::of_with(1, settings).await;
    for number in 1..=100 {
        write(&region.node(1), &create_key(number)).await;
    }
    let purged = until("the log is purged", || region.node(1).status().purged_index).await;
    assert!(region.node(1).status().snapshot_index >= Some(purged));
    let before = region.node(1).view();
    region.restart(1).await;
    let view = region.node(1).read(long_deadline()).await.unwrap();
    assert_eq!(view.state.key_count(), 100);
    assert_eq!(view.hash, before.hash);
    write(&region.node(1), &pulse(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_loses_no_writes() {
    let mut region = TestRegion::before_failover(3).await;
    region.allow_elections();
    for node_id in 1..=3u64 {
        region.restart(node_id).await;
        let applied = write_despite_elections(&region.node(node_id), &create_key(node_id)).await;
        region.converge(applied.log_index).await;
    }
    assert_eq!(region.node(1).view().state.key_count(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_stops_at_an_undecodable_entry() {
    let region = TestRegion::of(1).await;
    let node = region.node(1);
    let before = node.view();
    let unknown = ProposalBytes(vec![0xff; 10].into());
    let written = node.inner_for_test().core.raft.client_write(unknown).await;
    assert!(written.is_err());
    let reason = finishes("the node stops", node.stopped()).await;
    assert!(reason.contains("cannot be applied"), "{reason}");
    assert_eq!(node.view().hash, before.hash);
    let refused = node.propose(&pulse(1), short_deadline()).await;
    assert!(refused.is_err(), "{refused:?}");
}
