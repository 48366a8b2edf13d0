//! The KMS operations, one per file and grouped by subject. Each one validates its parameters, authorizes the
//! caller, performs the work and builds the response. The shared machinery is in `kms-service`.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod aliases;
mod encryption;
mod grants;
mod import;
mod key_stores;
mod keys;
mod multi_region;
mod policies;
mod request;
mod rotation;
mod shared_secrets;
mod signatures;
mod tags;

pub use request::{Decoded, KmsRequest};
