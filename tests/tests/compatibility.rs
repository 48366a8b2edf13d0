//! Stores and binaries of earlier releases, and feature levels.

mod feature_levels;
mod releases;
mod too_old;
mod upgrade;
