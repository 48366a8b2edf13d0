//! Stores and binaries of earlier releases, and feature levels.

mod feature_levels;
mod too_old;
mod upgrade;
