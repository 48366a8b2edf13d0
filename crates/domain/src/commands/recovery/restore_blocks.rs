//! Enforces blocks again that a peer region has returned after a restore. See [`crate::model::peer_blocks`].

use crate::commands::Outcome;
use crate::model::command::RestoreBlocks;
use crate::model::rows::Row;
use crate::{Changes, Reply, State};
use std::sync::Arc;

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
