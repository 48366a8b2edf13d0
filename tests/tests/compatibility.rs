//! Stores and binaries of earlier releases, and feature levels.

mod feature_levels;
mod older_region;
mod releases;
mod upgrade;
