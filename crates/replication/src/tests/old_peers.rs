//! A peer below the floor exchanges only heartbeats with this region, counts as running, and loses nothing.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::model::command::{PauseGrants, RaiseFeatureLevel};
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, State};
use kms_proto::floor::{OLDEST_SERVED_LEVEL, upgrade_step};
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_server::ReplicationInternal;
use tokio::time::sleep;
use tonic::{Code, Request, Status};

use super::fixture::{TestDial, TestRegion, clock, eventually, identity_of, key_name};
use super::heartbeats::{has_problem, start_driver, wait_for_heartbeat};
use super::server::TestServer;
use crate::{Handle, Limits, LocalRegion, Options, Receiver, ReceiverOptions, ReplicationError, start};

const OLD_LEVEL: u32 = OLDEST_SERVED_LEVEL - 1;
const FIRST_NODE: &str = "https://first";
const SECOND_NODE: &str = "https://second";

/// A current region, and a peer whose first node listens.
struct Pair {
    here: Arc<TestRegion>,
    peer: Arc<TestRegion>,
    name: RegionName,
    dial: Arc<TestDial>,
    server: TestServer,
}

impl Pair {
    async fn with_peer_at(level: u32) -> Self {
        let here = TestRegion::new("us-east-1");
        let peer = TestRegion::at_level("eu-west-1", level);
        here.pin(&peer, &[FIRST_NODE, SECOND_NODE]);
        peer.pin(&here, &["https://us"]);

        let server = TestServer::start(peer.receiver_options(), &here).await;
        let dial = Arc::new(TestDial::default());
        dial.set(FIRST_NODE, server.address);
        Self {
            name: peer.row().name.clone(),
            here,
            peer,
            dial,
            server,
        }
    }

    /// Starts a driver that runs none of its tasks, so that it has no regular heartbeat to go by.
    async fn driver_without_heartbeats(&self) -> Handle {
        let handle = start(Options {
            partners: Vec::new(),
            witness: None,
            region: Arc::clone(&self.here) as _,
            key_ring: Arc::new(self.here.keys.clone()),
            dial: Arc::clone(&self.dial) as _,
            clock: clock(),
            limits: Limits {
                heartbeat_timeout: Duration::from_secs(60),
                ..Limits::default()
            },
        });
        handle.shutdown().await;
        assert_eq!(handle.heartbeat(&self.name), None);
        handle
    }

    /// Has the peer ship an empty batch to this region.
    async fn receive_from_peer(&self, handle: &Handle) -> Result<(), Status> {
        let receiver = Receiver::new(ReceiverOptions {
            driver: Some(handle.clone()),
            ..self.here.receiver_options()
        });
        let route = self.peer.route_to(&self.here);
        let mut request = Request::new(route.signed_request(Vec::new(), &self.peer.keys.signing).unwrap());
        request.extensions_mut().insert(identity_of(&self.peer));
        receiver.ship(request).await.map(drop)
    }

    async fn until_shipping_waits_for_the_upgrade(&self, handle: &Handle) {
        eventually("the failure to ship has the upgrade step", || {
            let failure = handle.peer(&self.name).and_then(|peer| peer.last_failure);
            failure.is_some_and(|failure| failure.reason.contains(&upgrade_step("eu-west-1")))
        })
        .await;
    }
}

fn raise_to_floor(region: &TestRegion) {
    let level = OLDEST_SERVED_LEVEL;
    region
        .apply(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }))
        .unwrap();
}

#[tokio::test]
async fn old_peer_gets_only_heartbeats_until_it_is_upgraded() {
    let pair = Pair::with_peer_at(OLD_LEVEL).await;
    let Pair { here, peer, name, .. } = &pair;
    here.replicate(1, peer);
    let handle = start_driver(here, &pair.dial);

    let heard = wait_for_heartbeat(&handle, peer, |last| last.is_too_old).await;
    assert!(has_problem(&heard, &upgrade_step("eu-west-1")) && heard.is_running());
    assert_eq!(handle.feature_level(name), Some(OLD_LEVEL));
    assert!(!handle.has_responded(name) && !handle.may_reach(name) && handle.is_unreachable(name));

    pair.until_shipping_waits_for_the_upgrade(&handle).await;
    let refusal = pair.receive_from_peer(&handle).await.unwrap_err();
    assert!(
        refusal.message().contains(&upgrade_step("eu-west-1")),
        "{refusal}"
    );
    assert_eq!(pair.server.called(), ["Greet"]);
    assert_eq!(here.state().outbox_len(), 1);

    raise_to_floor(peer);
    eventually("the outbox is empty", || here.state().outbox_len() == 0).await;
    assert_eq!(peer.secret_of(1), here.secret_of(1));
    assert!(handle.has_responded(name) && handle.may_reach(name) && !handle.is_unreachable(name));
    pair.receive_from_peer(&handle).await.unwrap();
    handle.shutdown().await;
}

#[tokio::test]
async fn nothing_is_sent_to_an_old_peer_before_the_first_heartbeat() {
    let pair = Pair::with_peer_at(OLD_LEVEL).await;
    let too_old = Some(ReplicationError::TooOld {
        region: pair.name.clone(),
        level: OLD_LEVEL,
    });

    let handle = pair.driver_without_heartbeats().await;
    let forwarded = handle
        .forward(&pair.name, pb::HandOnRequest::default(), false)
        .await;
    assert!(forwarded.is_err());
    let handle = pair.driver_without_heartbeats().await;
    assert_eq!(handle.report_last_uses(&pair.name, &[]).await.err(), too_old);
    let handle = pair.driver_without_heartbeats().await;
    let known = handle
        .keys_known_to(&pair.here.pinned(&pair.peer), &[key_name(1)])
        .await;
    assert_eq!(known.err(), too_old);

    assert_eq!(pair.server.called(), ["Greet"]);
}

