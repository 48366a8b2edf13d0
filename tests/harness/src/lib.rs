//! Clusters of real `kmsd` processes, with their clients, faults and checks.
//!
//! This is the body of a complete test:
//!
//! ```no_run
//! use kms_harness::calls::{any_kms, create_key, encrypt};
//! use kms_harness::ledger::decrypt;
//! use kms_harness::test_cluster::TestCluster;
//!
//! async fn key_survives_the_loss_of_the_leader() -> anyhow::Result<()> {
//!     let cluster = TestCluster::start("leader-loss", &["us-east-1"], 3).await?;
//!     let mut kms = any_kms(&cluster, "us-east-1")?;
//!     let key = create_key(&mut kms, false).await?;
//!     let ciphertext = encrypt(&mut kms, &key, b"kept").await?;
//!
//!     cluster.kill_all(&[cluster.leader("us-east-1").await?])?;
//!     cluster.region_ready("us-east-1").await?;
//!
//!     let mut survivor = any_kms(&cluster, "us-east-1")?;
//!     assert_eq!(decrypt(&mut survivor, &ciphertext).await?, b"kept");
//!     cluster.passed();
//!     Ok(())
//! }
//! ```
//!
//! Mark it `#[tokio::test(flavor = "multi_thread")]`, put it under its subject in `tests/tests`, and run
//! `cargo test -p kms-tests NAME`. Code that two subjects need belongs in this crate.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    reason = "a panic or a message is part of a test's result"
)]
#![allow(
    clippy::wildcard_imports,
    reason = "some modules use most messages of the API"
)]
#![allow(
    missing_docs,
    reason = "many items only repeat the name of an operation or a field of the API"
)]

pub mod attempts;
pub mod audit;
pub mod audit_callers;
pub mod aws_client;
#[cfg(feature = "aws-sdk")]
pub mod aws_sdk;
pub mod batches;
pub mod block_device;
mod build;
pub mod calls;
pub mod canaries;
pub mod connection_storm;
pub mod continuous_backup;
pub mod crypto_calls;
pub mod deleted_keys;
#[cfg(feature = "aws-sdk")]
pub mod dev_server;
pub mod disk_filling;
pub mod documented_commands;
pub mod every_operation;
pub mod failover;
pub mod fault_proxy;
pub mod faults;
pub mod faulty_region;
pub mod grpc_wire;
pub mod guest;
pub mod guide;
pub mod haproxy;
pub mod health;
pub mod hsm_region;
pub mod http_callers;
pub mod iam_calls;
pub mod imports;
pub mod interop;
pub mod kmip;
pub mod kubernetes;
pub mod leaks;
pub mod ledger;
pub mod listeners;
pub mod load;
pub mod memory;
pub mod metrics;
pub mod namespace;
pub mod operators;
pub mod packet_filter;
pub mod pattern;
pub mod pkcs11;
pub mod ports;
pub mod programs;
pub mod raft_client;
pub mod region_links;
pub mod releases;
pub mod replacement;
pub mod restore;
pub mod revocation;
pub mod s3;
pub mod s3_proxy;
pub mod scratch;
pub mod seals;
pub mod service_model;
pub mod softhsm;
pub mod summary;
pub mod terminal;
pub mod terraform;
pub mod test_cluster;
pub mod tpm;
pub mod xks_listener;
pub mod xks_proxy;

pub use kms_local_cluster::{
    aws_profiles, certificates, client, cluster, demo, files, forming, names, process, wait,
};
