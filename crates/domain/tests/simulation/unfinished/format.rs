//! The files of stored runs: one protobuf message in an LZ4 frame, with rows in the product's encoding.

use crate::replay::{compress, create, decompress};
use crate::simulation::harness::invariants::{Invariants, has_split_brain};
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::region::SimRegion;
use crate::simulation::harness::world::World;
use kms_domain::State;
use kms_domain::model::council::Resolution;
use kms_encoding::{decode_row, encode_row};
use prost::Message;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The runs of one file.
#[derive(Debug, Clone, Copy)]
pub(super) enum Series {
    /// All regions are at this level.
    Level(u32),
    /// The regions are at different levels, up to this one.
    Mixed(u32),
}

#[derive(Message)]
struct RunFile {
    #[prost(message, repeated, tag = "1")]
    runs: Vec<StoredRun>,
}

/// What remains of a run when all its nodes stop. Messages in flight and uncommitted proposals are lost.
#[derive(Message)]
pub(super) struct StoredRun {
    /// The series and seed that produced it.
    #[prost(string, tag = "1")]
    pub(super) source: String,
    #[prost(message, repeated, tag = "2")]
    regions: Vec<StoredRegion>,
}

#[derive(Message)]
struct StoredRegion {
    #[prost(bytes = "vec", repeated, tag = "1")]
    rows: Vec<Vec<u8>>,
    /// The index of the last applied log entry.
    #[prost(uint64, tag = "2")]
    applied: u64,
    /// Whether the region was restored from a backup.
    #[prost(bool, tag = "3")]
    restored: bool,
}

impl Series {
    pub(super) const fn last_level(self) -> u32 {
        let (Self::Level(level) | Self::Mixed(level)) = self;
        level
    }

    pub(super) fn has_levels_of(self, world: &World) -> bool {
        let levels: BTreeSet<u32> = (0..world.regions.len()).map(|here| world.level(here)).collect();
        match self {
            Self::Level(level) => levels == [level].into(),
            Self::Mixed(last) => levels.len() > 1 && levels.iter().all(|level| *level <= last),
        }
    }

    fn path(self) -> PathBuf {
        let name = match self {
            Self::Level(level) => format!("level-{level:02}.lz4"),
            Self::Mixed(level) => format!("mixed-{level:02}.lz4"),
        };
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/simulation/unfinished/runs")
            .join(name)
    }

    pub(super) fn read(self) -> Vec<StoredRun> {
        let path = self.path();
        let bytes = decompress(&path).unwrap_or_else(|error| {
            panic!(
                "cannot read {}: {error}. Every release needs stored runs",
                path.display()
            )
        });
        RunFile::decode(bytes.as_slice()).unwrap().runs
    }

    /// Panics if the file exists, because the runs of a release must never change.
    pub(super) fn write(self, runs: Vec<StoredRun>) {
        let path = self.path();
        create(&path, &compress(&RunFile { runs }.encode_to_vec()))
            .unwrap_or_else(|error| panic!("cannot create {}: {error}", path.display()));
    }
}

impl StoredRun {
    pub(super) fn of(source: String, world: &World) -> Self {
        let regions = world.regions.iter().map(|region| StoredRegion {
            rows: region.state.rows().map(|row| encode_row(&row)).collect(),
            applied: region.compacted + region.log.len() as u64,
            restored: region.restored,
        });
        let regions = regions.collect();
        Self { source, regions }
    }

    /// Starts the regions from their rows, on an unreliable network.
    pub(super) fn resume(&self, seed: u64) -> World {
        let regions = self.regions.iter().map(|stored| {
            let state = State::from_rows(stored.rows.iter().map(|row| decode_row(row).unwrap()));
            SimRegion {
                restored: stored.restored,
                ..SimRegion::from_snapshot(state, stored.applied)
            }
        });

        let mut world = World::resume(seed, regions.collect(), NetworkQuality::UNRELIABLE);
        world.invariants = Invariants::without_history();
        world.allows_split_brain = has_split_brain(&world.regions);
        let adopted = world
            .regions
            .iter()
            .map(|region| passed_by_majority(&region.state));
        world.resolutions = adopted.max_by_key(Vec::len).unwrap();
        world
    }
}

/// The resolutions that a region has adopted, up to the first that no majority passed.
fn passed_by_majority(state: &State) -> Vec<Resolution> {
    let adopted = (1..).map_while(|number| state.resolution(number));
    adopted
        .take_while(|resolution| !resolution.motion.is_break_glass())
        .map(|resolution| Resolution::clone(resolution))
        .collect()
}
