//! When a change of what a key's copies have in common is safe from the loss of this region.
//!
//! No resolution names more members lost than a minority. So when more copies hold a change than that, this region's included, one
//! of them is left whatever is lost, and whoever takes the primary role then has asked it. With three or four members one other
//! copy is enough. A region that was voted out, and does not know it yet, gets no such word from the others: they take nothing from
//! it any more.

use crate::State;
use crate::fault_injection::{Fault, is_planted};
use crate::model::key::KeyName;
use crate::model::multi_region::{RecordStamp, ReplicaPhase, Role};
use crate::vocabulary::RegionName;

/// Where a change stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Confirmation {
    /// It stays, whatever single region is lost; or nobody is to be asked.
    Safe,
    /// So many of these regions have yet to say that they have it.
    Waits(usize, Vec<RegionName>),
    /// This region was named lost before enough others had it.
    Undone,
}

impl State {
    /// How many regions a majority can name lost together with this one, this one included.
    fn losses_max(&self) -> usize {
        match self.is_council_member() {
            true => self.council().len().saturating_sub(1) / 2,
            false => 0,
        }
    }

    /// How safe a replica is that this region asked for under this stamp. Only its own region is told how to make it, so that nobody else
    /// can confirm it.
    pub fn confirmation_of_replica(
        &self,
        key: &KeyName,
        stamp: &RecordStamp,
        region: &RegionName,
    ) -> Confirmation {
        let copy = self.key(key).and_then(|key| key.multi_region.as_ref());
        let replica = copy.and_then(|copy| copy.replicas.get(region));
        if self.ended_by(&stamp.epoch).is_some() {
            Confirmation::Undone
        } else if self.losses_max() > 0 && replica.is_some_and(|replica| replica.creation.is_some()) {
            Confirmation::Waits(1, vec![region.clone()])
        } else {
            Confirmation::Safe
        }
    }

    /// How safe the record of this stamp is, which this region made as a key's primary.
    pub fn confirmation(&self, key: &KeyName, stamp: &RecordStamp) -> Confirmation {
        if self.ended_by(&stamp.epoch).is_some() {
            return Confirmation::Undone;
        }
        let copy = self.key(key).and_then(|key| key.multi_region.as_ref());
        // Whoever has the role now has taken it from here, with the record.
        let Some(copy) = copy.filter(|copy| copy.role == Role::Primary) else {
            return Confirmation::Safe;
        };
        let holders = copy.replicas.iter().filter(|(region, replica)| {
            let is_waited_for = !replica.excluded && !self.is_away(region);
            replica.phase == ReplicaPhase::Active && self.is_member(region) && is_waited_for
        });
        let (have, lack): (Vec<_>, Vec<_>) =
            holders.partition(|(_, replica)| replica.acknowledged.as_ref().is_some_and(|held| held >= stamp));
        let needed = self.losses_max().min(have.len() + lack.len());
        match needed.saturating_sub(have.len()) {
            _ if is_planted(Fault::NobodyConfirms) => Confirmation::Safe,
            0 => Confirmation::Safe,
            missing => Confirmation::Waits(
                missing,
                lack.into_iter().map(|(region, _)| region.clone()).collect(),
            ),
        }
    }
}
