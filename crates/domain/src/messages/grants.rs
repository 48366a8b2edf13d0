//! Builds and examines the shipments about the grants of protected keys.

use crate::State;
use crate::limits::{ENDED_RANGES_PER_KEY_MAX, GRANTS_PER_KEY_MAX};
use crate::model::key::Key;
use crate::model::multi_region::{
    GrantOutcome, GrantReceipt, GrantRecord, GrantShipment, MultiRegion, RecordId,
};
use crate::model::rows::PeerRegion;
use crate::multi_region::addresses::address_problem;
use crate::multi_region::grants::senders::may_add_grants;
use crate::multi_region::grants::{has_room_for, is_unused};
use crate::state::LossStatus;
use crate::state::copies::is_known_to_hold;

/// Both sides of a failover can fill a key's quota, and their grants are then merged.
const MERGED_GRANTS_PER_KEY_MAX: u64 = 2 * GRANTS_PER_KEY_MAX;

/// A peer could otherwise add ranges without end, by revoking each grant that it adds. This is above the quota of
/// ranges, so that a peer that fills that quota does not stop the manager's grants.
const RANGES_BESIDE_NEW_GRANT_MAX: u64 = 2 * ENDED_RANGES_PER_KEY_MAX;

/// Builds the shipment of a record about grants. `None` if it is not due, or if this region may not send yet.
pub(super) fn ship_grant(state: &State, peer: &PeerRegion, id: &RecordId) -> Option<GrantShipment> {
    let region = state.region()?;
    if !state.may_contact_peers() || state.outbox_row(&peer.name, id).is_none() {
        return None;
    }

    let record = match *id {
        RecordId::Grant(key, id) => GrantRecord::Live(Box::new(state.grant(&key, &id)?.as_ref().clone())),
        RecordId::EndedGrants(key, first) => GrantRecord::Ended(state.ended_range(key, first)?),
        RecordId::Key(_) | RecordId::Identity(_) | RecordId::RemainingGrants(..) => return None,
    };
    Some(GrantShipment {
        from: region.name.clone(),
        from_incarnation: region.incarnation,
        to: peer.name.clone(),
        generation: state.generation(),
        record,
    })
}

/// Returns the outcome of a shipment that needs no log entry, because it is refused or brings nothing new.
pub(super) fn receive_grant(
    state: &State,
    peer: &PeerRegion,
    shipment: &GrantShipment,
) -> Option<GrantOutcome> {
    if shipment.from != peer.name {
        let reason = format!("the shipment comes from {}, but names another sender", peer.name);
        return Some(GrantOutcome::Refused { reason });
    }

    match examine_grant(state, shipment) {
        Err(reason) => Some(GrantOutcome::Refused { reason }),
        Ok((_, copy)) if is_held(state, &shipment.record) => Some(GrantOutcome::Adopted {
            copy: copy.incarnation,
        }),
        Ok(_) => None,
    }
}

/// Whether this region has the record already.
pub(crate) fn is_held(state: &State, record: &GrantRecord) -> bool {
    match record {
        GrantRecord::Live(grant) => state
            .grant(&grant.key, &grant.id)
            .is_some_and(|held| **held == **grant),
        GrantRecord::Ended(range) => state
            .ended_range(range.key, range.first)
            .is_some_and(|held| range.last <= held.last),
    }
}

/// Returns the key that an acceptable shipment concerns, or else the reason to refuse it.
pub(crate) fn examine_grant<'a>(
    state: &'a State,
    shipment: &GrantShipment,
) -> Result<(&'a Key, &'a MultiRegion), String> {
    let from = &shipment.from;
    let region = state.region().ok_or("this region is not bootstrapped")?;
    if let Some(problem) = address_problem(state, region, (from, shipment.from_incarnation), &shipment.to) {
        return Err(problem);
    }

    let no_copy = "this region has no protected copy of the key";
    let key: &Key = state.key(&shipment.record.key()).ok_or(no_copy)?;
    let (owner, copy) = key.owner().zip(key.multi_region.as_deref()).ok_or(no_copy)?;
    if from != owner && !is_known_to_hold(copy, from) && !copy.abandoned.contains_key(from) {
        return Err(format!("{from} is not known here to have a copy of the key"));
    }

    // Any copy may take access away, at any time.
    let grant = match &shipment.record {
        GrantRecord::Ended(range) if !range.is_valid() => {
            return Err("the range of grants is malformed".to_owned());
        }
        GrantRecord::Ended(range) if has_room_for(state, *range) => return Ok((key, copy)),
        GrantRecord::Ended(_) => return Err(too_many_ranges(state, key)),
        GrantRecord::Live(grant) => grant,
    };

    // A lost region must first revoke the grants that it has created since. After break-glass, both sides can have
    // the same generation.
    let is_split = state.is_break_glass() && state.is_lost(from);
    if shipment.generation != state.generation() || is_split || !state.may_contact_peers() {
        return Err("the two regions do not know of the same failovers yet".to_owned());
    }

    if is_unused(state, key, grant.id) {
        if state.loss_status(from) == LossStatus::Dismissed {
            return Err(format!("the council has dismissed {from}"));
        }
        if !may_add_grants(state, key, from) {
            return Err(format!(
                "{from} is not known here to have managed the key, so it cannot add grants"
            ));
        }
        if state.grant_count_on(&key.name) >= MERGED_GRANTS_PER_KEY_MAX {
            return Err(format!("the key has {MERGED_GRANTS_PER_KEY_MAX} grants here"));
        }
        if state.ended_range_count(&key.name) >= RANGES_BESIDE_NEW_GRANT_MAX {
            return Err(too_many_ranges(state, key));
        }
    }
    Ok((key, copy))
}

fn too_many_ranges(state: &State, key: &Key) -> String {
    let count = state.ended_range_count(&key.name);
    format!("the key has {count} ranges of ended grants here, which is too many")
}

/// Builds the receipt for a shipment. `None` before bootstrap.
pub(super) fn grant_receipt(
    state: &State,
    shipment: &GrantShipment,
    outcome: GrantOutcome,
) -> Option<GrantReceipt> {
    let region = state.region()?;
    let first = match &shipment.record {
        GrantRecord::Live(grant) => grant.id,
        GrantRecord::Ended(range) => range.first,
    };

    Some(GrantReceipt {
        from: region.name.clone(),
        from_incarnation: region.incarnation,
        key: shipment.record.key(),
        first,
        last: shipment.record.last(),
        outcome,
    })
}
