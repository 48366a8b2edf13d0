//! What to tell a peer about one key: always the current record, made at this moment.

use crate::State;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::Shipment;
use crate::model::rows::PeerRegion;
use crate::multi_region::keys::outgoing::{gone_body, imports_body, record_body};
use crate::multi_region::peer_crypto::{Reseal, ResealError};
use crate::recovery::abandonment::abandonment_for;
use crate::recovery::claims::outgoing::orphan_body;
use crate::state::RegionStatus;

/// The shipment due to `peer` about `key`; `None` when there is nothing to say. A fenced region only asks who decides for its copies,
/// unless it has founded the council anew, or others look for a role that it has taken.
///
/// From a primary it is the current shared record with the materials that the peer is not known to hold, at most
/// [`crate::limits::MATERIALS_PER_SHIPMENT_MAX`] of them. From a replica of an imported key it is which bytes are there, to the recorded
/// primary; from a region whose replica has ended, the news of that. Errors are those of sealing.
pub fn ship<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    key: &KeyName,
    reseal: &R,
) -> Result<Option<Shipment<R::Sealed>>, ResealError> {
    let Some(region) = state.region().filter(|_| state.may_ask()) else {
        return Ok(None);
    };
    let is_catching_up = state.region_status() == Some(RegionStatus::CatchingUp);
    let owes_notice = state.pending_notice(key, &peer.name).is_some();
    let body = match state.key(key) {
        Some(held)
            if held
                .multi_region
                .as_ref()
                .is_some_and(|copy| state.is_orphan(copy)) =>
        {
            orphan_body(state, region, peer, held, reseal)?
        }
        Some(held) if is_catching_up && is_claimed_again(state, held) => {
            record_body(state, region, peer, held, reseal)?
        }
        _ if is_catching_up => None,
        Some(held) => match imports_body(state, &peer.name, held) {
            // The record for a new replica there waits until the old replica has acknowledged its notice.
            None if owes_notice => abandonment_for(state, &peer.name, key),
            None => record_body(state, region, peer, held, reseal)?,
            imports => imports,
        },
        None => match gone_body(state, &peer.name, key) {
            None if owes_notice => abandonment_for(state, &peer.name, key),
            gone => gone,
        },
    };
    Ok(body.map(|body| Shipment {
        from: region.name.clone(),
        from_incarnation: region.incarnation,
        to: peer.name.clone(),
        key: *key,
        body,
    }))
}

/// Whether a fenced region took the key's role before the newest loss. Other copies claim it anew then, until they hear of that; the heir
/// of lost homes waits for them, and the fence for the heir.
fn is_claimed_again(state: &State, key: &Key) -> bool {
    let copy = key.multi_region.as_ref();
    state.has_role(key) && copy.is_some_and(|copy| copy.epoch.generation() < state.generation())
}
