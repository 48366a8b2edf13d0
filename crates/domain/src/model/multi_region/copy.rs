//! The replication state of this region's copy of a multi-Region key.

use super::link::{Link, SharedDisable};
use super::proofs::{HandoverProof, RecordStamp};
use super::replica::Replica;
use crate::model::history::History;
use crate::model::key::KeyName;
use crate::model::recovery::{FailoverProgress, Takeover};
use crate::vocabulary::{Epoch, Incarnation, RegionMap, RegionName, Timestamp, first_counter};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Role of this region's copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The only copy that may change the key's shared state.
    Primary,
    /// Follows the primary's record.
    Replica,
}

/// The additional state of a multi-Region key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultiRegion {
    /// Role of this copy.
    pub role: Role,
    /// The epoch of this copy's record. Its region is the "recorded primary".
    pub epoch: Epoch,
    /// Orders records within an epoch.
    pub shared_revision: u64,
    /// The highest epoch counter that this copy has promised. Up to this counter, it accepts an epoch only
    /// from the recorded primary.
    pub epoch_promised: u64,
    /// The random incarnation of this copy. A replica that is deleted and re-created gets a new one.
    pub incarnation: Incarnation,
    /// The key's replicas. The primary tracks the progress of each; a replica has only the list.
    pub replicas: RegionMap<Replica>,
    /// Whether this copy is a new replica that still lacks material (key state Creating).
    pub creating: bool,
    /// The handover in progress, if any (key state Updating).
    pub handover: Option<Box<Handover>>,
    /// The proofs of all handovers since the last epoch that every replica acknowledged, oldest first. A
    /// replica stores those that came with its record.
    pub proofs: Vec<HandoverProof>,
    /// On an orphan, the progress of the search for a new primary.
    pub failover: Option<Box<FailoverProgress>>,
    /// The key's shared state at each recent failover, oldest first.
    pub takeovers: Vec<Takeover>,
    /// The region that was the primary before a failover, and so the target of a failback. A planned handover
    /// clears it.
    pub lost_home: Option<RegionName>,
    /// If this copy became primary under a break-glass resolution, the digest of that resolution.
    pub break_glass_digest: Option<[u8; 32]>,
    /// The regions whose replicas were removed when the council dismissed them. Shared.
    pub lost_copies: BTreeSet<RegionName>,
    /// Whether this copy came from a backup, and no other region has yet confirmed that it should still
    /// exist.
    pub unconfirmed: bool,
    /// The abandoned replicas that have not acknowledged their notice, each with its incarnation. Shared.
    pub abandoned: BTreeMap<RegionName, Incarnation>,
    /// Set if an operator of this region has linked the copy.
    pub link: Option<Box<Link>>,
    /// The edits of the settings of a linked key, a protected key or a KMIP object.
    pub history: Option<Arc<History>>,
}

/// A planned move of the primary role that this region has started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handover {
    /// The region that will become primary.
    pub target: RegionName,
    /// The epoch offered to the target.
    pub epoch: Epoch,
    /// The log time at which the handover began.
    pub since: Timestamp,
}

/// The record of a deleted copy of a multi-Region key. It never expires, because a delayed record could
/// otherwise re-create the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tombstone {
    /// The key whose copy was deleted.
    pub key: KeyName,
    /// The incarnation of the deleted copy.
    pub incarnation: Incarnation,
    /// The stamp of the copy's last record. Only a newer record may create the key here again.
    pub stamp: RecordStamp,
    /// The recorded primary, until it has acknowledged the deletion of this replica.
    pub report_to: Option<RegionName>,
    /// The log time of the deletion.
    pub deleted_at: Timestamp,
    /// For a deleted primary, the regions that have not acknowledged a notice: abandoned replicas, each with
    /// its incarnation, and other council members, with [`Incarnation::ALL`], that must learn of the
    /// deletion. For any deleted copy, the regions that must learn of a handover, with [`Incarnation::NONE`].
    pub abandoned: BTreeMap<RegionName, Incarnation>,
    /// The handover proofs that lead to the copy's last epoch. They accompany those notices.
    pub proofs: Vec<HandoverProof>,
    /// The incarnations that ended here before this one, oldest first.
    pub earlier: Vec<Incarnation>,
    /// The disables that preceded the deletion, if a caller has deleted all copies of a protected key or a KMIP object.
    pub deleted_by: Vec<SharedDisable>,
}

impl Tombstone {
    /// Whether this incarnation of the copy has ended.
    pub fn covers(&self, incarnation: Incarnation) -> bool {
        self.incarnation == incarnation || self.earlier.contains(&incarnation)
    }
}

impl MultiRegion {
    /// A primary without replicas or history.
    pub fn first(epoch: Epoch, incarnation: Incarnation) -> Self {
        Self {
            role: Role::Primary,
            shared_revision: 1,
            epoch_promised: epoch.counter,
            epoch,
            incarnation,
            replicas: RegionMap::new(),
            creating: false,
            handover: None,
            proofs: Vec::new(),
            failover: None,
            takeovers: Vec::new(),
            lost_home: None,
            break_glass_digest: None,
            lost_copies: BTreeSet::new(),
            link: None,
            history: None,
            unconfirmed: false,
            abandoned: BTreeMap::new(),
        }
    }

    /// Whether this copy is the primary and has no handover in progress. Only then may it change shared
    /// state.
    pub fn decides_shared_state(&self) -> bool {
        self.role == Role::Primary && self.handover.is_none()
    }

    /// Advances a primary's epoch to the start of `generation`, unless it is already there. This is necessary
    /// because a region that has yielded for a key that it lacks rejects replicas requested in an earlier
    /// generation.
    pub(crate) fn join_generation(&mut self, generation: u64) {
        self.epoch.counter = self.epoch.counter.max(first_counter(generation));
        self.epoch_promised = self.epoch_promised.max(self.epoch.counter);
    }

    /// The regions of the replicas that rotations do not wait for. Shared.
    pub fn excluded(&self) -> BTreeSet<RegionName> {
        let excluded = self.replicas.iter().filter(|(_, replica)| replica.excluded);
        excluded.map(|(region, _)| region.clone()).collect()
    }

    /// The stamp of this copy's record.
    pub fn stamp(&self) -> RecordStamp {
        RecordStamp {
            epoch: self.epoch.clone(),
            shared_revision: self.shared_revision,
        }
    }

    /// The regions to notify when the key's record changes: its replicas, and its abandoned replicas with a
    /// pending notice.
    pub(crate) fn record_recipients(&self) -> impl Iterator<Item = &RegionName> {
        let abandoned = self
            .abandoned
            .keys()
            .filter(|region| !self.replicas.contains_key(region));
        self.replicas.keys().chain(abandoned)
    }
}
