//! The chaos test: injects faults into a real cluster under load, then checks the product's guarantees.
//!
//! The modules are loosely coupled, so that a bug in one cannot hide a bug in another:
//!
//! - `traffic` sends requests and records their outcomes in the `history`.
//! - `faults` injects the faults that the `plan` lists.
//! - `watch` records which region claims each key's primary role.
//! - `sampler` records the health checks, and whether each node serves.
//! - `settle` restarts everything, waits for convergence and reads the end state.
//! - `validate` (the oracle) checks the history against the end state, without access to the cluster.
//! - `report` prints the verdict.
//! - `production` adds an operator to the faults, on an installation from `kmsctl setup`. It includes the failure test.
//!
//! A request without a definite response has an *unknown* outcome. It may or may not have taken effect, and
//! may still do so within [`history::LATE_EFFECT_MAX`]. It counts neither as a violation nor as an
//! acknowledgement.

pub mod faults;
pub mod history;
pub mod plan;
pub mod production;
pub mod report;
mod restore;
pub mod roster;
pub mod run;
pub mod sampler;
pub mod settle;
pub mod traffic;
pub mod validate;
pub mod watch;
