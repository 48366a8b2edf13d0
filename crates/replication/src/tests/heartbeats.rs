//! Heartbeats detect unreachable, re-created and rolled-back regions.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::Command;
use kms_domain::feature_level::FEATURE_LEVEL;
use kms_domain::vocabulary::RegionName;
use kms_proto::internal::replication::v1 as pb;
use prost::Message;

use super::fixture::{TestDial, TestRegion, clock, eventually};
use crate::{DialRegion, Handle, Limits, LocalRegion, Options, PeerHeartbeat, start};

const LIVE: &str = "https://live";

pub(super) fn start_driver(source: &Arc<TestRegion>, dial: &Arc<TestDial>) -> Handle {
    start_with_partners(source, dial, Vec::new())
}

pub(super) fn start_with_partners(
    source: &Arc<TestRegion>,
    dial: &Arc<TestDial>,
    partners: Vec<RegionName>,
) -> Handle {
    start(Options {
        partners,
        witness: None,
        region: Arc::clone(source) as Arc<dyn LocalRegion>,
        key_ring: Arc::new(source.keys.clone()),
        dial: Arc::clone(dial) as Arc<dyn DialRegion>,
        clock: clock(),
        limits: Limits {
            heartbeat_interval: (Duration::from_millis(10), Duration::from_millis(10)),
            heartbeat_timeout: Duration::from_secs(60),
            ..Limits::default()
        },
    })
}

/// Waits until the heartbeat status satisfies `expected`, and returns that status.
pub(super) async fn wait_for_heartbeat(
    handle: &Handle,
    peer: &TestRegion,
    expected: impl Fn(&PeerHeartbeat) -> bool,
) -> PeerHeartbeat {
    let name = peer.row().name.clone();
    let mut latest = None;
    eventually("a heartbeat has the expected outcome", || {
        latest = handle.heartbeat(&name);
        latest.as_ref().is_some_and(&expected)
    })
    .await;
    latest.unwrap()
}

pub(super) fn has_problem(heartbeat: &PeerHeartbeat, text: &str) -> bool {
    heartbeat
        .problem
        .as_ref()
        .is_some_and(|problem| problem.contains(text))
}

#[tokio::test]
async fn follower_tracks_whether_a_peer_region_responds() {
    let (source, peer) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    source.pin(&peer, &["https://dead", LIVE]);
    peer.pin(&source, &["https://us"]);
    source.lead(false);
    let dial = Arc::new(TestDial::default());
    let handle = start_driver(&source, &dial);
    let silent = wait_for_heartbeat(&handle, &peer, |heartbeat| heartbeat.problem.is_some()).await;
    assert_eq!(silent.last_response_at, None);

    // The heartbeat finds the one working endpoint of the two.
    dial.set(LIVE, peer.serve(&source).await);
    let heard = wait_for_heartbeat(&handle, &peer, |heartbeat| heartbeat.response.is_some()).await;
    assert_eq!(heard.problem, None);
    let response = heard.response.unwrap();
    assert_eq!(
        (response.feature_level, response.clock_offset_ms),
        (FEATURE_LEVEL, 0)
    );
    assert_eq!(response.log_index, peer.applied_index());
    peer.create_account(1);
    wait_for_heartbeat(&handle, &peer, |heartbeat| {
        heartbeat
            .response
            .is_some_and(|now| now.log_index > response.log_index)
    })
    .await;
    handle.shutdown().await;
}

#[tokio::test]
async fn heartbeat_detects_recreated_and_rolled_back_regions() {
    let (source, peer) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    source.pin(&peer, &[LIVE]);
    peer.pin(&source, &["https://us"]);
    let old_disks = peer.disks();
    peer.create_account(1);
    let dial = Arc::new(TestDial::default());
    dial.set(LIVE, peer.serve(&source).await);
    let handle = start_driver(&source, &dial);
    wait_for_heartbeat(&handle, &peer, |heartbeat| heartbeat.response.is_some()).await;
    peer.run_on(old_disks);
    wait_for_heartbeat(&handle, &peer, |heartbeat| {
        has_problem(heartbeat, "old copies of its disks")
    })
    .await;

    peer.run_on(TestRegion::new("eu-west-1").disks());
    peer.pin(&source, &["https://us"]);
    wait_for_heartbeat(&handle, &peer, |heartbeat| {
        has_problem(heartbeat, "was restored or re-created")
    })
    .await;
    source.pin(&peer, &[LIVE]);
    wait_for_heartbeat(&handle, &peer, |heartbeat| heartbeat.problem.is_none()).await;
    source.run_on(TestRegion::new("us-east-1").disks());
    source.pin(&peer, &[LIVE]);
    wait_for_heartbeat(&handle, &peer, |heartbeat| {
        has_problem(heartbeat, "an earlier incarnation of this region")
    })
    .await;
    handle.shutdown().await;
}

