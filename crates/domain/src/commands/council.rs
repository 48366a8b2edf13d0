//! Handlers for the council's ballots and resolutions.

pub(super) mod adopt_resolution;
pub(super) mod ballots;
