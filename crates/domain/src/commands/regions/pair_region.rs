//! Pins a peer region's identity, or updates the pinned identity.

use crate::commands::Outcome;
use crate::limits::PEER_REGIONS_MAX;
use crate::model::rows::{PeerRegion, Row, RowKey};
use crate::multi_region::identities::home_row::mark_home_rows_dirty;
use crate::multi_region::keys::materials::forget_holdings;
use crate::multi_region::keys::resync::{forget_receipts, queue_key_for_peer, queue_pending_notices};
use crate::recovery::erasures::relay_erasures;
use crate::rules::region::current_region;
use crate::vocabulary::HpkeKeyId;
use crate::{Changes, Effect, KmsError, Proposal, Reply, State};
use std::sync::Arc;

/// Maximum number of replication endpoints per peer.
const ENDPOINTS_MAX: usize = 32;

/// Maximum length of an endpoint, in characters.
const ENDPOINT_CHARS_MAX: usize = 256;

/// The size of an X-Wing public key, in bytes.
const HPKE_PUBLIC_BYTES: usize = 1_216;

/// Stores the peer's identity, and discards the endpoints that it has published. Its next heartbeat brings the
/// current ones.
///
/// For a new peer, this queues every identity whose home is this region. For a new incarnation of a peer, it
/// also queues the keys, and discards the acknowledgements of the previous incarnation.
pub(crate) fn handle(state: &State, _proposal: &Proposal, peer: &PeerRegion) -> Outcome {
    check(state, peer)?;

    let mut changes = Changes::none();
    let is_new_incarnation = state
        .peer(&peer.name)
        .is_some_and(|pinned| pinned.incarnation != peer.incarnation);
    if is_new_incarnation {
        for key in state.keys() {
            forget_holdings(state, &mut changes, key, &peer.name);
            forget_receipts(state, &mut changes, key, &peer.name);
            queue_key_for_peer(state, &mut changes, key, &peer.name);
        }
    }
    if is_new_incarnation && !peer.is_witness {
        relay_erasures(state, &mut changes, &peer.name);
    }
    if (is_new_incarnation || state.peer(&peer.name).is_none()) && !peer.is_witness {
        queue_pending_notices(state, &mut changes, &peer.name);
        mark_home_rows_dirty(state, &mut changes, current_region(state)?, &peer.name);
    }

    if state.published_endpoints(&peer.name).is_some() {
        changes.remove(RowKey::Endpoints(peer.name.clone()));
    }
    changes.put(Row::Peer(Arc::new(peer.clone())));
    changes.effect(Effect::Ship {
        peer: peer.name.clone(),
    });
    Ok((Reply::Done, changes))
}

fn check(state: &State, peer: &PeerRegion) -> Result<(), KmsError> {
    let region = current_region(state)?;
    if peer.name == region.name {
        return Err(KmsError::Validation(
            "a region cannot be paired with itself".into(),
        ));
    }
    let endpoints_fit = (1..=ENDPOINTS_MAX).contains(&peer.endpoints.len())
        && peer.endpoints.iter().all(|endpoint| {
            endpoint.starts_with("https://") && endpoint.chars().count() <= ENDPOINT_CHARS_MAX
        });
    if !endpoints_fit {
        return Err(KmsError::Validation(format!(
            "pairing needs 1 to {ENDPOINTS_MAX} https:// endpoints, each of at most {ENDPOINT_CHARS_MAX} \
             characters"
        )));
    }
    check_hpke_bytes(&peer.hpke_public)?;
    match state.peer(&peer.name) {
        None if state.peers().count() >= PEER_REGIONS_MAX => Err(KmsError::LimitExceeded(format!(
            "a region can be paired with at most {PEER_REGIONS_MAX} others"
        ))),
        Some(pinned) if pinned.is_witness != peer.is_witness => Err(KmsError::Validation(format!(
            "{} cannot become or cease to be a witness: dismiss and unpair it first",
            peer.name
        ))),
        Some(pinned) if pinned.incarnation == peer.incarnation => {
            check_hpke_key(pinned, peer.hpke_key, &peer.hpke_public)
        }
        _ => Ok(()),
    }
}

/// Checks the length of an HPKE public key.
pub(super) fn check_hpke_bytes(public: &[u8]) -> Result<(), KmsError> {
    if public.len() == HPKE_PUBLIC_BYTES {
        return Ok(());
    }
    Err(KmsError::Validation(format!(
        "an HPKE public key must be {HPKE_PUBLIC_BYTES} bytes long"
    )))
}

/// Checks that a peer's HPKE key id does not decrease within one incarnation, and is not reused for a
/// different key.
pub(super) fn check_hpke_key(pinned: &PeerRegion, id: HpkeKeyId, public: &[u8]) -> Result<(), KmsError> {
    let goes_back = id < pinned.hpke_key;
    let differs = id == pinned.hpke_key && *public != *pinned.hpke_public;
    if goes_back || differs {
        return Err(KmsError::Validation(format!(
            "HPKE key {id} of {} is not newer than the pinned key {}",
            pinned.name, pinned.hpke_key
        )));
    }
    Ok(())
}
