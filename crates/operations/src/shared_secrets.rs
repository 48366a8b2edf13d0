//! Key agreement (ECDH) and key encapsulation (ML-KEM).

mod decapsulate;
mod derive_shared_secret;
mod encapsulate;
mod encapsulation;

pub(crate) use decapsulate::decapsulate;
pub(crate) use derive_shared_secret::derive_shared_secret;
pub(crate) use encapsulate::encapsulate;
