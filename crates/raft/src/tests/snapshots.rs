//! A node that is behind the purged log catches up through a snapshot.

use std::fs;
use std::os::unix::fs::FileExt;

use super::proposals::{create_key, pulse, write};
use super::region::TestRegion;
use super::timing::{long_deadline, long_timeouts, until};
use crate::RaftSettings;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_behind_the_purged_log_receives_a_snapshot() {
    let settings = RaftSettings {
        snapshot_every_entries: 30,
        keep_entries: 5,
        ..long_timeouts()
    };
    let mut region = TestRegion::of_with(3, settings).await;
    let leader = region.leader().await;
    let away = region.follower().await;
    region.kill(away).await;
    for number in 1..=150 {
        write(&region.node(leader), &create_key(number)).await;
    }
    let missed = region.node(leader).view().applied_index().unwrap() - 100;
    until("the leader's log is purged", || {
        (region.node(leader).status().purged_index >= Some(missed)).then_some(())
    })
    .await;
    region.start(away).await;
    let applied = write(&region.node(leader), &pulse(1)).await;
    region.converge(applied.log_index).await;
    until("the node reports the snapshot", || {
        (region.node(away).status().snapshot_index >= Some(missed)).then_some(())
    })
    .await;
    // The installed snapshot survives a restart.
    region.restart(away).await;
    let view = region.node(away).read(long_deadline()).await.unwrap();
    assert_eq!(view.state.key_count(), 150);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn triggered_snapshot_purges_the_log() {
    let settings = RaftSettings {
        keep_entries: 5_000,
        ..long_timeouts()
    };
    let region = TestRegion::of_with(3, settings).await;
    let leader = region.leader().await;
    let mut written = 0;
    for number in 1..=20 {
        written = write(&region.node(leader), &create_key(number)).await.log_index;
    }
    region.converge(written).await;
    region
        .node(leader)
        .trigger_snapshot(long_deadline())
        .await
        .unwrap();
    let status = region.node(leader).status();
    assert!(status.snapshot_index >= Some(written), "{status:?}");
    assert!(status.purged_index >= Some(written), "{status:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quiet_node_replaces_a_long_log_with_a_snapshot() {
    let settings = RaftSettings {
        quiet_snapshot_entries: 20,
        ..long_timeouts()
    };
    let region = TestRegion::of_with(1, settings).await;
    let node = region.node(1);

    for keys in [1..=20, 21..=60] {
        let mut written = 0;
        for number in keys {
            written = write(&node, &create_key(number)).await.log_index;
        }
        until("a snapshot leaves a short log", || {
            (node.status().snapshot_index > Some(written - 20)).then_some(())
        })
        .await;
    }
}

/// The leader cannot open a snapshot with a damaged header, and cannot finish sending one with damaged rows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_catches_up_although_the_snapshot_was_damaged() {
    for offset in [0, 6_000] {
        let mut region = TestRegion::of(3).await;
        let leader = region.leader().await;
        let away = region.follower().await;
        region.kill(away).await;

        let node = region.node(leader);
        let mut written = 0;
        for number in 1..=60 {
            written = write(&node, &create_key(number)).await.log_index;
        }
        node.trigger_snapshot(long_deadline()).await.unwrap();
        until("the leader's log is purged", || {
            (node.status().purged_index >= Some(written)).then_some(())
        })
        .await;

        for entry in fs::read_dir(node.disk().snapshot_folder()).unwrap() {
            let file = fs::File::options()
                .write(true)
                .open(entry.unwrap().path())
                .unwrap();
            assert!(file.metadata().unwrap().len() > offset + 64);
            file.write_all_at(&[0; 64], offset).unwrap();
        }
        region.start(away).await;
        region.converge(written).await;

        until("the snapshot is rewritten", || {
            let health = node.snapshot_health();
            (health.times_damaged == 1 && health.damage.is_none()).then_some(())
        })
        .await;
        drop(node);
        let restarted = region.restart(leader).await;
        assert_eq!(restarted.view().state.key_count(), 60);
    }
}
