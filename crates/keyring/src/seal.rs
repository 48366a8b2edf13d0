//! The seals of a node. The `kms-seal` crate implements the providers.

pub mod manager;
pub mod offline;
