//! The `[kmip]` listener. `kms-kmip` defines the protocol; this crate adds connections, authorization and auditing.

#![forbid(unsafe_code)]

mod audit;
mod calls;
mod changes;
mod connection;
mod forwarding;
mod reads;

pub use connection::KmipServer;
pub use forwarding::ForwardedChanges;
