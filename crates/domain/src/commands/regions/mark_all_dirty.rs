//! Ships everything to a peer again.

use crate::commands::Outcome;
use crate::multi_region::identities::home_row::mark_home_rows_dirty;
use crate::multi_region::keys::resync::queue_key_for_peer;
use crate::rules::region::current_region;
use crate::vocabulary::RegionName;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Queues every record that the peer should have. Materials that it has acknowledged are not sent again.
pub(crate) fn handle(state: &State, _proposal: &Proposal, peer: &RegionName) -> Outcome {
    if state.peer(peer).is_none() {
        return Err(KmsError::RegionNotPaired(peer.clone()));
    }
    let region = current_region(state)?;
    let mut changes = Changes::none();
    for key in state.keys() {
        queue_key_for_peer(state, &mut changes, key, peer);
    }
    if !state.is_witness(peer) {
        mark_home_rows_dirty(state, &mut changes, region, peer);
    }
    Ok((Reply::Done, changes))
}
