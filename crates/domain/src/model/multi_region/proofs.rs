//! The version of a key's shared record, and the evidence that accompanies a record between regions.

use crate::vocabulary::{Epoch, MaterialId};
use std::sync::Arc;

/// Orders shared records of one key: by epoch, then by revision within it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordStamp {
    /// Who decides.
    pub epoch: Epoch,
    /// Its count of changes.
    pub shared_revision: u64,
}

/// Shows that the sender holds a material of the key. Nobody else is told of its material.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Possession {
    /// The material.
    pub material_id: MaterialId,
    /// What only its holders can say: [`crate::multi_region::Reseal::possession`].
    pub tag: [u8; 32],
}

/// The holder of an epoch says who holds the next. Signed by the region key of `from`'s region over
/// (cluster, account, key id, from, to).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandoverProof {
    /// The epoch that is left.
    pub from: Epoch,
    /// The epoch that follows.
    pub to: Epoch,
    /// Ed25519 signature.
    pub signature: Arc<[u8]>,
}
