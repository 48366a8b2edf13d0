//! The record of a lost region, and an orphan's progress towards a new primary.

use crate::model::multi_region::RecordId;
use crate::model::setting::Setting;
use crate::vocabulary::{Incarnation, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The history of a region that the council has declared lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// The region's name.
    pub region: RegionName,
    /// The numbers of the resolutions that declared it lost, in ascending order.
    pub resolutions: Vec<u64>,
    /// Whether the region has not returned yet. Rotations and confirmations do not wait for it.
    pub is_lost: bool,
    /// Whether the region was readmitted as a new incarnation, which may not know everything that the
    /// previous one did.
    pub was_restored: bool,
    /// The first of the changes that this site has merged from the region since its newest loss.
    pub merged: Vec<MergedChange>,
    /// The number of all those changes.
    pub merged_count: u64,
}

/// A change that only a lost region had, and that took effect here without a decision when it returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergedChange {
    /// The key or identity.
    pub record: RecordId,
    /// What happened to it.
    pub kind: MergedKind,
    /// The setting, if the kind is about one.
    pub setting: Option<Setting>,
    /// The time of the change if that is known, and otherwise of the failover.
    pub since: Timestamp,
    /// When it arrived here.
    pub arrived: Timestamp,
}

/// The kind of a [`MergedChange`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergedKind {
    /// A key, an account or an access key was disabled.
    Disabled,
    /// An identity was deleted.
    Deleted,
    /// A setting was removed.
    SettingRemoved,
    /// A setting got another value.
    SettingChanged,
    /// A grant of the key was revoked or retired.
    GrantRevoked,
    /// The key's imported material was deleted.
    MaterialDeleted,
    /// An access key was created, and is stored as inactive.
    ArrivedInactive,
}

/// An orphan's progress in finding a new primary for its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverProgress {
    /// The resolution to which this progress applies. A newer resolution restarts the process.
    pub resolution: u64,
    /// Whether this copy sends claims. A copy that will not take the role sends them to find the new primary.
    pub claims: bool,
    /// Whether the copy's key state made it ineligible for the role when it began its claim.
    pub abstains: bool,
    /// The regions to which this copy has yielded.
    pub yielded_to: BTreeSet<RegionName>,
    /// The regions that have yielded to this copy.
    pub yielded_by: BTreeMap<RegionName, Yield>,
    /// The claimants that have an older record than this copy, each with its copy's incarnation. This region
    /// ships its record to them.
    pub behind: BTreeMap<RegionName, Incarnation>,
    /// The newest earlier resolution under which this copy yielded to a region that may then have taken the
    /// role. Zero if there is none.
    pub yielded_before: u64,
}

/// A region's signed vote for a claim, with which it renounces the primary role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Yield {
    /// The incarnation of the yielding region's copy of the key, or [`Incarnation::UNKNOWN`] if it has none.
    pub incarnation: Incarnation,
    /// The signature over the transition to the claimant's epoch, in the same format as a handover proof.
    pub signature: Arc<[u8]>,
}

impl FailoverProgress {
    /// Whether this copy would take the primary role: it is eligible, and has not yielded to a copy that
    /// still exists. A yield to a deleted copy is not binding, because that copy cannot come back under the
    /// same resolution.
    pub fn would_take(&self) -> bool {
        !self.abstains && self.is_free()
    }

    /// Whether every region to which this copy has yielded has since reported that it has no copy.
    pub(crate) fn is_free(&self) -> bool {
        let is_gone = |region| {
            let yielded = self.yielded_by.get(region);
            yielded.is_some_and(|yielded| yielded.incarnation == Incarnation::UNKNOWN)
        };
        self.yielded_to.iter().all(is_gone)
    }
}
