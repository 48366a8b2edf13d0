//! Updates the copy of a peer region's blocks. See [`crate::model::peer_blocks`].

use crate::commands::Outcome;
use crate::limits::{BLOCKS_PER_COMMAND_MAX, PEER_BLOCK_TEXT_BYTES_MAX, PEER_BLOCKS_MAX};
use crate::model::command::UpdatePeerBlocks;
use crate::model::peer_blocks::PeerBlock;
use crate::model::rows::{Row, RowKey};
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Applies the update. A fenced region does so too, because restored regions would otherwise wait for each
/// other.
pub(crate) fn handle(state: &State, command: &UpdatePeerBlocks) -> Outcome {
    let UpdatePeerBlocks {
        region,
        store,
        discard,
    } = command;
    let peer = state
        .peer(region)
        .ok_or_else(|| KmsError::RegionNotPaired(region.clone()))?;
    let is_valid = |copy: &PeerBlock| {
        copy.region == peer.name
            && copy.incarnation == peer.incarnation
            && copy.block.reason.len() + copy.block.operator.len() <= PEER_BLOCK_TEXT_BYTES_MAX
    };
    if store.len().max(discard.len()) > BLOCKS_PER_COMMAND_MAX || !store.iter().all(is_valid) {
        return Err(KmsError::Validation(format!(
            "an update may contain at most {BLOCKS_PER_COMMAND_MAX} blocks, all from the pinned incarnation \
             of {region}, each with at most {PEER_BLOCK_TEXT_BYTES_MAX} bytes of text"
        )));
    }
    let stays = |copy: &&Arc<PeerBlock>| copy.incarnation == peer.incarnation && !discard.contains(&copy.tag);
    if state.peer_blocks(region).filter(stays).count() + store.len() > PEER_BLOCKS_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "at most {PEER_BLOCKS_MAX} blocks of {region} can be stored"
        )));
    }
    let mut changes = Changes::none();
    for tag in discard {
        changes.remove(RowKey::PeerBlock(region.clone(), *tag));
    }
    for copy in store {
        changes.put(Row::PeerBlock(Arc::new(copy.clone())));
    }
    Ok((Reply::Done, changes))
}
