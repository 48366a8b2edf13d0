//! The part of a token that gives its session key to one peer region.

use super::{PLACE_LABEL, parts, push};
use crate::{Keyring, region_of};
use aws_lc_rs::digest::{SHA256, digest};
use kms_crypto::region::{
    HpkePublicKey, RegionIncarnation, RegionVerifyingKey, SessionKey, SessionRoute, SessionWrappingKey,
    ShipmentHeader,
};
use kms_crypto::{CryptoError, Fields};
use kms_domain::State;
use kms_domain::model::council::CouncilMember;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{AccessKeyId, HpkeKeyId, Incarnation, RegionName, WrappingKeyId};
use kms_platform::errors::OperationError;
use kms_replication::{incarnation_of_peer, incarnation_of_region};
use moka::sync::Cache;
use std::sync::Arc;
use std::time::Duration;

/// The first byte of a part that has a shared frame and a wrapped session key. A frame alone starts with 1.
const SHARED: u8 = 2;

/// How long a node uses one key for the tokens that it issues, and keeps one that it has received.
const KEY_AGE_MAX: Duration = Duration::from_secs(300);

/// The maximum number of keys in each direction. A peer's node needs one or two.
const KEYS_MAX: u64 = 1_000;

/// The cache key of an issued key. It includes the region's wrapping key, so that a rotation also replaces the issued keys.
#[derive(PartialEq, Eq, Hash)]
struct Issuance {
    own: (Incarnation, WrappingKeyId),
    peer: (RegionName, Incarnation, HpkeKeyId),
}

/// The keys that wrap session keys between this node and other regions.
pub(crate) struct PeerKeys {
    /// This node's keys, each with its frame.
    issued: Cache<Issuance, Arc<(SessionWrappingKey, Vec<u8>)>>,
    /// The keys of other regions, by a digest of all inputs to their verification.
    received: Cache<[u8; 32], Arc<SessionWrappingKey>>,
}

impl PeerKeys {
    pub(crate) fn new() -> Self {
        Self {
            issued: Cache::builder()
                .max_capacity(KEYS_MAX)
                .time_to_live(KEY_AGE_MAX)
                .build(),
            received: Cache::builder()
                .max_capacity(KEYS_MAX)
                .time_to_live(KEY_AGE_MAX)
                .build(),
        }
    }
}

impl Keyring {
    /// Encrypts a session key so that only `peer` can decrypt it, and can verify that this region has issued it.
    pub(super) fn encrypt_session_key(
        &self,
        state: &State,
        peer: &PeerRegion,
        id: AccessKeyId,
        key: &SessionKey,
    ) -> Result<Vec<u8>, OperationError> {
        let region = region_of(state)?;
        let route = SessionRoute {
            cluster: &region.cluster,
            source: &incarnation_of_region(region),
            destination: &incarnation_of_peer(peer),
        };
        let frame_keys = || -> Result<_, OperationError> {
            let recipient = HpkePublicKey::pinned(peer.hpke_key, &peer.hpke_public)?;
            Ok((recipient, self.signing_key(state)?))
        };

        // An exchange shows that all nodes of the peer have the level that reads a shared frame.
        if state.exchange(&peer.name).is_none() {
            let (recipient, signing_key) = frame_keys()?;
            return Ok(self.with_rng(|rng| key.encrypt_to(&route, id, &recipient, &signing_key, rng))?);
        }

        let issuance = Issuance {
            own: (region.incarnation, region.wrapping_key),
            peer: (peer.name.clone(), peer.incarnation, peer.hpke_key),
        };
        let generate = || -> Result<_, OperationError> {
            let (recipient, signing_key) = frame_keys()?;
            let generated =
                self.with_rng(|rng| SessionWrappingKey::generate_for(&route, &recipient, &signing_key, rng));
            Ok(Arc::new(generated?))
        };
        let issued = self.peer_keys.issued.try_get_with(issuance, generate);
        let (wrapping_key, frame) = &*issued.map_err(Arc::unwrap_or_clone)?;

        let mut part = vec![SHARED];
        push(&mut part, frame);
        push(&mut part, &self.with_rng(|rng| wrapping_key.wrap(id, key, rng))?);
        Ok(part)
    }

