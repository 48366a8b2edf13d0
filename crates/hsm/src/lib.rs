//! Access to HSMs through PKCS#11.
//!
//! A vendor's module is never loaded into the calling process. Each HSM gets a [`worker`] process, because a
//! hung PKCS#11 call ends only with its process, because a module that has lost its token often recovers only
//! when it is loaded again, and because vendor code must not share memory with other keys.
//!
//! - [`Cluster`] keeps AES keys in several HSMs, and spreads calls over those that work.
//! - [`Token`] uses an RSA key in one HSM, for a seal.
//! - [`prepare`] gives the HSMs of a cluster their shared transfer key.

mod cluster;
mod config;
mod connection;
mod error;
mod member;
mod prepare;
mod protocol;
mod token;
pub mod worker;

pub use cluster::{
    Ciphertext, Cluster, CreateStep, HsmKey, Inventory, LABEL_PREFIX, NAME_BYTES_MAX, check_connection,
};
pub use config::{ClusterConfig, GcmIv, KeySync, MemberConfig, WorkerCommand};
pub use error::{Cause, HsmError, MemberError};
pub use member::{MemberState, MemberStatus};
pub use prepare::{OfficerPins, PrepareOptions, Prepared, prepare};
pub use token::{OaepHash, Token};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex whose contents stay consistent even if a thread panicked while holding it.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
