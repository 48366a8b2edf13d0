//! The shipments that replicate a multi-Region key.

use super::link::{Linked, SharedDisable};
use super::proofs::{HandoverProof, Possession, RecordStamp};
use super::replica::ReplicaCreation;
use crate::model::history::History;
use crate::model::key::{ImportTerm, KeyName, PendingRotation, RotationKind};
use crate::model::kmip::KmipObject;
use crate::model::recovery::{Abandonment, Claim, Takeover};
use crate::vocabulary::{
    Epoch, Incarnation, KeyOrigin, KeySpec, KeyUsage, MaterialId, RegionName, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The state that a primary shares with its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedRecord {
    /// The version of this record.
    pub stamp: RecordStamp,
    /// The type of the key's material, which is the same in every copy.
    pub spec: KeySpec,
    /// The cryptographic operations that the key is for, which are the same in every copy.
    pub usage: KeyUsage,
    /// The origin of the key material.
    pub origin: KeyOrigin,
    /// The creation time that callers see.
    pub creation_date: Timestamp,
    /// The material used for encryption.
    pub current_material: Option<MaterialId>,
    /// When that material became current. The record carries this because the receiver may have got the
    /// material while it was still only prepared.
    pub current_rotation_date: Option<Timestamp>,
    /// The kind of rotation that made that material current.
    pub current_rotation_kind: Option<RotationKind>,
    /// Whether automatic rotation is enabled.
    pub rotation_automatic: bool,
    /// The automatic rotation period, in days.
    pub rotation_period_days: u32,
    /// The time of the next automatic rotation.
    pub rotation_next_date: Option<Timestamp>,
    /// The number of on-demand rotations so far.
    pub on_demand_count: u32,
    /// The rotation in progress, whose material is not used for encryption yet.
    pub pending: Option<PendingRotation>,
    /// The replicas, each with its incarnation. Does not include the primary.
    pub replicas: BTreeMap<RegionName, Incarnation>,
    /// The incarnation of the primary's own copy, which identifies that copy if it later becomes a replica.
    pub primary_incarnation: Incarnation,
    /// The epoch offered in a handover that is in progress. Its region is the handover's target.
    pub handover: Option<Epoch>,
    /// The shared import state. Set if and only if the origin is EXTERNAL.
    pub import: Option<SharedImport>,
    /// The replicas that rotations do not wait for.
    pub excluded: BTreeSet<RegionName>,
    /// See [`crate::model::multi_region::MultiRegion::takeovers`].
    pub takeovers: Vec<Takeover>,
    /// See [`crate::model::multi_region::MultiRegion::lost_home`].
    pub lost_home: Option<RegionName>,
    /// See [`crate::model::multi_region::MultiRegion::lost_copies`].
    pub lost_copies: BTreeSet<RegionName>,
    /// See [`crate::model::multi_region::MultiRegion::abandoned`].
    pub abandoned: BTreeMap<RegionName, Incarnation>,
    /// The settings that linked copies follow. Set if the primary is linked.
    pub linked: Option<Box<Linked>>,
    /// Set if and only if the key is a KMIP object.
    pub kmip: Option<Box<KmipObject>>,
    /// Whether the key was adopted from a previous KMS.
    pub is_adopted: bool,
    /// The edits of the settings in `linked` or `kmip`.
    pub history: Option<Arc<History>>,
}

impl SharedRecord {
    /// See [`crate::model::key::Key::owner`].
    pub fn owner(&self) -> Option<&RegionName> {
        Some(&self.linked.as_ref()?.protected.as_ref()?.owner)
    }

    /// See [`crate::model::protection::ProtectedSettings::scheduled_by`].
    pub fn deletion_id(&self) -> &[SharedDisable] {
        let settings = self.linked.as_ref().and_then(|linked| linked.protected.as_ref());
        settings.map_or(&[], |settings| &settings.scheduled_by)
    }
}

/// The shared import state of a key with origin EXTERNAL.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SharedImport {
    /// The material that is pending rotation by RotateKeyOnDemand.
    pub pending: Option<MaterialId>,
    /// All of the key's materials, including `pending`. Any other material was deleted before it became
    /// current.
    pub materials: BTreeSet<MaterialId>,
    /// See [`crate::model::key::Import::terms`].
    pub terms: Vec<ImportTerm>,
}

/// A replication message about one key. `M` is the form of its key material:
/// [`crate::model::key::WrappedMaterial`] within a region, and HPKE ciphertext between regions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shipment<M> {
    /// The sending region.
    pub from: RegionName,
    /// The sender's incarnation, which must be the pinned one.
    pub from_incarnation: Incarnation,
    /// The receiving region.
    pub to: RegionName,
    /// The key that the shipment is about.
    pub key: KeyName,
    /// The content.
    pub body: ShipmentBody<M>,
}

/// The content of a shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShipmentBody<M> {
    /// The key's current shared record.
    Record {
        /// The state that all copies of the key share, as the sender has it.
        record: Box<SharedRecord>,
        /// The incarnation of the receiver's replica, as far as the sender knows.
        replica_incarnation: Incarnation,
        /// Materials that the receiver has not acknowledged, with the current and pending ones first.
        materials: Vec<MaterialInRecord<M>>,
        /// Whether the receiver has all of the key's materials once it has these.
        complete: bool,
        /// In a record from an orphan, proof that the sender has a copy of the key.
        possession: Option<Box<Possession>>,
        /// All of the primary's materials. Sent after a failover, because a returning region may have others,
        /// and to an excluded replica.
        known_materials: Vec<KnownMaterial>,
        /// The settings with which to create the replica. Sent until the receiver acknowledges the creation.
        creation: Option<ReplicaCreation>,
        /// The handover proofs that lead from an epoch that the receiver may know to the record's epoch.
        proofs: Vec<HandoverProof>,
    },
    /// A replica's region reports to the recorded primary that the replica was deleted.
    ReplicaGone {
        /// The incarnation of the deleted replica.
        incarnation: Incarnation,
    },
    /// A replica's region reports to the recorded primary which materials are imported there.
    MaterialsImported {
        /// The replica's incarnation.
        incarnation: Incarnation,
        /// Orders the reports of this incarnation, so that a delayed report cannot replace a newer one.
        revision: u64,
        /// The materials whose bytes the sender has, in ascending order.
        materials: Vec<MaterialId>,
        /// See [`crate::model::key::Import::terms`].
        terms: Vec<ImportTerm>,
    },
    /// A region with an orphaned copy claims the primary role.
    Claim(Box<Claim>),
    /// The primary's region notifies a region that its replica was abandoned, or that the key was deleted.
    Abandoned(Box<Abandonment>),
}

/// The rotation history of a material that the receiver may already have. The material may have been current
/// for a while without the receiver's knowledge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownMaterial {
    /// The material that this history belongs to.
    pub material_id: MaterialId,
    /// When the material became current. `None` for the first material and for prepared material.
    pub rotation_date: Option<Timestamp>,
    /// The kind of rotation that made it current.
    pub rotation_kind: Option<RotationKind>,
}

/// A key material in a shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaterialInRecord<M> {
    /// The material's id.
    pub material_id: MaterialId,
    /// When the material became current, as callers see it.
    pub rotation_date: Option<Timestamp>,
    /// The kind of rotation that made it current.
    pub rotation_kind: Option<RotationKind>,
    /// The encrypted material or, for imported material, the encrypted commitment to it.
    pub material: M,
    /// The encrypted bytes of imported material, which a successor sends to the owner of a protected key.
    pub imported: Option<M>,
}
