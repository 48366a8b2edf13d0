//! A new leader is elected within two seconds, and no acknowledged write is lost.

use std::time::Duration;

use tokio::time::Instant;

use super::region::{TestRegion, create_key, in_seconds, key_name, pulse, until, write};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_crash_loses_nothing_and_writes_resume_in_two_seconds() {
    let mut region = TestRegion::of(3).await;
    for round in 1..=2u64 {
        let leader = region.leader().await;
        let survivor = *region.running.keys().find(|id| **id != leader).unwrap();
        write(&region.node(survivor), &create_key(round)).await;
        region.kill_without_waiting(leader).await;
        let begun = Instant::now();
        write(&region.node(survivor), &pulse(round)).await;
        let took = begun.elapsed();
        assert!(took < Duration::from_secs(2), "writes came back after {took:?}");
        let view = region.node(survivor).read(in_seconds(5)).await.unwrap();
        assert!(view.state.key(&key_name(round)).is_some());
        region.start(leader).await;
        region
            .converge(write(&region.node(survivor), &pulse(100 + round)).await.log_index)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_transfers_leadership_before_shutdown() {
    let mut region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let survivor = *region.running.keys().find(|id| **id != leader).unwrap();
    region.node(leader).shutdown().await;
    let begun = Instant::now();
    write(&region.node(survivor), &pulse(1)).await;
    // Without the leadership transfer, the others would have to wait for the lease to expire.
    assert!(
        begun.elapsed() < Duration::from_millis(500),
        "took {:?}",
        begun.elapsed()
    );
    region.running.remove(&leader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_to_the_requested_node() {
    let region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let to = region.follower().await;
    region
        .node(leader)
        .transfer_leader(to, in_seconds(10))
        .await
        .unwrap();
    until("the named node leads", || {
        region.node(to).is_leader().then_some(())
    })
    .await;
    write(&region.node(leader), &pulse(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_partitioned_node_does_not_depose_the_leader() {
    let region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let away = region.follower().await;
    let term = region.node(leader).status().term;
    region.cut_off(away);
    // Long enough for several elections, which pre-vote must prevent.
    let end = Instant::now() + Duration::from_secs(3);
    let mut time = 0;
    while Instant::now() < end {
        time += 1;
        write(&region.node(leader), &pulse(time)).await;
    }
    region.heal();
    let applied = write(&region.node(leader), &pulse(time + 1)).await;
    region.converge(applied.log_index).await;
    assert_eq!(region.node(leader).status().term, term);
    assert!(region.node(leader).is_leader());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_detects_loss_and_return_of_quorum() {
    for the_leader_stays in [true, false] {
        let mut region = TestRegion::of(3).await;
        let leader = region.leader().await;
        let rest = region.follower().await;
        let third = (1..=3).find(|id| *id != leader && *id != rest).unwrap();
        let (stays, goes) = if the_leader_stays {
            (leader, rest)
        } else {
            (rest, leader)
        };
        let node = region.node(stays);
        assert!(node.has_quorum());
        // With one node down, the quorum must hold for longer than the detection timeout.
        region.kill(third).await;
        let longer_than_detection = Duration::from_millis(region.settings.election_ms_max) * 6;
        let until_then = Instant::now() + longer_than_detection;
        while Instant::now() < until_then {
            assert!(node.has_quorum());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        region.kill(goes).await;
        until("the loss of quorum is detected", || {
            (!node.has_quorum()).then_some(())
        })
        .await;
        region.start(goes).await;
        until("the quorum is back", || node.has_quorum().then_some(())).await;
    }
}
