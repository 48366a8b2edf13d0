//! Holds the parcels that one site leaves for another.

use crate::commands::Outcome;
use crate::limits::{HELD_PARCEL_BYTES_MAX, HELD_PARCELS_MAX};
use crate::model::parcels::{HeldParcel, ReleaseParcels};
use crate::model::rows::{Row, RowKey};
use crate::vocabulary::{Incarnation, RegionName};
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Stores a parcel, in place of those whose changes it covers.
pub(crate) fn hold(state: &State, parcel: &HeldParcel) -> Outcome {
    let HeldParcel { to, from, .. } = parcel;
    check_site(state, to, parcel.to_incarnation)?;
    check_site(state, from, parcel.from_incarnation)?;
    if parcel.after >= parcel.through || to == from {
        return Err(KmsError::Validation("the parcel is malformed".to_owned()));
    }

    // A successor fetches the parcels after the vote. A later one would be acknowledged to a caller, and never applied.
    let ballot = state.ballot(state.newest_resolution_number().saturating_add(1));
    let vote = ballot.and_then(|ballot| ballot.voted.as_ref());
    if state.is_lost(from) || vote.is_some_and(|vote| vote.motion.lost.contains(from)) {
        return Err(KmsError::Validation(format!("{from} is being declared lost")));
    }

    let mut changes = Changes::none();
    let (mut count, mut bytes) = state.held_parcel_size(to);
    let overlapping = state.held_parcels_from(to, from, parcel.after);
    for held in overlapping.take_while(|held| held.through <= parcel.through) {
        if held.after >= parcel.after && held.from_incarnation == parcel.from_incarnation {
            changes.remove(RowKey::HeldParcel(to.clone(), from.clone(), held.through));
            count = count.saturating_sub(1);
            bytes = bytes.saturating_sub(held.bytes.len());
        }
    }

    if count >= HELD_PARCELS_MAX || bytes + parcel.bytes.len() > HELD_PARCEL_BYTES_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "this region has no room for more changes for {to}"
        )));
    }
    changes.put(Row::HeldParcel(Arc::new(parcel.clone())));
    Ok((Reply::Done, changes))
}

/// Drops parcels that their recipient has applied.
pub(crate) fn release(_: &State, command: &ReleaseParcels) -> Outcome {
    let mut changes = Changes::none();
    for through in &command.parcels {
        changes.remove(RowKey::HeldParcel(
            command.to.clone(),
            command.from.clone(),
            *through,
        ));
    }
    Ok((Reply::Done, changes))
}

fn check_site(state: &State, name: &RegionName, incarnation: Incarnation) -> Result<(), KmsError> {
    match state.peer(name) {
        Some(peer) if peer.incarnation == incarnation && !peer.is_witness => Ok(()),
        _ => Err(KmsError::RegionNotPaired(name.clone())),
    }
}
