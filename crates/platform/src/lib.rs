//! The lowest layer of the server: configuration, errors, clocks, logging and TLS. It has no operations.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod bucket;
pub mod clock;
pub mod config;
pub mod data_folder;
pub mod errors;
#[cfg(feature = "faults")]
pub mod faults;
pub mod feature_level;
pub mod file_system;
pub mod identity;
pub mod logging;
pub mod memory;
pub mod node_user;
pub mod object_stores;
pub mod previous_kms;
pub mod proxy_protocol;
pub mod rate_clock;
pub mod readiness;
pub mod restart_check;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tls;
