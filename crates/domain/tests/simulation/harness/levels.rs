//! The feature levels of a run: where its regions start, and how operators raise them.
//!
//! The random workload runs only from the floor up. A scenario may start lower, to produce the rows that an
//! earlier release has left behind.

use super::world::World;
use crate::settings::newest_level;
use kms_domain::Command;
use kms_domain::model::command::RaiseFeatureLevel;
use kms_proto::floor::OLDEST_SERVED_LEVEL;

/// Of every [`SEED_CYCLE`] seeds, this many start at the floor. The cycle is coprime with the numbers by which
/// seeds select their other parameters.
const UPGRADING_SEEDS: u64 = 3;
const SEED_CYCLE: u64 = 11;

/// The feature levels of a run. Every region starts at `first`, and is raised separately to `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Levels {
    pub(crate) first: u32,
    pub(crate) last: u32,
}

impl Levels {
    /// All regions stay at one level.
    pub(crate) const fn fixed(level: u32) -> Self {
        Self {
            first: level,
            last: level,
        }
    }

    /// All regions start at the newest level.
    pub(crate) fn newest() -> Self {
        Self::fixed(newest_level())
    }

    /// All regions start at `first`, and end at the newest level.
    pub(crate) fn upgrading_from(first: u32) -> Self {
        Self {
            first,
            last: newest_level(),
        }
    }

    /// The newest level for most seeds. The others start at the floor, and upgrade.
    pub(crate) fn of_seed(seed: u64) -> Self {
        if seed % SEED_CYCLE < UPGRADING_SEEDS {
            Self::upgrading_from(OLDEST_SERVED_LEVEL)
        } else {
            Self::newest()
        }
    }

    pub(crate) const fn has_upgrade(self) -> bool {
        self.first < self.last
    }
}

impl World {
    pub(crate) fn level(&self, here: usize) -> u32 {
        self.regions[here].region().feature_level
    }

    /// The level that an operator requests. It is mostly the first, which changes nothing, so that the regions
    /// stay at different levels for long.
    pub(crate) fn requested_level(&mut self) -> u32 {
        match self.prng.below(7) {
            0 => self.levels.last,
            _ => self.levels.first,
        }
    }

    /// Raises a random region to the last level.
    pub(crate) fn upgrade_one_region(&mut self) {
        let here = self.prng.below(self.regions.len());
        self.raise_level(here, self.levels.last);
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
fn seeds_cover_the_floor_and_mostly_the_newest_level() {
    let starting_at = |level| {
        let seeds = (0..100).filter(|seed| Levels::of_seed(*seed).first == level);
        seeds.count()
    };
    assert!(starting_at(OLDEST_SERVED_LEVEL) >= 20);
    assert!(starting_at(newest_level()) >= 70);

    let world = World::new(0, 1, super::network::NetworkQuality::RELIABLE);
    assert_eq!(world.level(0), newest_level());
}
