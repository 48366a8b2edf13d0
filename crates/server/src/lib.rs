//! The Concord KMS server, built as the `kmsd` binary.
//!
//! This crate authenticates, parses and authorizes requests, runs the operations, and assembles a node from
//! the other crates. The rules of key management are in `kms-domain`.
//!
//! Secrets reach this crate only inside `kms-crypto` types, and are never logged.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod admin;
mod audit;
pub mod backup;
mod bucket;
pub mod clock;
pub mod config;
mod data_folder;
pub mod errors;
#[cfg(feature = "faults")]
mod faults;
pub mod feature_level;
mod file_system;
pub mod grpc;
mod hierarchy;
pub mod http;
mod iam;
pub mod identity;
mod key_stores;
pub mod keyring;
mod leader;
pub mod logging;
pub mod memory;
pub mod node;
mod object_stores;
pub mod operations;
mod rate_clock;
mod readiness;
pub mod seal;
mod secret_fields;
pub mod service;
pub mod tls;
mod version;
pub mod web_identity;
mod xks_proxy;

#[cfg(test)]
mod testing;
