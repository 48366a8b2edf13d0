//! Copies of the blocks of peer regions.
//!
//! Each region keeps a copy of its blocks in every peer. The peer enforces it only on calls that it serves as that
//! region's stand-in. The copies also let blocks survive a restore: a restored region is a new incarnation, and
//! fetches the copies from its earlier incarnations before its fence is lifted.
//!
//! The copies of a lost region outlive its unpairing, until an operator lifts them or a recreated region
//! fetches them.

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
    /// Whether an operator of this region has ended the enforcement of the copy.
    pub is_lifted: bool,
}
