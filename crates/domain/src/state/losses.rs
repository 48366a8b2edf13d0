//! Queries about lost and restored regions. Ordinary commands use them to reject ended epochs and to stop
//! waiting for lost regions.

use super::State;
use crate::feature_level::FORGOTTEN_LEVEL;
use crate::model::council::Resolution;
use crate::model::error::KmsError;
use crate::model::recovery::Loss;
use crate::vocabulary::{Epoch, RegionName};
use std::sync::Arc;

impl State {
    /// What the council has decided about a region that was lost once.
    pub fn loss(&self, region: &RegionName) -> Option<&Arc<Loss>> {
        self.losses.get(region)
    }

    /// All of them, in order of region name.
    pub fn losses(&self) -> impl Iterator<Item = &Arc<Loss>> {
        self.losses.values()
    }

    /// The newest resolution that names a region lost. It names all that were lost then.
    pub fn newest_loss(&self) -> Option<&Arc<Resolution>> {
        self.resolution(self.generation())
    }

    /// Its number, which new epochs carry; zero while no region was ever lost.
    pub fn generation(&self) -> u64 {
        let newest = self.losses().filter_map(|loss| loss.resolutions.last());
        newest.max().copied().unwrap_or(0)
    }

    /// The first resolution that has ended this epoch, if one has.
    pub fn ended_by(&self, epoch: &Epoch) -> Option<u64> {
        let loss = self.loss(&epoch.region)?;
        let mut ending = loss.resolutions.iter();
        ending.find(|number| **number > epoch.generation()).copied()
    }

    /// Whether the newest loss was decided without a majority, so that regions named lost may have taken roles meanwhile. What is
    /// decided here then goes on in the generation of that loss, above all that they did.
    pub(crate) fn is_unfenced(&self) -> bool {
        self.newest_loss()
            .is_some_and(|newest| newest.motion.is_unfenced())
    }

    /// Whether a region may have forgotten what it had decided before it was lost.
    pub(crate) fn was_renewed(&self, region: &RegionName) -> bool {
        self.loss(region).is_some_and(|loss| loss.renewed)
    }

    /// Whether nothing waits for what that region holds.
    pub fn is_away(&self, region: &RegionName) -> bool {
        self.loss(region).is_some_and(|loss| loss.away)
    }

    /// Whether the council has given the region's place to its present life, and named it lost with that.
    pub fn is_readmitted(&self) -> bool {
        let Some(region) = self.region() else {
            return false;
        };
        let newest = self.loss(&region.name).and_then(|loss| loss.resolutions.last());
        let member = newest
            .and_then(|number| self.resolution(*number))
            .and_then(|resolution| resolution.motion.member(&region.name));
        self.is_council_member() && member.is_some_and(|member| member.incarnation == region.incarnation)
    }

    /// Whether a region may have been restored since this epoch began.
    pub(crate) fn may_have_forgotten(&self, region: &RegionName, epoch: &Epoch) -> bool {
        let newest = self.loss(region).and_then(|loss| loss.resolutions.last());
        let is_later = newest.is_some_and(|number| *number > epoch.generation());
        is_later && self.was_renewed(region) && self.has_level(FORGOTTEN_LEVEL)
    }

    /// Refuses what a fenced region does not do.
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
