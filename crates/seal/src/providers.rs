//! The providers that encrypt or store a root key. The `shamir` provider is in [`crate::share`].

pub(crate) mod file;
pub(crate) mod kms;
pub(crate) mod passphrase;
pub(crate) mod pkcs11;

use crate::{Result, SealError};

/// Waits for a task, which continues even if the caller stops waiting.
async fn outcome_of<T>(task: tokio::task::JoinHandle<Result<T>>) -> Result<T> {
    task.await
        .map_err(|error| SealError::Provider(format!("the attempt was interrupted: {error}")))?
}