/// Rolls back one of three regions. One peer has seen the newer log and its driver is stopped. The other peer
/// is unreachable. Returns the first peer, the rolled-back region and the dialer.
async fn rolled_back_region() -> (Arc<TestRegion>, Arc<TestRegion>, Arc<TestDial>) {
    let (witness, old) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    witness.pin(&old, &[LIVE]);
    old.pin(&witness, &["https://us"]);
    old.pin(&TestRegion::new("ap-southeast-1"), &["https://ap"]);
    let old_disks = old.disks();
    old.create_account(1);
    old.create_account(2);
    let dial = Arc::new(TestDial::default());
    dial.set(LIVE, old.serve(&witness).await);
    let handle = start_driver(&witness, &dial);
    wait_for_heartbeat(&handle, &old, |heartbeat| heartbeat.response.is_some()).await;
    handle.shutdown().await;
    old.run_on(old_disks);
    (witness, old, dial)
}

#[tokio::test]
async fn one_restarted_peer_fences_a_rolled_back_region() {
    let (witness, old, dial) = rolled_back_region().await;
    let handle = start_driver(&witness, &dial);
    wait_for_heartbeat(&handle, &old, |heartbeat| {
        has_problem(heartbeat, "old copies of its disks")
    })
    .await;
    assert!(old.row().fenced);

    // The region stays fenced even after its log grows past the original's.
    (0..10).for_each(|_| drop(old.apply(Command::MarkAllDirty(witness.row().name.clone()))));
    wait_for_heartbeat(&handle, &old, |heartbeat| {
        has_problem(heartbeat, "has fenced itself")
    })
    .await;
    witness.create_account(3);
    eventually("replication is paused", || {
        let failure = handle.peer(&old.row().name).and_then(|peer| peer.last_failure);
        failure.is_some_and(|failure| failure.reason.contains("replication to it is paused"))
    })
    .await;
    assert_eq!(old.state().accounts().count(), 0);
    handle.shutdown().await;
}

#[tokio::test]
async fn one_peer_cannot_fence_with_a_forged_position() {
    let (witness, old, dial) = rolled_back_region().await;
    let name = old.row().name.clone();
    let mut seen =
        pb::SavedLogPosition::decode(witness.load_peer_position(&name).unwrap().unwrap().as_slice()).unwrap();
    seen.position.as_mut().unwrap().log_index += 1;
    witness
        .save_peer_position(&name, seen.encode_to_vec())
        .await
        .unwrap();
    let handle = start_driver(&witness, &dial);
    wait_for_heartbeat(&handle, &old, |heartbeat| {
        has_problem(heartbeat, "old copies of its disks")
    })
    .await;
    assert_eq!(old.row().rollback_reporters, [witness.row().name.clone()].into());
    assert!(!old.row().fenced);
    handle.shutdown().await;
}

#[tokio::test]
async fn position_from_a_rolled_back_copy_is_forgotten() {
    let (late, region) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    late.pin(&region, &[LIVE]);
    region.pin(&late, &["https://us"]);
    let newest_disks = region.disks();
    // The old copy's log grows past the original's, and then the region fences itself.
    region.create_account(1);
    let dial = Arc::new(TestDial::default());
    dial.set(LIVE, region.serve(&late).await);
    let handle = start_driver(&late, &dial);
    wait_for_heartbeat(&handle, &region, |heartbeat| heartbeat.response.is_some()).await;
    region
        .apply(Command::NoteDoubt(region.row().name.clone()))
        .unwrap();
    wait_for_heartbeat(&handle, &region, |heartbeat| {
        has_problem(heartbeat, "has fenced itself")
    })
    .await;
    region.run_on(newest_disks);
    wait_for_heartbeat(&handle, &region, |heartbeat| heartbeat.problem.is_none()).await;
    assert!(!region.row().fenced);
    handle.shutdown().await;
}
