//! Stores and binaries of earlier releases, and feature levels.

pub(crate) mod feature_levels;
pub(crate) mod older_region;
pub(crate) mod releases;
pub(crate) mod upgrade;
