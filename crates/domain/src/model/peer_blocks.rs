//! Copies of the blocks of peer regions.
//!
//! A block is regional, so a restore would lose those that were added after the backup. Each region therefore
//! keeps a copy of its blocks in every peer, which stores it without enforcing it. A restored region is a new
//! incarnation: it fetches the copies from its earlier incarnations before its fence is lifted.

use super::identity::Block;
use crate::vocabulary::{Incarnation, RegionName};

/// Identifies a copy. It is a MAC that only the block's own region can compute, so a peer cannot forge
/// blocks.
pub type BlockTag = [u8; 32];

/// A copy of a peer region's block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerBlock {
    /// The region that enforces the block.
    pub region: RegionName,
    /// The tag that covers the other fields of this copy.
    pub tag: BlockTag,
    /// The incarnation of the peer region that sent the copy.
    pub incarnation: Incarnation,
    /// The entry of the peer's deny list.
    pub block: Block,
}
