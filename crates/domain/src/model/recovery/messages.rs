//! The shipments that only recovery sends.

use crate::model::multi_region::{HandoverProof, Possession, RecordStamp};
use crate::vocabulary::{Incarnation, MaterialId, RegionName};
use std::collections::BTreeMap;

/// A region wants the primary role of an orphan, or has returned and looks for who has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The newest resolution that names lost regions.
    pub resolution: u64,
    /// It would take the role. Otherwise it only asks who has it.
    pub takes_role: bool,
    /// The life of the copy there.
    pub incarnation: Incarnation,
    /// The record that it holds.
    pub stamp: RecordStamp,
    /// The materials that it holds, in the order in which they came.
    pub materials: Vec<MaterialId>,
    /// From a copy that had the role: replicas, with their lives. Some may have been asked for when nobody else knew.
    pub replicas: BTreeMap<RegionName, Incarnation>,
    /// Shows that the sender has a copy.
    pub possession: Option<Box<Possession>>,
    /// Signed hand-overs that lead to the epoch of that record, oldest first.
    pub proofs: Vec<HandoverProof>,
    /// The copy came from a backup: whoever decides for the key is to say whether it is still wanted.
    pub unconfirmed: bool,
}

/// Who decides for a key, or decided last, has given a replica up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Abandonment {
    /// The life of the replica; [`Incarnation::UNKNOWN`] where it was never told.
    pub incarnation: Incarnation,
    /// The newest record of the key.
    pub stamp: RecordStamp,
    /// Signed hand-overs that lead to its epoch from one that the replica may know, oldest first.
    pub proofs: Vec<HandoverProof>,
}
