//! The files of an installation: its topology, and the certificate authorities (CAs), certificates, root keys
//! and configurations that `kmsctl setup` generates from it. This crate contacts no node.

mod ansible;
pub mod certificates;
pub mod expected;
pub mod files;
pub mod generated;
mod haproxy;
pub mod inventory;
pub mod kmip;
mod node_config;
pub mod record;
mod revision;
pub mod revocation;
mod root_key;
pub mod seals;
pub mod signer;
pub mod topology;
pub mod witness;
pub mod write;

pub use root_key::generate_root_key;
