//! Regions publish their members' endpoints, and peers follow only authentic and newer lists.

use std::sync::Arc;

use kms_domain::Command;
use kms_domain::model::endpoints::PublishedEndpoints;
use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;

use super::fixture::{TestDial, TestRegion, account_id, eventually};
use super::heartbeats::start_driver;
use crate::LocalRegion;
use crate::endpoints::{newer_of_peer, signed_own};

/// Returns a region that publishes, and a peer that has pinned a dead endpoint for it.
fn regions() -> (Arc<TestRegion>, Arc<TestRegion>) {
    let (publisher, peer) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    publisher.pin(&peer, &["https://eu"]);
    peer.pin(&publisher, &["https://us-1"]);
    (publisher, peer)
}

fn set_voters(region: &TestRegion, voters: &[(u64, Option<&str>)]) {
    let voters = voters
        .iter()
        .map(|(id, endpoint)| (*id, endpoint.map(str::to_owned)));
    *region.voters.lock().unwrap() = voters.collect();
}

fn known_endpoints(region: &TestRegion, of: &TestRegion) -> Vec<String> {
    let state = region.state();
    let list = state.published_endpoints(&of.row().name);
    list.map(|list| list.distinct()).unwrap_or_default()
}

/// Has `publisher` commit a list, and returns the heartbeat that carries it.
fn heartbeat_with(publisher: &TestRegion, version: u64) -> pb::GreetRequest {
    let own = publisher.row();
    let list = PublishedEndpoints {
        region: own.name.clone(),
        incarnation: own.incarnation,
        version,
        members: [(version, format!("https://us-{version}"))].into(),
    };
    publisher.apply(Command::PutEndpoints(Box::new(list))).unwrap();
    pb::GreetRequest {
        incarnation: own.incarnation.0.to_vec(),
        endpoints: signed_own(&publisher.state(), &publisher.keys),
        ..Default::default()
    }
}

#[tokio::test]
async fn peer_without_a_working_endpoint_learns_the_new_ones() {
    let (publisher, peer) = regions();
    let dial = Arc::new(TestDial::default());
    dial.set("https://eu", peer.serve(&publisher).await);
    dial.set("https://us-5", publisher.serve(&peer).await);
    set_voters(
        &publisher,
        &[(4, Some("https://us-4")), (5, Some("https://us-5"))],
    );
    peer.create_account(1);
    let drivers = [start_driver(&publisher, &dial), start_driver(&peer, &dial)];
    eventually("the peer ships to the second published endpoint", || {
        publisher.state().account(account_id(1)).is_some()
    })
    .await;

    // Node 4 leaves, node 5 does not respond, node 6 joins, and node 7 has never responded.
    set_voters(&publisher, &[(5, None), (6, Some("https://us-6")), (7, None)]);
    eventually("the peer has the new list", || {
        known_endpoints(&peer, &publisher) == ["https://us-5", "https://us-6"]
    })
    .await;
    for driver in drivers {
        driver.shutdown().await;
    }
}

#[test]
fn replayed_altered_and_unwanted_lists_are_not_stored() {
    let (publisher, peer) = regions();
    let (old, new) = (heartbeat_with(&publisher, 4), heartbeat_with(&publisher, 5));
    let pinned = peer.pinned(&publisher);
    let receive =
        |pinned: &PeerRegion, heartbeat: &pb::GreetRequest| newer_of_peer(&peer.state(), pinned, heartbeat);
    let pinned_only = PeerRegion {
        pinned_only: true,
        ..pinned.clone()
    };
    assert_eq!(receive(&pinned_only, &new), Ok(None));

    let mut altered = new.clone();
    let members = &mut altered.endpoints.as_mut().unwrap().members;
    members.insert(5, "https://elsewhere".to_owned());
    assert!(receive(&pinned, &altered).is_err());

    let list = receive(&pinned, &new).unwrap().unwrap();
    peer.apply(Command::PutEndpoints(Box::new(list))).unwrap();
    assert_eq!(receive(&pinned, &old), Ok(None));
    let mut renumbered = old;
    renumbered.endpoints.as_mut().unwrap().version = 6;
    assert!(receive(&pinned, &renumbered).is_err());

    // A re-created region has another incarnation and another key.
    let (recreated, _) = regions();
    let mut foreign = heartbeat_with(&recreated, 9);
    assert_eq!(receive(&pinned, &foreign), Ok(None));
    foreign.incarnation = new.incarnation;
    assert!(receive(&pinned, &foreign).is_err());
}
