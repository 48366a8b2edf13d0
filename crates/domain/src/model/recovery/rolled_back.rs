//! Changes that a failover rolled back, and the history from which a returning region computes them.

use crate::model::key::KeyName;
use crate::model::multi_region::{Linked, RecordStamp, ReplicaCreation};
use crate::vocabulary::{MaterialId, RegionName, Timestamp};
use std::collections::BTreeMap;

/// The number of most recent failovers that a key records.
pub(crate) const TAKEOVERS_MAX: usize = 8;

/// A key's shared state at the moment when a copy took the primary role in a failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Takeover {
    /// The stamp of the lost primary's newest record that the new primary had.
    pub stamp: RecordStamp,
    /// The rotation settings in that record.
    pub rotation: RotationSetting,
    /// The number of on-demand rotations in that record.
    pub on_demand_count: u32,
}

/// The automatic rotation settings of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RotationSetting {
    /// Whether automatic rotation is enabled.
    pub automatic: bool,
    /// The rotation period, in days. Zero if automatic rotation was never enabled.
    pub period_days: u32,
}

/// Changes to one key that this region had not replicated when it was lost, and that the failover therefore
/// rolled back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RolledBackChanges {
    /// The key whose changes were rolled back.
    pub key: KeyName,
    /// The log time at which this region began to follow the new primary.
    pub since: Timestamp,
    /// The rolled-back rotation settings.
    pub rotation: Option<RotationSetting>,
    /// The number of rolled-back on-demand rotations. Their material can still decrypt.
    pub on_demand_rotations: u32,
    /// The replicas that this region requested, and that may not have been created.
    pub replicas: BTreeMap<RegionName, ReplicaCreation>,
    /// The target of a handover that was in progress.
    pub moved_to: Option<RegionName>,
    /// Imported material that was pending rotation.
    pub imported: Option<MaterialId>,
    /// The policy, tags, aliases, description and deletion that a protected key had.
    pub settings: Option<Box<Linked>>,
    /// Whether this region has revoked grants that it created after it was declared lost.
    pub has_late_grants: bool,
}

impl RolledBackChanges {
    pub(crate) const fn none(key: KeyName, since: Timestamp) -> Self {
        Self {
            key,
            since,
            rotation: None,
            on_demand_rotations: 0,
            replicas: BTreeMap::new(),
            moved_to: None,
            imported: None,
            settings: None,
            has_late_grants: false,
        }
    }

    /// Whether no rolled-back change remains.
    pub fn is_empty(&self) -> bool {
        *self == Self::none(self.key, self.since)
    }
}
