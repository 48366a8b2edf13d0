//! Queries about resolutions and council membership.

use super::State;
use crate::feature_level::REFORM_COUNCIL_LEVEL;
use crate::model::council::{BallotRow, CouncilMember, Motion, Resolution};
use crate::vocabulary::RegionName;
use std::sync::Arc;

impl State {
    /// Returns the resolution with this number.
    pub fn resolution(&self, number: u64) -> Option<&Arc<Resolution>> {
        self.resolutions.get(&number)
    }

    /// The newest resolution, which defines the current membership.
    pub fn newest_resolution(&self) -> Option<&Arc<Resolution>> {
        self.resolutions.get_max().map(|(_, row)| row)
    }

    /// The members of the council, as far as this region knows.
    pub fn council(&self) -> &[CouncilMember] {
        self.newest_resolution()
            .map_or(&[], |resolution| &resolution.motion.members)
    }

    /// This region's Paxos acceptor state for the resolution with this number.
    pub fn ballot(&self, number: u64) -> Option<&Arc<BallotRow>> {
        self.ballots.get(&number)
    }

    /// Whether any incarnation of `region` is a council member.
    pub fn is_member(&self, region: &RegionName) -> bool {
        self.council().iter().any(|member| member.region == *region)
    }

    /// Whether this region's current incarnation is a council member.
    pub fn is_council_member(&self) -> bool {
        let Some(region) = self.region() else {
            return false;
        };
        let council = self.council().iter();
        let mut own = council.filter(|member| member.region == region.name);
        own.any(|member| member.incarnation == region.incarnation)
    }

    /// Whether this region is allowed to take part in re-forming the council: it was restored, its current
    /// incarnation is not a council member, no peer has reported a rollback, and it is at
    /// `REFORM_COUNCIL_LEVEL` or higher.
    pub fn may_reform_council(&self) -> bool {
        let is_restored = |region: &crate::model::rows::Region| {
            region.as_of.is_some() && region.rollback_reporters.is_empty()
        };
        let restored = self.region().is_some_and(|region| is_restored(region));
        restored && !self.is_council_member() && self.has_level(REFORM_COUNCIL_LEVEL)
    }

    /// Whether `region` was declared lost by a resolution that re-formed the council. If so, every region
    /// might have forgotten identities whose home it was.
    pub(crate) fn was_lost_at_reformation(&self, region: &RegionName) -> bool {
        let loss_resolutions = self.loss(region).into_iter().flat_map(|loss| &loss.resolutions);
        let mut loss_resolutions = loss_resolutions.filter_map(|number| self.resolution(*number));
        loss_resolutions.any(|resolution| resolution.motion.reforms_council())
    }

    /// Whether this incarnation of the region helped to re-form the council, and counts as readmitted (see
    /// [`State::is_readmitted`]).
    ///
    /// No region has newer state than the founders, so their decisions count even while they are fenced.
    /// Otherwise they would wait for each other. This stays true if the region is declared lost again before
    /// its fence is lifted.
    pub fn has_reformed_council(&self) -> bool {
        let Some((own, loss)) = self.region().and_then(|own| Some((own, self.loss(&own.name)?))) else {
            return false;
        };
        let mut loss_resolutions = loss
            .resolutions
            .iter()
            .filter_map(|number| self.resolution(*number));
        let is_founder = |motion: &Motion| {
            let member = motion.member(&own.name);
            motion.founders.contains(&own.name)
                && member.is_some_and(|member| member.incarnation == own.incarnation)
        };
        loss_resolutions.any(|resolution| is_founder(&resolution.motion)) && self.is_readmitted()
    }
}
