//! Creates objects without replacing any, even on a server that rejects or ignores `If-None-Match`.
//!
//! A server that ignores the header reports success, so only a second write of the same object shows it. Until a server has
//! refused such a write, each object is looked up before it is created.

use super::{Bucket, NOT_IMPLEMENTED, cause};
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use object_store::{ObjectStore, PutMode};
use std::sync::OnceLock;

/// Whether a server evaluates `If-None-Match`. It is empty until the first new object has shown that.
pub(crate) type Conditions = OnceLock<Support>;

/// A server's handling of `If-None-Match`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Support {
    Evaluates,
    Ignores,
    Rejects,
}

impl Bucket {
    /// Writes `name`, unless it exists.
    pub(super) async fn create(&self, name: &str, bytes: Bytes) -> Result<()> {
        match self.conditions.get() {
            Some(Support::Evaluates) => self.put_if_absent(name, bytes).await,
            Some(Support::Ignores | Support::Rejects) => {
                self.check_absent(name).await?;
                self.put(name, bytes).await
            }
            None => Box::pin(self.create_first(name, bytes)).await,
        }
    }

    /// Like [`Self::create`], and finds out what the server does with the condition.
    async fn create_first(&self, name: &str, bytes: Bytes) -> Result<()> {
        match self.check_absent(name).await {
            // A bucket that refuses reads may still keep a backup.
            Err(error) if error.kind() == ErrorKind::Denied => {}
            checked => checked?,
        }

        match self.put_if_absent(name, bytes.clone()).await {
            Err(error) if error.status() == Some(NOT_IMPLEMENTED) => {
                self.conditions.get_or_init(|| Support::Rejects);
                self.check_absent(name).await?;
                return self.put(name, bytes).await;
            }
            created => created?,
        }

        // The bytes are the same, so this loses nothing if it succeeds.
        let support = match self.put_if_absent(name, bytes).await {
            Ok(()) => Support::Ignores,
            Err(error) if error.may_be_conflict() => Support::Evaluates,
            // The object is stored, and the next one repeats the test.
            Err(_) => return Ok(()),
        };
        self.conditions.get_or_init(|| support);
        Ok(())
    }

    async fn put_if_absent(&self, name: &str, bytes: Bytes) -> Result<()> {
        let client = self.clients.current().await?;
        let path = self.path(name)?;
        let created = client.put_opts(&path, bytes.into(), PutMode::Create.into()).await;
        created.map(drop).map_err(cause)
    }

    /// Whether the server is known to replace an object despite `If-None-Match`.
    pub(crate) fn ignores_conditions(&self) -> bool {
        self.conditions.get() == Some(&Support::Ignores)
    }

    pub(super) async fn check_absent(&self, name: &str) -> Result<()> {
        match self.read(name, 0..1).await {
            Ok(_) => Err(Error::already_exists()),
            Err(error) if error.kind() == ErrorKind::Cold => Err(Error::already_exists()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}
