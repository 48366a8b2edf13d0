//! The harness shared by the cluster tests, chaos, soak and bench: load generators, fault injection and
//! checks.
//!
//! `kms_local_cluster` creates and runs the clusters.

pub mod bench;
pub mod block_device;
pub mod chaos;
pub mod continuous_backup;
pub mod disk_filling;
pub mod fault_proxy;
pub mod faulty_region;
pub mod health;
pub mod interop;
pub mod kmip;
pub mod kubernetes;
pub mod ledger;
pub mod namespace;
pub mod packet_filter;
pub mod pattern;
pub mod ports;
pub mod programs;
pub mod region_links;
pub mod replacement;
pub mod revocation;
pub mod s3;
pub mod scratch;
pub mod soak;
pub mod softhsm;
pub mod summary;
pub mod test_cluster;
pub mod xks_proxy;

pub use kms_local_cluster::{
    aws_profiles, certificates, client, cluster, demo, files, forming, names, process, wait,
};
