//! The ids under which nodes write their trails.
//!
//! A node keeps its id when its disk is replaced, but its trail begins again. Each generation of its data folder is
//! therefore a writer of its own, which the rest of this crate treats like another node.

use crate::changes::node_of;

/// The distance between the ids of a node's generations.
const GENERATION_STEP: u64 = 1_000_000_000;

/// The highest generation whose chain of changes has an id.
pub const GENERATION_MAX: u32 = 6_999;

/// Returns the id under which a node writes. For generation 0, that is the node's id.
pub fn writer_id(node_id: u64, generation: u32) -> u64 {
    node_id.wrapping_add(u64::from(generation) * GENERATION_STEP)
}

/// Returns the id of the node that wrote a trail, as operators know it.
pub fn node_id_of(trail: u64) -> u64 {
    node_of(trail) % GENERATION_STEP
}

/// Returns the generation of the data folder that a trail began in.
pub(crate) fn generation_of(trail: u64) -> u64 {
    node_of(trail) / GENERATION_STEP
}

/// Returns the id under which the same node wrote before it got its present data folder.
pub const fn previous_writer(writer: u64) -> Option<u64> {
    writer.checked_sub(GENERATION_STEP)
}
