//! The feature levels of a run: where its regions start, and how operators raise them.

use super::world::World;
use crate::settings::newest_level;
use kms_domain::Command;
use kms_domain::feature_level::{COUNCIL_LEVEL, FIRST_LEVEL};
use kms_domain::model::command::RaiseFeatureLevel;

/// The newest level in the runs of [`Levels::Pinned`].
pub(crate) const PINNED_LEVEL: u32 = 10;

/// Of every [`SEED_CYCLE`] seeds, this many start at an older level. The cycle is coprime with the numbers by
/// which seeds select their other parameters.
const UPGRADING_SEEDS: u64 = 3;
const SEED_CYCLE: u64 = 11;

/// The feature levels of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Levels {
    /// Every region starts at `first`, and is raised separately, in small steps, up to `last`.
    Range { first: u32, last: u32 },
    /// Regions start at level 3, are raised to random levels, and accept proposals of any level. Regression
    /// seeds need exactly this to reproduce their histories.
    Pinned,
}

impl Levels {
    /// All regions stay at one level.
    pub(crate) const fn fixed(level: u32) -> Self {
        Self::Range {
            first: level,
            last: level,
        }
    }

    /// All regions start at the newest level.
    pub(crate) fn newest() -> Self {
        Self::fixed(newest_level())
    }

    /// The newest level for most seeds. The others start at each older level in turn, and upgrade.
    pub(crate) fn of_seed(seed: u64) -> Self {
        let last = newest_level();
        let older_levels = u64::from(last - FIRST_LEVEL);
        let (cycle, position) = (seed / SEED_CYCLE, seed % SEED_CYCLE);
        if position >= UPGRADING_SEEDS || older_levels == 0 {
            return Self::fixed(last);
        }
        let first = FIRST_LEVEL + ((cycle * UPGRADING_SEEDS + position) % older_levels) as u32;
        Self::Range { first, last }
    }

    pub(crate) const fn first(self) -> u32 {
        match self {
            Self::Range { first, .. } => first,
            Self::Pinned => 3,
        }
    }

    pub(crate) const fn last(self) -> u32 {
        match self {
            Self::Range { last, .. } => last,
            Self::Pinned => PINNED_LEVEL,
        }
    }
}

impl World {
    pub(crate) fn level(&self, here: usize) -> u32 {
        self.regions[here].region().feature_level
    }

    /// The level that an operator of `here` requests next. A pinned run reaches its last level only if
    /// `may_jump`.
    pub(crate) fn next_level(&mut self, here: usize, may_jump: bool) -> u32 {
        let choice = self.prng.below(7) as u32;
        match self.levels {
            Levels::Pinned if choice == 6 && may_jump => PINNED_LEVEL,
            Levels::Pinned => 1 + choice,
            Levels::Range { last, .. } if choice == 6 => last,
            Levels::Range { last, .. } => last.min(self.level(here) + 1 + choice / 4),
        }
    }

    /// Raises a random region, and forms the council once every region supports it.
    pub(crate) fn upgrade_one_region(&mut self) {
        let here = self.prng.below(self.regions.len());
        let level = self.next_level(here, true);
        self.raise_level(here, level);
        self.form_council_if_supported();
    }

    pub(crate) fn form_council_if_supported(&mut self) {
        let is_supported = (0..self.regions.len()).all(|here| self.level(here) >= COUNCIL_LEVEL);
        if is_supported && self.resolutions.is_empty() {
            self.form_council();
        }
    }

    /// Raises every region that is below `level`.
    pub(crate) fn raise_all(&mut self, level: u32) {
        (0..self.regions.len()).for_each(|here| self.raise_level(here, level));
    }

    pub(crate) fn raise_level(&mut self, here: usize, level: u32) {
        let raise = Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
        self.propose_now(here, raise).unwrap();
    }
}

#[test]
fn seeds_cover_every_level_and_mostly_the_newest() {
    let first_levels: Vec<u32> = (0..100).map(|seed| Levels::of_seed(seed).first()).collect();
    for level in FIRST_LEVEL..newest_level() {
        assert!(first_levels.contains(&level), "no seed starts at level {level}");
    }
    assert!(
        first_levels
            .iter()
            .filter(|level| **level == newest_level())
            .count()
            >= 70
    );
    let world = World::new(0, 1, super::network::NetworkQuality::RELIABLE);
    assert_eq!(world.level(0), newest_level());
}
