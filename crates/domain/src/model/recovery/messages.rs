//! The shipments that only recovery sends.

use crate::model::multi_region::{HandoverProof, Possession, RecordStamp, SharedDisable};
use crate::vocabulary::{Incarnation, MaterialId, RegionName};
use std::collections::BTreeMap;

/// A request for an orphan's primary role. A returning or restored region also sends it to find the current
/// primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The number of the newest resolution that declares a region lost.
    pub resolution: u64,
    /// Whether the sender would take the role. If not, it is only looking for the primary.
    pub takes_role: bool,
    /// The incarnation of the sender's copy.
    pub incarnation: Incarnation,
    /// The stamp of the sender's record.
    pub stamp: RecordStamp,
    /// The sender's materials, in the order in which it received them.
    pub materials: Vec<MaterialId>,
    /// If the sender was the primary, its replicas with their incarnations. The other regions may not know
    /// all of them.
    pub replicas: BTreeMap<RegionName, Incarnation>,
    /// Proof that the sender has a copy of the key.
    pub possession: Option<Box<Possession>>,
    /// The handover proofs that lead to the epoch of `stamp`, oldest first.
    pub proofs: Vec<HandoverProof>,
    /// Whether the sender's copy came from a backup. The primary must then confirm that it should still
    /// exist.
    pub unconfirmed: bool,
}

/// A notice from a key's current or last primary that it has abandoned a replica or deleted the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Abandonment {
    /// The incarnation of the abandoned replica. It is [`Incarnation::UNKNOWN`] if the primary never learned
    /// it, and [`Incarnation::ALL`] if the whole key was deleted.
    pub incarnation: Incarnation,
    /// The stamp of the key's newest record.
    pub stamp: RecordStamp,
    /// The handover proofs that lead from an epoch that the replica may know to the epoch of `stamp`, oldest
    /// first.
    pub proofs: Vec<HandoverProof>,
    /// The materials that the owner of a protected key holds, except a pending import that was never used.
    pub materials: Vec<MaterialId>,
    /// Each region's newest disable of a protected key that its owner knows.
    pub disables: Vec<SharedDisable>,
}
