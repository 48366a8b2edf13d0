//! A multi-region cluster on one machine: its files, its processes and its clients. The `local-cluster`
//! binary, `kmsd dev` and all cluster tests are built on this crate.
//!
//! Nodes listen on loopback only. Processes are tracked and signalled by process id, never by name.

mod agreement;
pub mod aws_profiles;
pub mod client;
pub mod cluster;
mod cluster_files;
mod console;
pub mod demo;
pub mod dev;
pub mod forming;
pub mod hsm;
pub mod names;
mod plan;
pub mod process;
mod temporary;
pub mod wait;

pub use kms_setup::{certificates, files};
