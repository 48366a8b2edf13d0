//! The replication status of a key's copies as this region knows it, for DescribeReplication.

use super::rotation::{is_protected, rotation_blocked_by};
use crate::State;
use crate::model::key::KeyName;
use crate::model::multi_region::{Handover, RecordId, RecordStamp, ReplicaPhase, Role};
use crate::model::rows::Refusal;
use crate::vocabulary::{RegionName, Timestamp};

/// The replication status of one multi-Region key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyReplication {
    /// The key that this status describes.
    pub key: KeyName,
    /// The role of this region's copy.
    pub role: Role,
    /// The stamp of this copy's record.
    pub stamp: RecordStamp,
    /// Whether this copy is still waiting for key materials.
    pub creating: bool,
    /// The handover that this region has offered, if any.
    pub handover: Option<Handover>,
    /// Whether another region is known to hold all of the key's materials.
    pub protected: bool,
    /// The replicas that a pending rotation is waiting for.
    pub rotation_blocked_by: Vec<RegionName>,
    /// For a primary, its replicas. For a replica, its primary.
    pub peers: Vec<PeerReplication>,
}

/// The status of a peer region's copy, as this region knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerReplication {
    /// The peer region.
    pub region: RegionName,
    /// The role of the peer's copy.
    pub role: Role,
    /// Whether the replica has been created. `None` for a primary.
    pub phase: Option<ReplicaPhase>,
    /// The newest record that the peer has acknowledged to this region.
    pub acknowledged: Option<RecordStamp>,
    /// The log time since which the peer has been behind. `None` if it is current.
    pub dirty_since: Option<Timestamp>,
    /// The peer's last refusal of the pending record.
    pub refusal: Option<Refusal>,
}

/// Describes the copies of `key`. `None` if the key is unknown or not multi-Region.
pub fn describe(state: &State, key: &KeyName) -> Option<KeyReplication> {
    let multi_region = state.key(key)?.multi_region.as_deref()?;
    let peers = match multi_region.role {
        Role::Replica => vec![PeerReplication {
            region: multi_region.epoch.region.clone(),
            role: Role::Primary,
            phase: None,
            acknowledged: None,
            dirty_since: None,
            refusal: None,
        }],
        Role::Primary => multi_region
            .replicas
            .iter()
            .map(|(region, replica)| {
                let dirty = state.outbox_row(region, &RecordId::Key(*key));
                PeerReplication {
                    region: region.clone(),
                    role: Role::Replica,
                    phase: Some(replica.phase),
                    acknowledged: replica.acknowledged.clone(),
                    dirty_since: dirty.map(|row| row.since),
                    refusal: dirty.and_then(|row| row.refusal.as_deref().cloned()),
                }
            })
            .collect(),
    };
    Some(KeyReplication {
        key: *key,
        role: multi_region.role,
        stamp: multi_region.stamp(),
        creating: multi_region.creating,
        handover: multi_region.handover.as_deref().cloned(),
        protected: is_protected(state, key),
        rotation_blocked_by: rotation_blocked_by(state, key),
        peers,
    })
}
