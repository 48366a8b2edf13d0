//! A peer's new HPKE key is pinned only if the peer's pinned signing key has signed it.

use std::sync::Arc;
use std::time::Duration;

use kms_crypto::region::RegionSigningKey;
use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;

use super::fixture::{TestDial, TestRegion, clock, eventually};
use crate::{DialRegion, Handle, Limits, LocalRegion, Options, start};

/// Two paired regions. The first one's driver refreshes the HPKE key every 10 ms.
async fn polling_pair() -> (Arc<TestRegion>, Arc<TestRegion>, Handle) {
    let (source, destination) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    source.pin(&destination, &["https://live"]);
    destination.pin(&source, &["https://us"]);
    let dial = TestDial::default();
    dial.set("https://live", destination.serve(&source).await);
    let handle = start(Options {
        partners: Vec::new(),
        witness: None,
        region: Arc::clone(&source) as Arc<dyn LocalRegion>,
        key_ring: Arc::new(source.keys.clone()),
        dial: Arc::new(dial) as Arc<dyn DialRegion>,
        clock: clock(),
        limits: Limits {
            hpke_key_interval: Duration::from_millis(10),
            // Heartbeats would be counted as requests too.
            heartbeat_interval: (Duration::from_secs(3_600), Duration::from_secs(3_600)),
            ..Limits::default()
        },
    });
    (source, destination, handle)
}

#[tokio::test]
async fn renewed_hpke_key_is_pinned_and_nothing_else_changes() {
    let (source, destination, handle) = polling_pair().await;
    let before = source.pinned(&destination);
    destination.renew_hpke_key(&destination.keys.signing);
    eventually("the new key is pinned", || {
        source.pinned(&destination).hpke_key == 2
    })
    .await;
    let state = destination.state();
    let renewed = PeerRegion {
        hpke_key: 2,
        hpke_public: Arc::clone(&state.hpke_key(2).unwrap().public),
        ..before
    };
    assert_eq!(source.pinned(&destination), renewed);
    handle.shutdown().await;
}

#[tokio::test]
async fn hpke_key_with_a_wrong_signature_is_not_pinned() {
    let (source, destination, handle) = polling_pair().await;
    let before = source.pinned(&destination);
    let stranger = RegionSigningKey::generate(&mut rand::rng()).ok().unwrap();
    destination.renew_hpke_key(&stranger);
    // Wait until the forged key has been fetched and ignored. A genuine key after it must still be accepted.
    let served_before = destination.requests_served();
    eventually("the forged key was served several times", || {
        destination.requests_served() > served_before + 3
    })
    .await;
    assert_eq!(source.pinned(&destination), before);
    destination.renew_hpke_key(&destination.keys.signing);
    eventually("the genuine key is pinned", || {
        source.pinned(&destination).hpke_key == 3
    })
    .await;
    handle.shutdown().await;
}

#[tokio::test]
async fn unpaired_region_cannot_fetch_the_hpke_key() {
    let (region, stranger) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    let address = region.serve(&stranger).await;
    let mut client = ReplicationInternalClient::connect(format!("http://{address}"))
        .await
        .unwrap();
    let refused = client.sealing_key(pb::SealingKeyRequest::default()).await;
    assert_eq!(refused.unwrap_err().code(), tonic::Code::PermissionDenied);
}
