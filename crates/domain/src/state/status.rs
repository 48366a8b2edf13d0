//! The status of a region, a copy and a claim. Each is derived from stored fields and is not stored itself.

use super::State;
use super::copies::current_failover;
use crate::model::key::Key;
use crate::model::multi_region::{MultiRegion, Role};
use crate::vocabulary::RegionName;

/// The status of this region, as its own state shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegionStatus {
    /// Not fenced. The region serves requests.
    Serving,
    /// Fenced, and a peer has seen a newer state of this region. It must be restored as a new incarnation.
    RolledBack,
    /// Fenced after a restore. The council has not yet readmitted this incarnation.
    AwaitingReadmission,
    /// Fenced and readmitted. The region queries its peers for the changes that it missed.
    CatchingUp,
    /// Fenced and readmitted, and this incarnation re-formed the council. The region ships its own records
    /// while it catches up, because the restored regions would otherwise wait for each other.
    CatchingUpAsFounder,
}

/// Whether the council has declared a region lost, as far as this region knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossStatus {
    /// No resolution has declared the region lost.
    NeverLost,
    /// Lost and not yet returned, but still a member. Rotations do not wait for its replicas.
    Lost,
    /// Lost, and then dismissed from the council. Its replicas are removed.
    Dismissed,
    /// Declared lost in the past, and present again. A region never records itself as absent.
    Returned,
}

/// The status of this region's copy of a multi-Region key. The last three variants are orphans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyStatus {
    /// The copy holds the primary role.
    Primary,
    /// The copy has offered the primary role to a replica, which may already have taken it.
    HandingOver,
    /// The copy follows a primary that is not lost. It may still be in the key state Creating.
    Replica,
    /// A resolution has ended the copy's epoch, or the epoch that it offered in a handover.
    PrimaryLost,
    /// The copy came from a backup and is not yet confirmed. Its recorded primary is not lost.
    Restored,
    /// The copy came from a backup and is not yet confirmed, and its recorded primary is lost.
    RestoredPrimaryLost,
}

/// What a copy has done under the newest resolution that declared a region lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimStatus {
    /// The copy has neither sent a claim nor recorded a response to one.
    NotStarted,
    /// The copy has responded to another region's claim, but has not sent its own.
    Responding,
    /// The copy has sent a claim, and takes the primary role once every elector has yielded.
    Claiming,
    /// The copy has sent a claim, but has yielded to another copy or is not eligible. The claim serves to
    /// find the new primary.
    Querying,
}

impl CopyStatus {
    /// Whether the copy has no primary that it can follow.
    pub const fn is_orphan(self) -> bool {
        matches!(
            self,
            Self::PrimaryLost | Self::Restored | Self::RestoredPrimaryLost
        )
    }
}

impl State {
    /// The status of this region. `None` before bootstrap.
    pub fn region_status(&self) -> Option<RegionStatus> {
        let region = self.region()?;
        Some(if !region.fenced {
            RegionStatus::Serving
        } else if !region.rollback_reporters.is_empty() {
            RegionStatus::RolledBack
        } else if !self.is_readmitted() {
            RegionStatus::AwaitingReadmission
        } else if self.has_reformed_council() {
            RegionStatus::CatchingUpAsFounder
        } else {
            RegionStatus::CatchingUp
        })
    }

    /// Whether the council has declared `region` lost, and what has happened since.
    pub fn loss_status(&self, region: &RegionName) -> LossStatus {
        match self.loss(region) {
            None => LossStatus::NeverLost,
            Some(loss) if !loss.is_lost => LossStatus::Returned,
            Some(_) if self.is_member(region) => LossStatus::Lost,
            Some(_) => LossStatus::Dismissed,
        }
    }

    /// The status of a copy in this region. It does not depend on whether the region is fenced.
    pub fn copy_status(&self, copy: &MultiRegion) -> CopyStatus {
        match (copy.unconfirmed, self.has_lost_primary(copy), copy.role) {
            (true, true, _) => CopyStatus::RestoredPrimaryLost,
            (true, false, _) => CopyStatus::Restored,
            (false, true, _) => CopyStatus::PrimaryLost,
            (false, false, Role::Replica) => CopyStatus::Replica,
            (false, false, Role::Primary) if copy.handover.is_some() => CopyStatus::HandingOver,
            (false, false, Role::Primary) => CopyStatus::Primary,
        }
    }

    /// The status of this region's claim for the primary role of `key`.
    pub fn claim_status(&self, key: &Key) -> ClaimStatus {
        match current_failover(self, key) {
            None => ClaimStatus::NotStarted,
            Some(failover) if !failover.claims => ClaimStatus::Responding,
            Some(failover) if failover.would_take() => ClaimStatus::Claiming,
            Some(_) => ClaimStatus::Querying,
        }
    }

    /// Whether the copy has no primary that it can follow: its primary's region or a handover's target is
    /// lost, or it came from a backup and is not yet confirmed.
    pub fn is_orphan(&self, copy: &MultiRegion) -> bool {
        self.copy_status(copy).is_orphan()
    }

    /// Whether the key is a single-Region key, or this copy has the status [`CopyStatus::Primary`]. Ignores
    /// whether the region is fenced.
    pub(crate) fn has_role(&self, key: &Key) -> bool {
        let copy = key.multi_region.as_deref();
        copy.is_none_or(|copy| self.copy_status(copy) == CopyStatus::Primary)
    }

    /// Whether this region is allowed to change the key's shared state now. The region must not be fenced,
    /// and the key must be a single-Region key or a primary that is neither an orphan nor handing over its
    /// role.
    pub fn is_active_primary(&self, key: &Key) -> bool {
        self.region_status() == Some(RegionStatus::Serving) && self.has_role(key)
    }

    /// Whether this region is allowed to exchange records and claims with its peers: it is serving, or it is
    /// fenced but readmitted and no peer has reported a rollback.
    pub(crate) fn may_contact_peers(&self) -> bool {
        matches!(
            self.region_status(),
            Some(RegionStatus::Serving | RegionStatus::CatchingUp | RegionStatus::CatchingUpAsFounder)
        )
    }
}
