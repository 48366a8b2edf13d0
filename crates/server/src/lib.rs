//! The server: authenticate, parse, decide, call, answer. Adapters, composition and everything that touches the
//! world around a node; the rules of key management live in `kms-domain`.
//!
//! The binary is `kmsd`. Secrets reach this crate only inside the types of `kms-crypto`; nothing here logs them.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod admin;
mod audit;
pub mod backup;
mod bucket;
pub mod clock;
pub mod config;
pub mod errors;
pub mod feature_level;
pub mod grpc;
pub mod http;
mod iam;
pub mod identity;
pub mod keyring;
mod leader;
pub mod logging;
pub mod memory;
pub mod node;
pub mod operations;
#[cfg(feature = "faults")]
mod planted;
pub mod seal;
pub mod service;
pub mod tls;
pub mod web_identity;

#[cfg(test)]
mod testing;
