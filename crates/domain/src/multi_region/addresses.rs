//! Checks the sender and the addressee of a shipment.

use crate::State;
use crate::model::rows::Region;
use crate::vocabulary::{Incarnation, RegionName};

/// Returns the reason to refuse a shipment unless it is addressed to this region and comes from the paired
/// incarnation of a peer.
pub(crate) fn address_problem(
    state: &State,
    region: &Region,
    (from, from_incarnation): (&RegionName, Incarnation),
    to: &RegionName,
) -> Option<String> {
    if *to != region.name {
        return Some(format!(
            "the shipment is addressed to {to}, not to {}",
            region.name
        ));
    }
    let pinned = state
        .peer(from)
        .is_some_and(|peer| peer.incarnation == from_incarnation);
    (!pinned).then(|| format!("the current incarnation of {from} is not paired with this region"))
}
