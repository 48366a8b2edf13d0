//! Benchmarks of one region.
//!
//! Each result is compared with a *ceiling*: a baseline, such as a bare echo server, measured in the same run
//! on the same machine. On a shared machine the ratios are meaningful even though the absolute numbers are
//! not.

pub mod against;
pub mod backup;
pub mod ceilings;
pub mod connections;
pub mod decisions;
pub mod drain;
pub mod echo;
pub mod grants;
pub mod growth;
mod grpc;
pub mod hsm;
pub mod http;
pub mod idle;
pub mod in_process;
pub mod isolation;
pub mod kmip;
pub mod lifecycle;
pub mod operations;
pub mod partitions;
pub mod pkcs11;
pub mod profile;
pub mod protection;
pub mod readiness;
pub mod recovery;
pub mod report;
pub mod reports;
pub mod rotation;
mod rounds;
pub mod run;
pub mod runs;
pub mod scale;
pub mod search;
mod sites;
mod sizes;
pub mod sizing;
mod stalls;
pub mod steady;
pub mod storm;
pub mod tenants;
pub mod timing;
pub mod usage;
pub mod vault;
