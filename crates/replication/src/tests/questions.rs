//! Each question has the same answer over its own RPC, and in the heartbeat that a peer at the floor needs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kms_domain::Command;
use kms_domain::feature_level::FEATURE_LEVEL;
use kms_domain::model::command::SetAlias;
use kms_domain::model::kmip::KmipLabel;
use kms_domain::model::revocation_lists::{PutRevocationList, RevocationList};
use kms_kmip::{Failure, Scope};
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use sha2::{Digest, Sha256};

use super::fixture::{NOW, TestDial, TestRegion, eventually, key_name, material_id};
use super::heartbeats::{start_with_partners, wait_for_heartbeat};
use super::server::TestServer;
use crate::{Handle, LocalRegion, ReceiverOptions, ReplicationError};

const LEVELS: [u32; 2] = [OLDEST_SERVED_LEVEL, FEATURE_LEVEL];

/// Two stand-in partners. Only the first reaches the other, which has one key.
struct Partners {
    here: Arc<TestRegion>,
    peer: Arc<TestRegion>,
    handle: Handle,
    server: TestServer,
}

impl Partners {
    async fn with_peer_at(level: u32) -> Self {
        Self::start(TestRegion::new("us-east-1"), level).await
    }

    async fn start(here: Arc<TestRegion>, level: u32) -> Self {
        let peer = TestRegion::at_level("eu-west-1", level);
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

    /// Checks that the RPC was called if, and only if, the peer's level has it.
    fn assert_used(&self, rpc: &str) {
        let was_called = self.server.called().iter().any(|called| called == rpc);
        assert_eq!(
            was_called,
            self.peer.row().feature_level > OLDEST_SERVED_LEVEL,
            "{rpc}"
        );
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
    for level in LEVELS {
        let partners = Partners::with_peer_at(level).await;
        let pinned = partners.here.pinned(&partners.peer);
        let known = partners
            .handle
            .keys_known_to(&pinned, &[key_name(1), key_name(2)])
            .await;
        assert_eq!(known, Ok(vec![key_name(1)]));
        partners.assert_used("FindKnownKeys");
    }
}

/// Its empty answer would allow a second adoption of a key that the pinned incarnation has.
#[tokio::test]
async fn recreated_peer_cannot_vouch_that_a_key_is_unknown() {
    for level in LEVELS {
        let partners = Partners::with_peer_at(level).await;
        let pinned = partners.here.pinned(&partners.peer);
        partners
            .peer
            .run_on(TestRegion::at_level("eu-west-1", level).disks());
        partners.peer.pin(&partners.here, &["https://us"]);

        let known = partners.handle.keys_known_to(&pinned, &[key_name(1)]).await;
        assert!(matches!(known, Err(ReplicationError::Refused(_))), "{known:?}");
    }
}

#[tokio::test]
async fn peer_reports_whether_it_lacks_a_material() {
    for level in LEVELS {
        let partners = Partners::with_peer_at(level).await;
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
}

#[tokio::test]
async fn peer_returns_each_revocation_list_once() {
    for level in LEVELS {
        let partners = Partners::with_peer_at(level).await;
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
}

#[tokio::test]
async fn aliases_of_a_partner_are_copied() {
    for level in LEVELS {
        let partners = Partners::with_peer_at(level).await;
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
}

#[tokio::test]
async fn kmip_search_fails_only_while_the_peer_is_fenced() {
    for level in LEVELS {
        // A leader would record that the peer has no objects, and could then search without it.
        let here = TestRegion::new("us-east-1");
        here.lead(false);
        let partners = Partners::start(here, level).await;
        partners.search().await.unwrap();
        partners.assert_used("SearchKmip");

        partners.peer.lead(false);
        partners.peer.edit_region(|region| region.fenced = true);
        let failure = format!("{:?}", partners.search().await);
        assert!(failure.contains("eu-west-1, which is fenced"), "{failure}");
    }
}