    /// Decrypts the output of [`Keyring::encrypt_session_key`] in the region `issuer`.
    pub(super) fn decrypt_session_key(
        &self,
        state: &State,
        issuer: &CouncilMember,
        id: AccessKeyId,
        part: &[u8],
    ) -> Result<SessionKey, CryptoError> {
        let region = state.region().ok_or(CryptoError::PeerFrame)?;
        let route = SessionRoute {
            cluster: &region.cluster,
            source: &RegionIncarnation {
                region: issuer.region.clone(),
                incarnation: issuer.incarnation,
            },
            destination: &incarnation_of_region(region),
        };
        let signer = RegionVerifyingKey::from_bytes(issuer.signing_public);
        let recipient_of = |frame: &[u8]| {
            let row = state.hpke_key(ShipmentHeader::parse(frame)?.hpke_key_id);
            self.unwrap_hpke_key(region, row.ok_or(CryptoError::PeerFrame)?)
        };

        let Some(shared) = part.strip_prefix(&[SHARED]) else {
            return SessionKey::decrypt_from(part, &route, id, &*recipient_of(part)?, &signer);
        };
        let Some(&[frame, wrapped]) = parts(shared).as_deref() else {
            return Err(CryptoError::PeerFrame);
        };

        let inputs = Fields::new(PLACE_LABEL)
            .region(&issuer.region)
            .incarnation(&issuer.incarnation)
            .incarnation(&region.incarnation)
            .bytes(&issuer.signing_public)
            .bytes(frame);
        let mut name = [0; 32];
        name.copy_from_slice(digest(&SHA256, inputs.as_bytes()).as_ref());

        let decrypt =
            || SessionWrappingKey::decrypt_from(frame, &route, &*recipient_of(frame)?, &signer).map(Arc::new);
        let received = self.peer_keys.received.try_get_with(name, decrypt);
        received.map_err(Arc::unwrap_or_clone)?.unwrap(id, wrapped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_crypto::wrap::RootKey;
    use kms_domain::feature_level::FEATURE_LEVEL;
    use kms_domain::model::parcels::SetRecipients;
    use kms_domain::vocabulary::Timestamp;
    use kms_domain::{Command, Proposal};
    use rand::rand_core::UnwrapErr;
    use rand::rngs::SysRng;
    use zeroize::Zeroizing;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    struct Site {
        keyring: Keyring,
        state: State,
    }

    impl Site {
        fn new(name: &str) -> Self {
            let mut site = Self {
                keyring: Keyring::new(RootKey::generate(&mut UnwrapErr(SysRng))),
                state: State::default(),
            };
            let name = name.parse().unwrap();
            let bootstrap = site
                .keyring
                .generate_bootstrap("local", &name, NOW, FEATURE_LEVEL);
            site.apply(Command::Bootstrap(bootstrap.unwrap()));
            site
        }

        fn apply(&mut self, command: Command) {
            self.state
                .apply(1, &Proposal::internal(NOW, command))
                .result
                .unwrap();
        }

        fn pair(&mut self, other: &Self) {
            let region = other.state.region().unwrap();
            let hpke = other.state.hpke_key(region.hpke_key).unwrap();
            self.apply(Command::PairRegion(Box::new(PeerRegion {
                name: region.name.clone(),
                incarnation: region.incarnation,
                signing_public: region.signing_public,
                hpke_key: hpke.id,
                hpke_public: Arc::clone(&hpke.public),
                hpke_valid_until: hpke.valid_until,
                issuing_ca_spki_sha256: [1; 32],
                endpoints: vec!["https://127.0.0.1:1".to_owned()],
                pinned_only: false,
                is_witness: false,
            })));
        }

        fn issue(&self, number: u8) -> Vec<u8> {
            let peers = Vec::from_iter(self.state.peers());
            let session = |_: &[u8]| Ok(Zeroizing::new(vec![number]));
            let scope = (peers.as_slice(), false, 7_500);
            self.keyring
                .encrypt_session(&self.state, id(number), session, scope)
                .unwrap()
        }

        fn accepts(&self, number: u8, token: &[u8]) -> bool {
            let opened = self.keyring.decrypt_session(&self.state, id(number), token);
            opened.is_ok_and(|opened| opened.session.expose() == [number])
        }
    }

    fn id(number: u8) -> AccessKeyId {
        AccessKeyId::temporary([number; 10])
    }

    /// The start of the token's last part, which is within its frame.
    fn frame_of(token: &[u8]) -> &[u8] {
        &parts(token).unwrap().last().unwrap()[..1_000]
    }

    #[test]
    fn tokens_share_a_frame_only_for_a_peer_that_can_read_it() {
        let (mut issuer, mut peer) = (Site::new("us-east-1"), Site::new("eu-west-1"));
        issuer.pair(&peer);
        peer.pair(&issuer);
        let alone = [issuer.issue(1), issuer.issue(2)];
        assert_eq!(frame_of(&alone[0])[0], 1);
        assert_ne!(frame_of(&alone[0]), frame_of(&alone[1]));

        issuer.apply(Command::SetRecipients(SetRecipients {
            sites: vec!["eu-west-1".parse().unwrap()],
            partners: Vec::new(),
        }));
        let shared = [issuer.issue(1), issuer.issue(2)];
        assert_eq!(frame_of(&shared[0]), frame_of(&shared[1]));

        for [first, second] in [alone, shared] {
            assert!(issuer.accepts(1, &first));
            assert!(peer.accepts(1, &first) && peer.accepts(2, &second));
            assert!(!peer.accepts(1, &second));

            // The peer has the frame's key by now, and must still check each byte.
            for from_end in [1, 60, 120, 600] {
                let mut altered = first.clone();
                altered[first.len() - from_end] ^= 1;
                assert!(!peer.accepts(1, &altered), "{from_end}");
            }
        }
    }

    #[test]
    fn restored_regions_get_new_keys_and_trust_no_cached_one() {
        let (mut issuer, mut peer) = (Site::new("us-east-1"), Site::new("eu-west-1"));
        let exchange = Command::SetRecipients(SetRecipients {
            sites: vec!["eu-west-1".parse().unwrap()],
            partners: Vec::new(),
        });
        issuer.pair(&peer);
        issuer.apply(exchange.clone());
        peer.pair(&issuer);
        let token = issuer.issue(1);
        assert!(peer.accepts(1, &token));

        peer.pair(&Site::new("us-east-1"));
        assert!(!peer.accepts(1, &token));

        let mut restored = Site::new("eu-west-1");
        restored.pair(&issuer);
        issuer.pair(&restored);
        issuer.apply(exchange);
        assert!(!restored.accepts(1, &token));
        assert!(restored.accepts(2, &issuer.issue(2)));
    }
}
