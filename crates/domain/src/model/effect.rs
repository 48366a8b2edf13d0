//! Work that follows a committed command. Effects are only hints: the pending work is also visible in the
//! state, so the leader finds it again if an effect is lost.

use crate::model::key::KeyName;
use crate::model::multi_region::RecordId;
use crate::vocabulary::{MaterialId, RegionName};

/// A task for the leader, unless the variant says that every node runs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send the outbox entries that are queued for a peer.
    Ship {
        /// The region to send the entries to.
        peer: RegionName,
    },
    /// Send this record before the others in a long outbox, because a caller may be waiting for it.
    ShipFirst {
        /// The region to send it to.
        peer: RegionName,
        /// The record.
        record: RecordId,
    },
    /// Generate key material and propose `RotateKeyAutomatically`, because a rotation is due.
    GenerateRotationMaterial {
        /// The key that is due for rotation.
        key: KeyName,
    },
    /// On every node, evict a key's material from the cache.
    Evict {
        /// The key whose material is evicted.
        key: KeyName,
        /// The material to evict, or `None` for all.
        material: Option<MaterialId>,
    },
}
