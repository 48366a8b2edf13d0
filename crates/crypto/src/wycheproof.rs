//! Runs Project Wycheproof's vectors against the production code paths.
//!
//! For the parameters that the service supports, valid vectors must be accepted and invalid ones rejected.
//! Vectors with unsupported parameters must be rejected and are counted separately. Wycheproof marks some
//! vectors as "acceptable", which leaves the result to the implementation.

mod aes_gcm;
mod ecdh;
mod ecdsa;
mod ed25519;
mod hmac;
mod key_wrap;
mod ml_dsa;
mod ml_kem;
mod rsa_oaep;
mod rsa_signatures;
mod tally;
