//! The rotation settings of a key, and a rotation in progress.

use crate::vocabulary::{MaterialId, Timestamp};

/// A key's rotation settings, and any rotation in progress.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rotation {
    /// Whether automatic rotation is enabled.
    pub automatic: bool,
    /// The automatic rotation period, in days. Zero if automatic rotation was never enabled.
    pub period_days: u32,
    /// Log time of the next automatic rotation.
    pub next_date: Option<Timestamp>,
    /// The number of on-demand rotations so far.
    pub on_demand_count: u32,
    /// The rotation in progress, if any.
    pub pending: Option<Box<PendingRotation>>,
}

/// A rotation whose material is prepared but not yet held by every replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingRotation {
    /// The prepared material.
    pub material_id: MaterialId,
    /// What caused the rotation.
    pub kind: RotationKind,
    /// When the rotation was requested, as callers see it.
    pub started: Timestamp,
}

/// What caused a rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RotationKind {
    /// The rotation period ended.
    Automatic,
    /// RotateKeyOnDemand.
    OnDemand,
}
