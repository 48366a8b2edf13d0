//! Builds the shipment that an orphan sends to a peer.

use crate::State;
use crate::model::key::Key;
use crate::model::multi_region::{Role, ShipmentBody};
use crate::model::recovery::Claim;
use crate::model::rows::{PeerRegion, Region};
use crate::multi_region::keys::outgoing::{possession_of, record_for, shared_record, with_possession};
use crate::multi_region::peer_crypto::{PossessionContext, Reseal, ResealError};
use crate::state::copies::{current_failover, used_materials};
use std::collections::BTreeMap;

/// Builds an orphan's shipment for `peer`: its record if the peer is behind, and otherwise its claim if the
/// peer has not yielded yet.
pub(crate) fn orphan_body<R: Reseal>(
    state: &State,
    region: &Region,
    peer: &PeerRegion,
    key: &Key,
    reseal: &R,
) -> Result<Option<ShipmentBody<R::Sealed>>, ResealError> {
    let Some((copy, failover)) = key.multi_region.as_deref().zip(current_failover(state, key)) else {
        return Ok(None);
    };

    let context = PossessionContext {
        holder: (&region.name, region.incarnation),
        verifier: (&peer.name, peer.incarnation),
        resolution: failover.resolution,
    };
    // Prove possession of the oldest material, because every copy has that one.
    let oldest = state.materials_of(key.name, 0).next();
    let possession = oldest.and_then(|m| possession_of(state, region, key, &m.material_id, &context, reseal));

    if let Some(incarnation) = failover.behind.get(&peer.name)
        && let Some(mut record) = shared_record(state, key)
    {
        // A record must list its receiver as a replica, but the peer may be the former primary.
        record.replicas.insert(peer.name.clone(), *incarnation);
        // A record must not list its own primary as a replica. That can happen when a restored region has
        // followed a record of its former incarnation.
        if record.stamp.epoch.region == region.name {
            record.replicas.remove(&region.name);
        }
        let body = record_for(state, region, peer, key, record, (*incarnation, None), reseal)?;
        return Ok(body.map(|body| with_possession(body, possession)));
    }

    let claims = failover.claims && !failover.yielded_by.contains_key(&peer.name);
    Ok(claims.then(|| {
        ShipmentBody::Claim(Box::new(Claim {
            resolution: failover.resolution,
            takes_role: failover.would_take(),
            incarnation: copy.incarnation,
            stamp: copy.stamp(),
            materials: used_materials(state, key).collect(),
            replicas: match copy.role {
                Role::Primary => copy
                    .replicas
                    .iter()
                    .map(|(name, r)| (name.clone(), r.incarnation))
                    .collect(),
                Role::Replica => BTreeMap::new(),
            },
            possession,
            proofs: copy.proofs.clone(),
            unconfirmed: copy.unconfirmed,
        }))
    }))
}
