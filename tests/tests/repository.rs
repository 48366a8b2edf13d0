//! Checks of the repository itself. These tests start no cluster.

mod build_paths;
mod configuration;
mod documents;
mod entropy;
mod files;
mod kmsd_commands;
mod layers;
mod links;
mod long_tier;
mod markdown;
mod metrics;
mod named_commands;
mod operations;
mod problems;
mod skips;
mod terms;
mod trusted_core;
mod versions;
