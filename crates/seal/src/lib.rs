//! Seals: the ways in which a node obtains its region's root key.
//!
//! A **seal** is one protected copy of a root key, together with the [`Provider`] that can open it. A node
//! may have several seals for one root key, and during a rotation it has seals for two. [`Seals`] lists,
//! opens, creates and removes the seals of one node.
//!
//! A seal never decides what the node does: modules, files, credentials and addresses come only from the
//! node's [`SealConfig`], which a seal refers to by name. Seals can therefore travel in backups and between
//! nodes. docs/reference/formats.md specifies the formats.

#![forbid(unsafe_code)]

mod change;
mod config;
mod error;
mod files;
pub mod input;
mod names;
mod providers;
mod seal;
mod seals;
mod share;

pub use change::{Action, SealChange};
pub use config::{Pkcs11Settings, SealConfig, Settings};
pub use error::{Result, SealError};
pub use kms_crypto::wrap::{RootKey, RootKeyId};
pub use names::{Provider, Quorum, SealName};
pub use providers::file::{create_root_key_file, parse_root_key_file};
pub use providers::passphrase::Passphrase;
pub use seal::{ENCODED_BYTES_MAX, Seal, decode_seals, encode_seals};
pub use seals::{FOLDER, Failure, Opened, Place, Seals, Secret};
pub use share::{Share, ShareError, check_shares, combine};

/// Returns the operating system's random number generator.
fn system_rng() -> impl kms_crypto::CryptoRng {
    rand::rand_core::UnwrapErr(rand::rngs::SysRng)
}
