//! Cryptographic operations: encryption, data keys, signatures, MACs, shared secrets and random bytes.

pub(crate) mod batch;
pub(crate) mod data_key;
pub(crate) mod data_key_pair;
pub(crate) mod decapsulate;
pub(crate) mod decrypt;
pub(crate) mod derive_shared_secret;
pub(crate) mod encapsulate;
pub(crate) mod encrypt;
pub(crate) mod mac;
pub(crate) mod public_key;
pub(crate) mod random;
pub(crate) mod re_encrypt;
pub(crate) mod sign;
pub(crate) mod verify;
