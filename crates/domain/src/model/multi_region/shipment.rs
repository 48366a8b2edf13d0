//! What regions tell each other about one key.

use super::link::Linked;
use super::proofs::{HandoverProof, Possession, RecordStamp};
use super::replica::ReplicaCreation;
use crate::feature_level::{ABANDONMENT_LEVEL, ASIDE_LEVEL, LINKING_LEVEL, LOST_COPIES_LEVEL};
use crate::model::key::{KeyName, PendingRotation, RotationKind};
use crate::model::recovery::{Abandonment, Claim, Taken};
use crate::vocabulary::{
    Epoch, Incarnation, KeyOrigin, KeySpec, KeyUsage, MaterialId, RegionName, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};

/// What primary and replicas of a key have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedRecord {
    /// Orders this record.
    pub stamp: RecordStamp,
    /// Kind of material.
    pub spec: KeySpec,
    /// What the key is for.
    pub usage: KeyUsage,
    /// Where the material comes from.
    pub origin: KeyOrigin,
    /// When the key was made, as shown.
    pub creation_date: Timestamp,
    /// The material that encrypts.
    pub current_material: Option<MaterialId>,
    /// When that material became current, as shown; the addressee may have received it before it was.
    pub current_rotation_date: Option<Timestamp>,
    /// What made it current.
    pub current_rotation_kind: Option<RotationKind>,
    /// Automatic rotation is on.
    pub rotation_automatic: bool,
    /// Its period, in days.
    pub rotation_period_days: u32,
    /// Its next date.
    pub rotation_next_date: Option<Timestamp>,
    /// On-demand rotations so far.
    pub on_demand_count: u32,
    /// A rotation under way: material that is held but does not encrypt yet.
    pub pending: Option<PendingRotation>,
    /// Replicas and their lives, without the primary.
    pub replicas: BTreeMap<RegionName, Incarnation>,
    /// The life of the primary's own copy, by which it is known once it is a replica.
    pub primary_incarnation: Incarnation,
    /// The primary role is being handed to this region at this epoch.
    pub handover: Option<Epoch>,
    /// What is shared of an imported key's materials; present exactly when the origin is EXTERNAL.
    pub import: Option<SharedImport>,
    /// Replicas for which no rotation waits.
    pub excluded: BTreeSet<RegionName>,
    /// See [`crate::model::multi_region::MultiRegion::taken`].
    pub taken: Vec<Taken>,
    /// See [`crate::model::multi_region::MultiRegion::lost_home`].
    pub lost_home: Option<RegionName>,
    /// See [`crate::model::multi_region::MultiRegion::lost_copies`].
    pub lost_copies: BTreeSet<RegionName>,
    /// See [`crate::model::multi_region::MultiRegion::abandoned`].
    pub abandoned: BTreeMap<RegionName, Incarnation>,
    /// What linked copies follow, if the primary is linked.
    pub linked: Option<Box<Linked>>,
}

impl SharedRecord {
    /// The feature level that a region needs to read what it says of losses and of excluded replicas.
    pub fn feature_level(&self) -> u32 {
        let has_recovery_fields =
            !self.excluded.is_empty() || !self.taken.is_empty() || self.lost_home.is_some();
        match (self.lost_copies.is_empty(), has_recovery_fields) {
            _ if self.linked.is_some() => LINKING_LEVEL,
            _ if !self.abandoned.is_empty() => ABANDONMENT_LEVEL,
            (false, _) => LOST_COPIES_LEVEL,
            (true, true) => ASIDE_LEVEL,
            (true, false) => 0,
        }
    }

    /// Leaves out what a region of this feature level does not know.
    pub(crate) fn fit_level(&mut self, level: u32) {
        if level < ASIDE_LEVEL {
            self.excluded.clear();
            self.taken.clear();
            self.lost_home = None;
        }
        if level < LOST_COPIES_LEVEL {
            self.lost_copies.clear();
        }
        if level < LINKING_LEVEL {
            self.linked = None;
        }
        if level < ABANDONMENT_LEVEL {
            self.abandoned.clear();
        }
    }
}

/// What primary and replicas of an imported key have in common beside its settings. Bytes never travel.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SharedImport {
    /// The material that waits for RotateKeyOnDemand.
    pub pending: Option<MaterialId>,
    /// All materials, `pending` included; a material that is not named here was deleted before it was ever current.
    pub materials: BTreeSet<MaterialId>,
}

/// One message about one key, from its recorded primary. `M` is [`crate::model::key::WrappedMaterial`] inside a region and
/// the sealed form between regions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shipment<M> {
    /// The sender.
    pub from: RegionName,
    /// The sender's life; must be the pinned one.
    pub from_incarnation: Incarnation,
    /// The addressee.
    pub to: RegionName,
    /// The key.
    pub key: KeyName,
    /// What is said.
    pub body: ShipmentBody<M>,
}

/// What a shipment says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShipmentBody<M> {
    /// The key's current shared record.
    Record {
        /// The record.
        record: Box<SharedRecord>,
        /// The life of the replica that the sender believes is there.
        replica_incarnation: Incarnation,
        /// Materials that the addressee is not known to hold, current and pending first.
        materials: Vec<MaterialInRecord<M>>,
        /// No material beyond these is missing at the addressee.
        complete: bool,
        /// Of an orphan: that the sender has a copy.
        possession: Option<Box<Possession>>,
        /// After a loss, and to an excluded replica, all materials that the primary holds: a lost one that returns may have
        /// others.
        known_materials: Vec<KnownMaterial>,
        /// What the addressee needs to create the replica, until it has said that it did.
        creation: Option<ReplicaCreation>,
        /// Links the epochs from one the addressee may know to the record's.
        proofs: Vec<HandoverProof>,
    },
    /// From a replica's region to the recorded primary: that life of the replica has ended.
    ReplicaGone {
        /// The life that ended.
        incarnation: Incarnation,
    },
    /// From a replica's region to the recorded primary: these imported materials' bytes are here.
    MaterialsImported {
        /// The replica's life.
        incarnation: Incarnation,
        /// Orders what this life says; an older word never counts after a newer one.
        revision: u64,
        /// Materials whose bytes are here, ascending.
        materials: Vec<MaterialId>,
    },
    /// From a region with an orphan to the others: it claims the primary role.
    Claim(Box<Claim>),
    /// From the primary's region, also after the key's end, to one whose replica it has given up.
    Abandoned(Box<Abandonment>),
}

/// A material that the addressee may hold already. It may have been current for a while without that region's knowledge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownMaterial {
    /// The material.
    pub material_id: MaterialId,
    /// When it became current. `None` for the first one, and before.
    pub rotation_date: Option<Timestamp>,
    /// How it did.
    pub rotation_kind: Option<RotationKind>,
}

/// A material as it travels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaterialInRecord<M> {
    /// Its id.
    pub material_id: MaterialId,
    /// When it became current, as shown.
    pub rotation_date: Option<Timestamp>,
    /// What made it current.
    pub rotation_kind: Option<RotationKind>,
    /// The secret, sealed or wrapped; of imported material, the commitment to it.
    pub material: M,
}
