//! The floor: the oldest feature level at which this release serves callers and works with other programs.
//!
//! Data of any older level still opens, because a node replays it and then raises its region to the floor. Code
//! that serves requests can therefore assume every feature up to the floor, in its own region and in its peers.

/// The floor. It is the newest feature level of [`PREVIOUS_RELEASE`].
pub const OLDEST_SERVED_LEVEL: u32 = 15;

/// The only earlier release whose programs run beside those of this one.
pub const PREVIOUS_RELEASE: &str = "0.7.0";

/// Whether a region at this level, or a binary that supports no higher one, is too old for this release.
pub const fn is_below_floor(level: u32) -> bool {
    level < OLDEST_SERVED_LEVEL
}

/// Tells an operator how to bring a region that is below the floor up to it.
pub fn upgrade_step(region: &str) -> String {
    format!(
        "upgrade all nodes of {region} together, which interrupts it briefly. To avoid that, upgrade them to \
         {PREVIOUS_RELEASE} one at a time, and run `kmsctl -c {region} region raise-feature-level`"
    )
}
