//! Builds a shipment about one key, always from the current state.

use crate::State;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::Shipment;
use crate::model::rows::PeerRegion;
use crate::multi_region::keys::outgoing::{gone_body, imports_body, record_body};
use crate::multi_region::peer_crypto::{Reseal, ResealError};
use crate::recovery::abandonment::abandonment_for;
use crate::recovery::claims::outgoing::orphan_body;
use crate::state::RegionStatus;

/// Builds the pending shipment of `key` for `peer`. `None` if there is nothing to send.
///
/// - A primary sends its record, with up to [`crate::limits::MATERIALS_PER_SHIPMENT_MAX`] materials that the
///   peer may lack, or a notice of abandonment or deletion.
/// - A replica reports its imported materials, or its own deletion.
/// - An orphan sends its claim, or its record to a peer that is behind.
///
/// A fenced region sends nothing before readmission. After that it sends only for its orphans, unless it
/// re-formed the council or other regions are claiming a role that it holds.
///
/// # Errors
/// If a material cannot be encrypted for the peer.
pub fn ship<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    key: &KeyName,
    reseal: &R,
) -> Result<Option<Shipment<R::Sealed>>, ResealError> {
    let Some(region) = state.region() else {
        return Ok(None);
    };
    if !state.may_contact_peers() {
        return Ok(None);
    }

    let is_catching_up = state.region_status() == Some(RegionStatus::CatchingUp);
    let owes_notice = state.pending_notice(key, &peer.name).is_some();
    let body = match state.key(key) {
        Some(held)
            if held
                .multi_region
                .as_deref()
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

/// Whether this fenced region took the key's role before the newest loss. It must then ship its record, to
/// avoid a deadlock: other copies claim the role until they receive that record, the successor region waits
/// for those claims before it takes over identities, and this region's fence waits for the identities.
fn is_claimed_again(state: &State, key: &Key) -> bool {
    let copy = key.multi_region.as_deref();
    state.has_role(key) && copy.is_some_and(|copy| copy.epoch.generation() < state.generation())
}
