//! The endpoints that regions publish.

use super::replicating::{pair, peer};
use super::test_region::TestRegion;
use crate::Command;
use crate::model::endpoints::{PUBLISHED_ENDPOINTS_MAX, PublishedEndpoints};
use crate::model::rows::{HpkeKeyRow, PeerRegion};
use crate::recovery::NewIncarnation;
use crate::vocabulary::Incarnation;
use std::sync::Arc;

const PEER: &str = "eu-west-1";

fn list(incarnation: u8, version: u64) -> PublishedEndpoints {
    PublishedEndpoints {
        region: PEER.parse().expect("region"),
        incarnation: Incarnation([incarnation; 16]),
        version,
        members: [(version, format!("https://node-{version}.example:7104"))].into(),
    }
}

fn put(list: PublishedEndpoints) -> Command {
    Command::PutEndpoints(Box::new(list))
}

fn stored(region: &TestRegion) -> Option<PublishedEndpoints> {
    let stored = region.state.published_endpoints(&PEER.parse().expect("region"));
    stored.map(|list| PublishedEndpoints::clone(list))
}

fn paired() -> TestRegion {
    let mut region = TestRegion::new();
    region.run(pair(peer(PEER, 1))).expect("pairs");
    region.run(put(list(1, 5))).expect("stores");
    region
}

#[test]
fn only_a_higher_version_replaces_the_list() {
    let mut region = paired();
    let same_version = PublishedEndpoints {
        version: 5,
        ..list(1, 9)
    };
    for replayed in [list(1, 4), same_version] {
        region.run(put(replayed)).expect("is ignored");
        assert_eq!(stored(&region), Some(list(1, 5)));
    }
    region.run(put(list(1, 6))).expect("stores");
    assert_eq!(stored(&region), Some(list(1, 6)));
}

#[test]
fn new_incarnation_publishes_only_after_it_is_paired() {
    let mut region = paired();
    assert_eq!(region.refusal(put(list(2, 9))).0, "ValidationException");
    region.run(pair(peer(PEER, 2))).expect("pairs");
    assert_eq!(stored(&region), None);
    assert_eq!(region.refusal(put(list(1, 9))).0, "ValidationException");
    region.run(put(list(2, 1))).expect("stores");
    assert_eq!(stored(&region), Some(list(2, 1)));
}

#[test]
fn unpairing_or_pinning_only_discards_and_rejects_lists() {
    let pinned_only = PeerRegion {
        pinned_only: true,
        ..peer(PEER, 1)
    };
    for command in [
        Command::UnpairRegion(PEER.parse().expect("region")),
        pair(pinned_only),
    ] {
        let mut region = paired();
        region.run(command).expect("applies");
        assert_eq!(region.refusal(put(list(1, 6))).0, "ValidationException");
        assert_eq!(stored(&region), None);
    }
}

#[test]
fn malformed_lists_are_rejected() {
    let mut region = paired();
    let long = format!("https://{}:1", "a".repeat(256));
    let malformed = [
        "http://a:1",
        "https://",
        "https://a:1/b",
        "https://a\x1b[2J:1",
        &long,
    ];
    let malformed = malformed.map(|endpoint| [(1, endpoint.to_owned())].into());
    let too_many = (0..=PUBLISHED_ENDPOINTS_MAX as u64).map(|id| (id, "https://a:1".to_owned()));
    for members in malformed.into_iter().chain([[].into(), too_many.collect()]) {
        let list = PublishedEndpoints {
            members,
            ..list(1, 6)
        };
        assert_eq!(region.refusal(put(list)).0, "ValidationException");
    }
}

#[test]
fn restore_keeps_the_peers_lists_and_drops_its_own() {
    let mut region = paired();
    let own = Arc::clone(region.state.region().expect("bootstrapped"));
    let own_list = PublishedEndpoints {
        region: own.name.clone(),
        incarnation: own.incarnation,
        ..list(1, 3)
    };
    region.run(put(own_list)).expect("stores");
    assert!(region.state.published_endpoints(&own.name).is_some());
    let fresh = NewIncarnation {
        incarnation: Incarnation([0x77; 16]),
        signing_public: own.signing_public,
        signing_private_wrapped: Arc::clone(&own.signing_private_wrapped),
        hpke_key: HpkeKeyRow::clone(region.state.hpke_key(own.hpke_key).expect("exists")),
        feature_level: own.feature_level,
        time: region.now,
    };
    region.state = region.state.restored_as(&fresh).expect("bootstrapped");
    assert_eq!(region.state.published_endpoints(&own.name), None);
    assert_eq!(stored(&region), Some(list(1, 5)));
    region.run(put(list(1, 6))).expect("a fenced region stores it");
}
