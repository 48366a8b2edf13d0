//! Enforces blocks again that a peer region has returned after a restore. See [`crate::peer_blocks`].

use super::Outcome;
use crate::identity::Block;
use crate::rows::Row;
use crate::{Changes, Reply, State};
use std::sync::Arc;

/// Blocks of an earlier incarnation of this region. The proposer has verified their tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreBlocks {
    /// At most [`crate::limits::BLOCKS_PER_COMMAND_MAX`].
    pub blocks: Vec<Block>,
}

/// Adds the blocks that are missing. The identity need not be known: it may be newer than the backup, and
/// must be blocked already when it arrives from its home region.
pub(crate) fn handle(state: &State, command: &RestoreBlocks) -> Outcome {
    let mut changes = Changes::none();
    for block in command
        .blocks
        .iter()
        .filter(|block| state.block(&block.of).is_none())
    {
        changes.put(Row::Block(Arc::new(block.clone())));
    }
    Ok((Reply::Done, changes))
}
