//! Behaviour and limits of the KMS operations.

pub(crate) mod batches;
pub(crate) mod importing;
pub(crate) mod interoperability;
pub(crate) mod key_types;
pub(crate) mod limits;
pub(crate) mod quotas;
