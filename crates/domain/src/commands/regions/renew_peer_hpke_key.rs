//! Records a peer's renewed HPKE key.

use super::pair_region::{check_hpke_bytes, check_hpke_key};
use crate::commands::Outcome;
use crate::model::command::RenewPeerHpkeKey;
use crate::model::rows::{PeerRegion, Row};
use crate::{Changes, Effect, KmsError, Reply, State};
use std::sync::Arc;

/// Replaces the pinned HPKE key, and resumes the shipments that were waiting because the old key had expired.
pub(crate) fn handle(state: &State, renewal: &RenewPeerHpkeKey) -> Outcome {
    let pinned = state
        .peer(&renewal.peer)
        .filter(|pinned| pinned.incarnation == renewal.incarnation)
        .ok_or_else(|| {
            KmsError::Validation(format!(
                "this incarnation of region {} is not paired",
                renewal.peer
            ))
        })?;
    check_hpke_bytes(&renewal.hpke_public)?;
    check_hpke_key(pinned, renewal.hpke_key, &renewal.hpke_public)?;
    let mut changes = Changes::none();
    if renewal.hpke_key == pinned.hpke_key {
        return Ok((Reply::Done, changes));
    }
    changes.put(Row::Peer(Arc::new(PeerRegion {
        hpke_key: renewal.hpke_key,
        hpke_public: Arc::clone(&renewal.hpke_public),
        hpke_valid_until: renewal.hpke_valid_until,
        ..PeerRegion::clone(pinned)
    })));
    changes.effect(Effect::Ship {
        peer: renewal.peer.clone(),
    });
    Ok((Reply::Done, changes))
}
