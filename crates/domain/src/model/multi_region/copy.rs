//! A region's copy of what makes a key multi-Region: its role, and on the primary, its replicas.

use super::link::Link;
use super::proofs::{HandoverProof, RecordStamp};
use super::replica::Replica;
use crate::model::key::KeyName;
use crate::model::recovery::{Succession, Taken};
use crate::vocabulary::{Epoch, Incarnation, RegionName, Timestamp, first_counter};
use std::collections::{BTreeMap, BTreeSet};

/// Role of this region's copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Decides shared state.
    Primary,
    /// Follows the primary's record.
    Replica,
}

/// What a multi-Region key has beyond an ordinary one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultiRegion {
    /// Role of this copy.
    pub role: Role,
    /// The epoch of the record held here; its region is the recorded primary.
    pub epoch: Epoch,
    /// Orders records within an epoch.
    pub shared_revision: u64,
    /// No epoch with a counter at or below this is voted for or accepted from anyone but its recorded holder.
    pub epoch_promised: u64,
    /// Random life of this copy; renewed when a replica is deleted and made again.
    pub incarnation: Incarnation,
    /// Every replica and its standing. On a replica, its copy of the primary's set (without standings).
    pub replicas: BTreeMap<RegionName, Replica>,
    /// The copy has not received everything yet (state Creating).
    pub creating: bool,
    /// A hand-over is under way (state Updating).
    pub handover: Option<Handover>,
    /// Signed hand-overs since the epoch that every replica has acknowledged, oldest first. On a replica those that came
    /// with the record.
    pub proofs: Vec<HandoverProof>,
    /// On an orphan, where it stands in finding a new primary.
    pub succession: Option<Succession>,
    /// What was known of the key each time that its role was taken after a loss, oldest first.
    pub taken: Vec<Taken>,
    /// The region whose loss has brought the role to another one, until it is moved in plan.
    pub lost_home: Option<RegionName>,
    /// The digest of the resolution under which this copy took the role, if its region went on alone by that one.
    pub taken_alone: Option<[u8; 32]>,
    /// Regions that had a replica until they were dismissed. Shared.
    pub lost_copies: BTreeSet<RegionName>,
    /// The copy came from a backup, and no other region has said since that it is still wanted.
    pub unconfirmed: bool,
    /// Replicas that were given up and have yet to be told, each with its life. Shared.
    pub abandoned: BTreeMap<RegionName, Incarnation>,
    /// Present where an operator of this region has linked the copy.
    pub link: Option<Box<Link>>,
}

/// A planned move of the primary role that has begun here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handover {
    /// The region that is to be primary.
    pub target: RegionName,
    /// The epoch it will hold.
    pub epoch: Epoch,
    /// Log time at which the move began.
    pub since: Timestamp,
}

/// A multi-Region key that was here. Never expires: without it a delayed record would bring the key back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tombstone {
    /// The key.
    pub key: KeyName,
    /// The life that ended.
    pub incarnation: Incarnation,
    /// The newest record that life had seen; only a newer one may create the key here again.
    pub stamp: RecordStamp,
    /// The recorded primary is to be told; none once it knows.
    pub tell: Option<RegionName>,
    /// Log time of the end.
    pub deleted_at: Timestamp,
    /// Of a primary: replicas that were given up and have yet to be told, each with its life; with [`Incarnation::ALL`], other members of the
    /// council that have yet to hear of the key's end.
    pub abandoned: BTreeMap<RegionName, Incarnation>,
    /// Hand-overs that lead to the epoch in which it ended, for those.
    pub proofs: Vec<HandoverProof>,
}

impl MultiRegion {
    /// Whether this copy may change shared state now: it is the primary and no hand-over is under way.
    pub fn decides_shared_state(&self) -> bool {
        self.role == Role::Primary && self.handover.is_none()
    }

    /// A primary goes on in the first epoch of this generation, unless it is there. A region that has yielded to others of a key
    /// that it does not have takes no replica that was asked for earlier.
    pub(crate) fn join_generation(&mut self, generation: u64) {
        self.epoch.counter = self.epoch.counter.max(first_counter(generation));
        self.epoch_promised = self.epoch_promised.max(self.epoch.counter);
    }

    /// Replicas for which no rotation waits. Shared.
    pub fn excluded(&self) -> BTreeSet<RegionName> {
        let excluded = self.replicas.iter().filter(|(_, replica)| replica.excluded);
        excluded.map(|(region, _)| region.clone()).collect()
    }

    /// The stamp of the record held here.
    pub fn stamp(&self) -> RecordStamp {
        RecordStamp {
            epoch: self.epoch.clone(),
            shared_revision: self.shared_revision,
        }
    }

    /// Regions that hear of each change of the key's record: those with a replica, and those whose replica was given up.
    pub(crate) fn told(&self) -> impl Iterator<Item = &RegionName> {
        let abandoned = self
            .abandoned
            .keys()
            .filter(|region| !self.replicas.contains_key(*region));
        self.replicas.keys().chain(abandoned)
    }
}
