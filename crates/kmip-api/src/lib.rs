//! The `[kmip]` listener. `kms-kmip` defines the protocol; this crate adds connections, authorization and auditing.

#![forbid(unsafe_code)]

mod audit;
mod calls;
mod connection;

pub use connection::KmipServer;
