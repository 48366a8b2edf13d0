//! Fuzzes the parser of the signed HPKE keys that regions publish.

use crate::Seed;
use crate::inputs::mutate;
use crate::region_keys::PEER_KEYS;
use crate::world::{CLUSTER, NOW};
use kms_crypto::region::{RegionIdentity, SignedHpkeKey};
use std::sync::LazyLock;

static PUBLISHED: LazyLock<Vec<u8>> = LazyLock::new(|| PEER_KEYS.signed_hpke_key().to_bytes());

/// Parses the input as a peer's signed HPKE key, and as a mutation of the published one. Checks that a parsed
/// key round-trips, and that only the key that the region signed is accepted.
pub fn sealing_key(bytes: &[u8]) -> bool {
    is_accepted(&mutate(&PUBLISHED, bytes));
    is_accepted(bytes)
}

fn is_accepted(bytes: &[u8]) -> bool {
    let Ok(signed) = SignedHpkeKey::from_bytes(bytes) else {
        return false;
    };
    assert_eq!(signed.to_bytes(), bytes);
    let owner = RegionIdentity {
        incarnation: PEER_KEYS.owner.clone(),
        issuer_spki: Vec::new(),
        signing_key: PEER_KEYS.signing.verifying_key(),
    };
    let accepted = signed.verify(CLUSTER, &owner, NOW, 0).is_ok();
    assert!(
        !accepted || bytes == *PUBLISHED,
        "accepted a key that the region did not sign"
    );
    accepted
}

/// The peer's current key.
pub fn seeds() -> Vec<Seed> {
    vec![Seed::new("published", PUBLISHED.as_slice())]
}
