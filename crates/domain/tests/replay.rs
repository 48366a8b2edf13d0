//! Replays Raft logs that were recorded from the simulation, so that no change alters what a stored log
//! means.
//!
//! `logs/level-NN.lz4` holds logs of regions at feature level NN, some of which upgraded to it. Levels 1 to
//! 10 were recorded with the rules of release 0.2.0, and each later level with those of its release. The
//! replay uses only these files, the product's encoding and the product's state hash, so the simulation and
//! its seeds are free to change.
//!
//! **If the replay fails, fix the code, not the files.** A changed rule must apply from a new feature level
//! only.
//!
//! # Recording a level
//!
//! Record a level when it is released: the tests require a file for each level up to `NEWEST_RELEASED_LEVEL`.
//! The file must show every command succeeding, so first add the level's new commands to the simulation, for
//! example in `simulation/multi_region/regional_commands.rs`.
//!
//! The first `cargo` command saves the logs of the simulation runs, except those with injected faults. The
//! second selects the logs that cover the most rules and writes the file of `CONCORD_SIM_LEVEL`. It refuses to
//! overwrite an existing file.
//!
//! ```sh
//! export CONCORD_SIM_LEVEL=16 CONCORD_SIM_LOGS=$(mktemp -d)
//! CONCORD_SIM_SEEDS=30 cargo test -p kms-domain --test main simulation:: -- --skip fault_detection
//! cargo test -p kms-domain --test main record_newest_level -- --ignored --nocapture
//! ```

mod coverage;
mod format;
mod guarantees;
mod player;
mod recording;

pub(crate) use format::{compress, create, decompress};
pub(crate) use recording::save_candidate;
