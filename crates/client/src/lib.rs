//! The HTTP client for calls to other services, and a client of the AWS KMS API that is built on it.
//!
//! A [`Client`] speaks HTTP/1.1 to its [`Endpoint`] and to no other server: it follows no redirects and reads
//! no proxy variables. Every request has a deadline, and every response has a size limit.

#![forbid(unsafe_code)]

mod authorities;
mod client;
mod connection;
mod credentials;
mod endpoint;
mod error;
mod fingerprint;
mod kms;
mod signing;

#[cfg(test)]
mod tests;

pub use authorities::Authorities;
pub use aws_credential_types::Credentials;
pub use client::{Client, PoolLimits, Response};
pub use credentials::{
    ProfilesFile, aws_credentials_are_due, aws_credentials_from_environment, aws_credentials_unattended,
    read_aws_credentials,
};
pub use endpoint::Endpoint;
pub use error::{Error, HttpError, Result};
pub use fingerprint::Fingerprint;
pub use kms::{Decrypted, Encrypted, EncryptionContext, KmsApi, KmsClient, KmsSettings, kms_url};
pub use signing::signed_post;

use std::sync::{Mutex, MutexGuard, PoisonError};

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
