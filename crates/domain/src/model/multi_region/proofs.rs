//! The version of a key's shared record, and the evidence that accompanies a record between regions.

use crate::vocabulary::{Epoch, MaterialId};
use std::sync::Arc;

/// The version of a key's shared record. Stamps are ordered by epoch, then by revision.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordStamp {
    /// The epoch of the primary that wrote the record.
    pub epoch: Epoch,
    /// The revision, which increases with every change to shared state.
    pub shared_revision: u64,
}

/// Proves that the sender has one of the key's materials. A region does not disclose a key's material to a
/// region that is neither known nor proven to have a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Possession {
    /// The material from which `tag` was computed.
    pub material_id: MaterialId,
    /// A tag that only a holder of the material can compute. See [`crate::multi_region::Reseal::possession`].
    pub tag: [u8; 32],
}

/// A primary's signed statement of which region holds the next epoch. The region of `from` signs the cluster
/// name, account, key id and both epochs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandoverProof {
    /// The old epoch.
    pub from: Epoch,
    /// The new epoch.
    pub to: Epoch,
    /// Ed25519 signature.
    pub signature: Arc<[u8]>,
}
