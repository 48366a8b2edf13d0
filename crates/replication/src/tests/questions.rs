//! Each question is asked and answered over its own RPC.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kms_domain::Command;
use kms_domain::model::command::SetAlias;
use kms_domain::model::kmip::KmipLabel;
use kms_domain::model::revocation_lists::{PutRevocationList, RevocationList};
use kms_kmip::{Failure, Scope};
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_server::ReplicationInternal;
use prost::Message;
use sha2::{Digest, Sha256};
use tonic::{Code, Request};

use super::fixture::{NOW, TestDial, TestRegion, eventually, identity_of, key_name, material_id};
use super::heartbeats::{start_with_partners, wait_for_heartbeat};
use super::server::TestServer;
use crate::{Handle, LocalRegion, Receiver, ReceiverOptions, ReplicationError};

/// Two stand-in partners. Only the first reaches the other, which has one key.
struct Partners {
    here: Arc<TestRegion>,
    peer: Arc<TestRegion>,
    handle: Handle,
    server: TestServer,
}

impl Partners {
    async fn new() -> Self {
        Self::start(TestRegion::new("us-east-1")).await
    }

    async fn start(here: Arc<TestRegion>) -> Self {
        let peer = TestRegion::new("eu-west-1");
        here.pin(&peer, &["https://eu"]);
        peer.pin(&here, &["https://us"]);
        peer.replicate(1, &here);

        let dial = Arc::new(TestDial::default());
        let options = ReceiverOptions {
            driver: Some(start_with_partners(&peer, &dial, vec![here.row().name.clone()])),
            ..peer.receiver_options()
        };
        let server = TestServer::start(options, &here).await;
        dial.set("https://eu", server.address);

        let handle = start_with_partners(&here, &dial, vec![peer.row().name.clone()]);
        wait_for_heartbeat(&handle, &peer, |last| last.problem.is_none()).await;
        Self {
            here,
            peer,
            handle,
            server,
        }
    }

    fn assert_used(&self, rpc: &str) {
        assert!(self.server.called().iter().any(|called| called == rpc), "{rpc}");
    }

    async fn search(&self) -> Result<(), Failure> {
        let scope = Scope {
            state: &self.here.state(),
            account: key_name(1).account,
            name: &"storage".parse().unwrap(),
            now: NOW,
        };
        let regions = [self.peer.row().name.clone()];
        let label = KmipLabel::Name("volume".to_owned());
        self.handle
            .fetch_kmip_object(&regions, scope, &label)
            .await
            .map(drop)
    }
}

#[tokio::test]
async fn peer_reports_the_keys_that_it_knows() {
    let partners = Partners::new().await;
    let pinned = partners.here.pinned(&partners.peer);
    let known = partners
        .handle
        .keys_known_to(&pinned, &[key_name(1), key_name(2)])
        .await;
    assert_eq!(known, Ok(vec![key_name(1)]));
    partners.assert_used("FindKnownKeys");
}

/// Its empty answer would allow a second adoption of a key that the pinned incarnation has.
#[tokio::test]
async fn recreated_peer_cannot_vouch_that_a_key_is_unknown() {
    let partners = Partners::new().await;
    let pinned = partners.here.pinned(&partners.peer);
    partners.peer.run_on(TestRegion::new("eu-west-1").disks());
    partners.peer.pin(&partners.here, &["https://us"]);

    let known = partners.handle.keys_known_to(&pinned, &[key_name(1)]).await;
    assert!(matches!(known, Err(ReplicationError::Refused(_))), "{known:?}");
}

#[tokio::test]
async fn peer_reports_whether_it_lacks_a_material() {
    let partners = Partners::new().await;
    let regions = [partners.peer.row().name.clone()];
    for (material, lacks) in [(material_id(1), false), (material_id(2), true)] {
        let wait_max = Duration::from_secs(60);
        let answer = partners
            .handle
            .all_lack_material(&regions, &key_name(1), &material, wait_max)
            .await;
        assert_eq!(answer, lacks);
    }
    partners.assert_used("CheckMaterial");
}

#[tokio::test]
async fn peer_returns_each_revocation_list_once() {
    let partners = Partners::new().await;
    let der = b"a list".to_vec();
    let put = PutRevocationList {
        list: RevocationList {
            id: Sha256::digest(&der).into(),
            der: der.as_slice().into(),
        },
        replaces: Vec::new(),
    };
    partners
        .peer
        .apply(Command::PutRevocationList(Box::new(put)))
        .unwrap();

    let pinned = partners.here.pinned(&partners.peer);
    let mut known = BTreeSet::new();
    for expected in [vec![der], Vec::new()] {
        assert_eq!(
            partners.handle.fetch_revocation_lists(&pinned, &mut known).await,
            Some(expected)
        );
    }
    partners.assert_used("FetchRevocationLists");
}

#[tokio::test]
async fn aliases_of_a_partner_are_copied() {
    let partners = Partners::new().await;
    let alias = SetAlias {
        alias: "alias/orders".parse().unwrap(),
        key: key_name(1),
    };
    partners.peer.apply(Command::CreateAlias(alias)).unwrap();

    eventually("the alias is copied", || {
        partners
            .here
            .state()
            .peer_aliases(&partners.peer.row().name)
            .count()
            == 1
    })
    .await;
    partners.assert_used("ListAliases");
}

#[tokio::test]
async fn kmip_search_fails_only_while_the_peer_is_fenced() {
    // A leader would record that the peer has no objects, and could then search without it.
    let here = TestRegion::new("us-east-1");
    here.lead(false);
    let partners = Partners::start(here).await;
    partners.search().await.unwrap();
    partners.assert_used("SearchKmip");

    partners.peer.lead(false);
    partners.peer.edit_region(|region| region.fenced = true);
    let failure = format!("{:?}", partners.search().await);
    assert!(failure.contains("eu-west-1, which is fenced"), "{failure}");
}

/// The previous release asks in a heartbeat until it knows the level. It would read a plain response as "no such key",
/// "no aliases" or "has the material".
#[tokio::test]
async fn question_in_a_heartbeat_is_refused_and_not_ignored() {
    let partners = Partners::new().await;
    let receiver = Receiver::new(partners.peer.receiver_options());
    let plain = pb::GreetRequest {
        incarnation: partners.here.row().incarnation.0.to_vec(),
        ..Default::default()
    };
    let greet = async |further_fields: &[u8]| {
        let bytes = [&plain.encode_to_vec(), further_fields].concat();
        let mut request = Request::new(pb::GreetRequest::decode(bytes.as_slice()).unwrap());
        request.extensions_mut().insert(identity_of(&partners.here));
        receiver
            .greet(request)
            .await
            .map(drop)
            .map_err(|status| status.code())
    };

    assert_eq!(greet(&[]).await, Ok(()));
    for field in [4, 6, 8, 9, 10] {
        // An empty message or string with this field number.
        assert_eq!(
            greet(&[field << 3 | 2, 0]).await,
            Err(Code::Unavailable),
            "{field}"
        );
    }
}
