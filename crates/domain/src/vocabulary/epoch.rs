//! The fencing token of a multi-Region key's primary role.

use super::{Incarnation, RegionName};

/// Identifies one tenure of a key's primary role. Epochs are ordered by counter, region and incarnation, and
/// a key's epoch only increases.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch {
    /// Increases whenever the primary role moves. The upper 32 bits are the generation.
    pub counter: u64,
    /// The region that is primary in this epoch.
    pub region: RegionName,
    /// The incarnation of the primary's region when it became primary.
    pub incarnation: Incarnation,
}

/// The number of low bits of an epoch counter that count planned handovers.
const MOVES_BITS: u32 = 32;

impl Epoch {
    /// The number of the failover resolution that this epoch descends from. Zero before the first failover.
    pub const fn generation(&self) -> u64 {
        self.counter >> MOVES_BITS
    }

    /// Whether this is the first epoch of its generation.
    pub const fn begins_generation(&self) -> bool {
        self.counter == first_counter(self.generation())
    }
}

/// The lowest counter of a generation.
pub const fn first_counter(generation: u64) -> u64 {
    generation << MOVES_BITS
}
