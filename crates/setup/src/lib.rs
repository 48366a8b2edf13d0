//! The files of an installation: its topology, and the certificate authorities (CAs), certificates, root keys
//! and configurations that `kmsctl setup` generates from it. This crate contacts no node.

pub mod certificates;
pub mod files;
mod haproxy;
mod node_config;
pub mod record;
mod root_key;
pub mod topology;
pub mod write;

pub use root_key::generate_root_key;
