//! Key agreement (ECDH) and key encapsulation (ML-KEM).

mod decapsulate;
mod derive_shared_secret;
mod encapsulate;
mod encapsulation;
