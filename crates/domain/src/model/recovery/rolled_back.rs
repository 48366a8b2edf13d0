//! Changes that a failover rolled back, and the history from which a returning region computes them.

use crate::model::key::KeyName;
use crate::model::multi_region::{RecordStamp, ReplicaCreation};
use crate::vocabulary::{MaterialId, RegionName, Timestamp};
use std::collections::BTreeMap;

/// Takings that a key remembers, the newest.
pub(crate) const TAKEN_MAX: usize = 8;

/// What was known of a key when a copy took the primary role after a loss.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taken {
    /// The newest record of a lost primary that was known.
    pub stamp: RecordStamp,
    /// Its settings.
    pub rotation: RotationSetting,
    /// Rotations on demand so far.
    pub on_demand_count: u32,
}

/// What a key's owner has set of automatic rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RotationSetting {
    /// It is on.
    pub automatic: bool,
    /// Its period; zero when it was never on.
    pub period_days: u32,
}

/// Changes of one key that the loss of this region has undone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangesAside {
    /// The key.
    pub key: KeyName,
    /// Log time at which this region followed the new primary.
    pub since: Timestamp,
    /// The setting that was made here.
    pub rotation: Option<RotationSetting>,
    /// Rotations on demand that were asked for here. Their material decrypts.
    pub on_demand_rotations: u32,
    /// Replicas that were asked for here and may not have been made.
    pub replicas: BTreeMap<RegionName, ReplicaCreation>,
    /// The region to which the primary role was being moved.
    pub moved_to: Option<RegionName>,
    /// Material that was imported here to rotate to.
    pub imported: Option<MaterialId>,
}

impl ChangesAside {
    pub(crate) const fn none(key: KeyName, since: Timestamp) -> Self {
        Self {
            key,
            since,
            rotation: None,
            on_demand_rotations: 0,
            replicas: BTreeMap::new(),
            moved_to: None,
            imported: None,
        }
    }

    /// Whether nothing is left of it.
    pub fn is_empty(&self) -> bool {
        *self == Self::none(self.key, self.since)
    }
}
