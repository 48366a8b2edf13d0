//! Cryptographic operations and formats: key generation, encryption, key wrapping, signatures and
//! commitments. docs/reference/formats.md specifies the formats.
//!
//! The crate is pure. Callers pass in randomness (`&mut dyn CryptoRng`) and the time, and nothing here reads
//! files, clocks or the environment. It knows nothing about key states, policies or storage, so callers must
//! authorize an operation such as [`symmetric::encrypt`] first.
//!
//! Plaintext key material exists only inside this crate's types. They implement neither `Debug`, `Clone` nor
//! serialization, and are zeroized on drop. AWS-LC allocates its own key objects on the ordinary heap and
//! zeroizes them when they are freed. This crate cannot control where they are placed.
//!
//! [`CryptoError`] is deliberately coarse: a caller must not learn which check a ciphertext failed.

#![forbid(unsafe_code)]

pub mod access_key;
mod ber;
mod buffered_rng;
pub mod data_key;
pub mod data_key_pair;
pub mod ecc;
pub mod encapsulation;
mod envelope;
pub mod error;
pub mod fields;
pub mod hmac;
pub mod import;
pub mod import_token;
pub mod key_agreement;
pub mod kmip;
pub mod mac;
pub mod material;
pub mod ml_dsa;
pub mod ml_kem;
pub mod region;
pub mod rsa;
pub mod rsa_oaep;
pub mod seal;
pub mod secret;
pub mod signing;
mod spki;
pub mod symmetric;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod vectors;
pub mod wrap;
#[cfg(test)]
mod wycheproof;
pub mod xks_proxy;

pub use buffered_rng::BufferedRng;
pub use error::{CryptoError, Fault};
pub use fields::Fields;
pub use material::{KeyMaterial, MaterialCommitment, MaterialName, SymmetricMaterial};
pub use rand_core::CryptoRng;
pub use secret::{SecretBytes, SecretKey256};
