//! Queries about lost and restored regions. Ordinary commands use them to reject ended epochs and to stop
//! waiting for lost regions.

use super::State;
use crate::feature_level::FORGOTTEN_ACTIONS_LEVEL;
use crate::model::council::Resolution;
use crate::model::error::KmsError;
use crate::model::recovery::Loss;
use crate::vocabulary::{Epoch, RegionName};
use std::sync::Arc;

impl State {
    /// Returns the history of a region that has ever been declared lost.
    pub fn loss(&self, region: &RegionName) -> Option<&Arc<Loss>> {
        self.losses.get(region)
    }

    /// The histories of all regions that have ever been declared lost, sorted by region name.
    pub fn losses(&self) -> impl Iterator<Item = &Arc<Loss>> {
        self.losses.values()
    }

    /// The newest resolution that declares a region lost. It lists every region that was lost at that time.
    pub fn newest_loss(&self) -> Option<&Arc<Resolution>> {
        self.resolution(self.generation())
    }

    /// The number of the newest resolution that declares a region lost, or zero if there is none. New epochs
    /// carry it in the upper half of their counter.
    pub fn generation(&self) -> u64 {
        let newest = self.losses().filter_map(|loss| loss.resolutions.last());
        newest.max().copied().unwrap_or(0)
    }

    /// The number of the first resolution that ended this epoch by declaring its region lost, if any.
    pub fn ended_by(&self, epoch: &Epoch) -> Option<u64> {
        let loss = self.loss(&epoch.region)?;
        let mut ending = loss.resolutions.iter();
        ending.find(|number| **number > epoch.generation()).copied()
    }

    /// Whether the newest failover was decided without a majority (break-glass), so that the lost regions may
    /// have taken primary roles too. This region then moves its own keys and identities into the new
    /// generation, which supersedes whatever the lost regions did.
    pub(crate) fn is_break_glass(&self) -> bool {
        self.newest_loss()
            .is_some_and(|newest| newest.motion.is_break_glass())
    }

    /// Whether any resolution was decided without a majority.
    pub(crate) fn has_used_break_glass(&self) -> bool {
        let mut resolutions = self.resolutions.values();
        resolutions.any(|resolution| resolution.motion.is_break_glass())
    }

    /// Whether `region` was readmitted as a new incarnation, and so may have forgotten decisions from before
    /// its loss.
    pub(crate) fn was_restored(&self, region: &RegionName) -> bool {
        self.loss(region).is_some_and(|loss| loss.was_restored)
    }

    /// Whether `region` was declared lost and has not returned. Rotations and confirmations do not wait for
    /// it.
    pub fn is_lost(&self, region: &RegionName) -> bool {
        self.loss(region).is_some_and(|loss| loss.is_lost)
    }

    /// Whether the council has readmitted this region's current incarnation: it is a member now, and the
    /// newest resolution that declares the region lost lists it as a member. A readmitting resolution also
    /// declares the region lost. For a site that was re-created empty, an ordinary admission counts too. False for
    /// any other region that was never declared lost.
    pub fn is_readmitted(&self) -> bool {
        let Some(region) = self.region() else {
            return false;
        };
        let newest = self.loss(&region.name).and_then(|loss| loss.resolutions.last());
        let member = newest
            .and_then(|number| self.resolution(*number))
            .and_then(|resolution| resolution.motion.member(&region.name));
        let is_listed = member.is_some_and(|member| member.incarnation == region.incarnation);

        self.is_council_member() && (is_listed || self.is_awaiting_its_keys())
    }

    /// Whether `region` might have been restored since `epoch` began: it was readmitted as a new incarnation
    /// at some time, and its newest loss is later than the epoch. Always false below
    /// `FORGOTTEN_ACTIONS_LEVEL`.
    pub(crate) fn may_be_restored_since(&self, region: &RegionName, epoch: &Epoch) -> bool {
        let newest = self.loss(region).and_then(|loss| loss.resolutions.last());
        let is_later = newest.is_some_and(|number| *number > epoch.generation());
        is_later && self.was_restored(region) && self.has_level(FORGOTTEN_ACTIONS_LEVEL)
    }

    /// Checks that the region is not fenced.
    ///
    /// # Errors
    /// [`KmsError::Fenced`].
    pub fn check_fence(&self) -> Result<(), KmsError> {
        match self.region().filter(|region| region.fenced) {
            Some(region) => Err(KmsError::Fenced(region.name.clone())),
            None => Ok(()),
        }
    }
}
