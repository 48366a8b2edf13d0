//! The seals of a node. The `kms-seal` crate implements the providers.

pub(crate) mod manager;
pub mod offline;
