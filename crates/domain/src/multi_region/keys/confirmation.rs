//! Decides when a change to a key's shared state would survive the loss of this region.
//!
//! A majority resolution can declare only a minority of the members lost. If more copies than that hold a
//! change, counting this region's, then one of them survives, and the next primary must obtain its yield and
//! therefore its record. With three or four members, one other copy is enough. A region that was declared
//! lost without knowing it gets no confirmation, because the other regions refuse its records.

use crate::State;
use crate::fault_injection::{Fault, is_injected};
use crate::model::key::KeyName;
use crate::model::multi_region::{RecordStamp, ReplicaPhase, Role};
use crate::vocabulary::RegionName;

/// Whether a change would survive a failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Confirmation {
    /// Enough regions have the change, or no other region has to confirm it.
    Safe,
    /// This many of the listed regions must still acknowledge the change.
    Pending(usize, Vec<RegionName>),
    /// This region was declared lost, so the change may have been rolled back.
    RolledBack,
}

impl State {
    /// The most regions that one majority resolution can declare lost. Zero if this region is not a member.
    pub(super) fn losses_max(&self) -> usize {
        if self.is_council_member() {
            self.council().len().saturating_sub(1) / 2
        } else {
            0
        }
    }

    /// Whether a replica that this region requested in the record `stamp` would survive a failover. Only the
    /// replica's own region receives the creation parameters, so no other region can confirm it.
    pub fn confirmation_of_replica(
        &self,
        key: &KeyName,
        stamp: &RecordStamp,
        region: &RegionName,
    ) -> Confirmation {
        let copy = self.key(key).and_then(|key| key.multi_region.as_deref());
        let replica = copy.and_then(|copy| copy.replicas.get(region));
        if self.ended_by(&stamp.epoch).is_some() {
            Confirmation::RolledBack
        } else if self.losses_max() > 0 && replica.is_some_and(|replica| replica.creation.is_some()) {
            Confirmation::Pending(1, vec![region.clone()])
        } else {
            Confirmation::Safe
        }
    }

    /// Whether the record `stamp`, which this region wrote as the key's primary, would survive a failover.
    pub fn confirmation(&self, key: &KeyName, stamp: &RecordStamp) -> Confirmation {
        if self.ended_by(&stamp.epoch).is_some() {
            return Confirmation::RolledBack;
        }
        let copy = self.key(key).and_then(|key| key.multi_region.as_deref());
        // After a handover, the new primary has received the record together with the role.
        let Some(copy) = copy.filter(|copy| copy.role == Role::Primary) else {
            return Confirmation::Safe;
        };
        let holders = copy.replicas.iter().filter(|(region, replica)| {
            let is_waited_for = !replica.excluded && !self.is_lost(region);
            replica.phase == ReplicaPhase::Active && self.is_member(region) && is_waited_for
        });
        let (have, lack): (Vec<_>, Vec<_>) =
            holders.partition(|(_, replica)| replica.acknowledged.as_ref().is_some_and(|held| held >= stamp));
        let needed = self.losses_max().min(have.len() + lack.len());
        match needed.saturating_sub(have.len()) {
            _ if is_injected(Fault::ConfirmationIsSkipped) => Confirmation::Safe,
            0 => Confirmation::Safe,
            missing => Confirmation::Pending(
                missing,
                lack.into_iter().map(|(region, _)| region.clone()).collect(),
            ),
        }
    }
}