#[tokio::test]
async fn caller_of_unknown_level_is_asked_for_it() {
    let old = Pair::with_peer_at(OLD_LEVEL).await;
    let refusal = old
        .receive_from_peer(&old.driver_without_heartbeats().await)
        .await;
    assert_eq!(refusal.unwrap_err().code(), Code::FailedPrecondition);

    let mut current = Pair::with_peer_at(OLDEST_SERVED_LEVEL).await;
    current
        .receive_from_peer(&current.driver_without_heartbeats().await)
        .await
        .unwrap();

    // Its revocations must also arrive over a link that works in only one direction.
    current.dial = Arc::default();
    current
        .receive_from_peer(&current.driver_without_heartbeats().await)
        .await
        .unwrap();
}

#[tokio::test]
async fn node_without_heartbeats_is_old_but_does_not_hide_an_upgrade() {
    let pair = Pair::with_peer_at(OLDEST_SERVED_LEVEL).await;
    let Pair { here, peer, name, .. } = &pair;
    let leftover = TestServer::start_without_heartbeats(peer.receiver_options(), here).await;
    pair.dial.set(FIRST_NODE, leftover.address);
    here.replicate(1, peer);
    let handle = start_driver(here, &pair.dial);

    let heard = wait_for_heartbeat(&handle, peer, |last| last.is_too_old).await;
    assert!(has_problem(&heard, &upgrade_step("eu-west-1")) && heard.is_running());
    assert_eq!(handle.feature_level(name), Some(1));
    eventually("shipping fails", || {
        handle.peer(name).is_some_and(|peer| peer.last_failure.is_some())
    })
    .await;
    assert_eq!(leftover.called(), ["Greet"]);

    pair.dial.set(SECOND_NODE, pair.server.address);
    wait_for_heartbeat(&handle, peer, |last| last.problem.is_none()).await;
    assert_eq!(handle.feature_level(name), Some(OLDEST_SERVED_LEVEL));

    // From then on, the leftover does not hide the loss of the region's other nodes either.
    peer.run_on((State::default(), 0));
    eventually("the leftover is reached, and the peer does not run", || {
        let last = handle.heartbeat(name);
        last.is_some_and(|last| has_problem(&last, &upgrade_step("eu-west-1")) && !last.is_running())
    })
    .await;
    assert_eq!(handle.feature_level(name), Some(OLDEST_SERVED_LEVEL));
    handle.shutdown().await;
}

#[tokio::test]
async fn old_peer_that_fails_its_heartbeats_no_longer_runs() {
    let pair = Pair::with_peer_at(OLD_LEVEL).await;
    let handle = start_driver(&pair.here, &pair.dial);
    wait_for_heartbeat(&handle, &pair.peer, |last| last.is_too_old).await;

    pair.peer.run_on((State::default(), 0));
    eventually("the peer no longer runs", || {
        handle
            .heartbeat(&pair.name)
            .is_some_and(|last| !last.is_running())
    })
    .await;
    assert_eq!(handle.feature_level(&pair.name), Some(OLD_LEVEL));
    handle.shutdown().await;
}

#[tokio::test]
async fn rollback_of_an_old_peer_is_detected_and_fences_it() {
    let pair = Pair::with_peer_at(OLD_LEVEL).await;
    let old_disks = pair.peer.disks();
    pair.peer.create_account(1);
    let handle = start_driver(&pair.here, &pair.dial);
    wait_for_heartbeat(&handle, &pair.peer, |last| last.is_too_old).await;

    pair.peer.run_on(old_disks);
    let heard = wait_for_heartbeat(&handle, &pair.peer, |last| {
        has_problem(last, "old copies of its disks")
    })
    .await;
    assert!(!heard.is_running() && pair.peer.row().fenced);
    handle.shutdown().await;
}

#[tokio::test]
async fn paused_grants_resume_when_the_peer_is_upgraded() {
    let pair = Pair::with_peer_at(OLD_LEVEL).await;
    let pause = PauseGrants {
        peer: pair.name.clone(),
        pauses: true,
    };
    pair.here.apply(Command::PauseGrants(pause)).unwrap();
    let handle = start_driver(&pair.here, &pair.dial);
    wait_for_heartbeat(&handle, &pair.peer, |last| last.is_too_old).await;
    assert!(!pair.here.state().shares_grants_with(&pair.name));

    raise_to_floor(&pair.peer);
    eventually("grants resume", || {
        pair.here.state().shares_grants_with(&pair.name)
    })
    .await;
    handle.shutdown().await;
}

#[tokio::test]
async fn driver_waits_until_its_own_region_reaches_the_floor() {
    let pair = Pair::with_peer_at(OLDEST_SERVED_LEVEL).await;
    let Pair { here, peer, .. } = &pair;
    here.replicate(1, peer);
    here.edit_region(|region| region.feature_level = OLD_LEVEL);
    let replayed = here.disks();
    here.run_on((State::default(), 0));
    let handle = start_driver(here, &pair.dial);
    sleep(Duration::from_millis(100)).await;

    here.run_on(replayed);
    sleep(2 * Limits::default().poll_interval).await;
    assert!(pair.server.called().is_empty() && handle.peers().is_empty());

    raise_to_floor(here);
    eventually("the outbox is empty", || here.state().outbox_len() == 0).await;
    handle.shutdown().await;
}
