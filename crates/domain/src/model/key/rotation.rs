//! The rotation settings of a key, and a rotation in progress.

use crate::vocabulary::{MaterialId, Timestamp};

/// Rotation settings of a key, and the rotation under way.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rotation {
    /// Automatic rotation is on.
    pub automatic: bool,
    /// Period of automatic rotation, in days; zero when it was never on.
    pub period_days: u32,
    /// Log time of the next automatic rotation.
    pub next_date: Option<Timestamp>,
    /// On-demand rotations so far.
    pub on_demand_count: u32,
    /// Prepared material that is not current yet, and when it was prepared.
    pub pending: Option<PendingRotation>,
}

/// A rotation whose material is prepared but not yet held by every replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingRotation {
    /// The prepared material.
    pub material_id: MaterialId,
    /// What asked for it.
    pub kind: RotationKind,
    /// When it was asked for, as shown.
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
