//! Encodes the copies of a region's blocks (deny list entries) that its peers store. See
//! [`kms_domain::model::peer_blocks`].

use std::sync::Arc;

use kms_domain::Row;
use kms_domain::model::identity::Block;
use kms_domain::model::peer_blocks::PeerBlock;
use kms_domain::vocabulary::{Incarnation, RegionName};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{decode_row, encode_row};

/// Encodes a block. A copy's authentication tag covers these bytes.
pub(crate) fn encode_block(block: &Block) -> Vec<u8> {
    encode_row(&Row::Block(Arc::new(Block {
        all_regions: false,
        ..block.clone()
    })))
}

pub(crate) fn encode_copy(copy: &PeerBlock) -> pb::BlockCopy {
    pb::BlockCopy {
        incarnation: copy.incarnation.0.to_vec(),
        row: encode_block(&copy.block),
        tag: copy.tag.to_vec(),
        all_regions: false,
    }
}

/// Decodes a copy of one of `region`'s blocks; `None` if it is malformed. Does not verify the tag.
pub(crate) fn decode_copy(region: &RegionName, copy: &pb::BlockCopy) -> Option<PeerBlock> {
    let Row::Block(block) = decode_row(&copy.row).ok()? else {
        return None;
    };
    Some(PeerBlock {
        region: region.clone(),
        tag: copy.tag.as_slice().try_into().ok()?,
        incarnation: Incarnation(copy.incarnation.as_slice().try_into().ok()?),
        block: Arc::unwrap_or_clone(block),
        is_lifted: false,
    })
}
