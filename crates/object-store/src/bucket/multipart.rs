//! Uploads a large object in parts, without replacing an existing one.

use super::{Bucket, NOT_IMPLEMENTED, cause};
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use sha2::{Digest, Sha256};

const NOT_FOUND: u16 = 404;

/// A multipart upload. Dropping it before it is complete aborts it, so that its parts are not kept.
pub(crate) struct Multipart {
    bucket: Bucket,
    path: Path,
    id: String,
    parts: Vec<Part>,
    is_complete: bool,
}

struct Part {
    id: PartId,
    bytes: u64,
    sha256: [u8; 32],
}

impl Bucket {
    /// Uploads the next part of `name`. The first call starts the upload.
    pub(crate) async fn append(
        &self,
        name: &str,
        upload: Option<Multipart>,
        bytes: Bytes,
    ) -> Result<Multipart> {
        let client = self.clients.current().await?;
        let mut upload = match upload {
            Some(upload) => upload,
            None => {
                self.check_absent(name).await?;
                let path = self.path(name)?;
                Multipart {
                    id: client.create_multipart(&path).await.map_err(cause)?,
                    bucket: self.clone(),
                    path,
                    parts: Vec::new(),
                    is_complete: false,
                }
            }
        };
        let id = client
            .put_part(&upload.path, &upload.id, upload.parts.len(), bytes.clone().into())
            .await
            .map_err(cause)?;
        upload.parts.push(Part {
            id,
            bytes: bytes.len() as u64,
            sha256: Sha256::digest(&bytes).into(),
        });
        Ok(upload)
    }

    /// Joins the parts into the object `name`, unless another object has taken that name meanwhile.
    pub(crate) async fn complete(&self, name: &str, mut upload: Multipart) -> Result<()> {
        if self.ignores_conditions() {
            self.check_absent(name).await?;
        }

        let completed = match upload.complete(&self.clients.conditional().await?).await {
            // Some servers have no conditional writes.
            Err(error) if error.status() == Some(NOT_IMPLEMENTED) => {
                self.check_absent(name).await?;
                upload.complete(&self.clients.current().await?).await
            }
            completed => completed,
        };
        let error = match completed {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Error::already_exists(),
            Err(error) if error.status() == Some(NOT_FOUND) || error.may_be_conflict() => error,
            completed => return completed,
        };
        // A retry gets these errors too if the first attempt succeeded, but its response was lost.
        match self.consists_of(name, &upload.parts).await {
            Ok(true) => Ok(()),
            Err(unreadable) if unreadable.kind() != ErrorKind::NotFound => Err(unreadable),
            _ => Err(error),
        }
    }

    /// Reads the object `name`, and returns whether it has exactly the bytes of `parts`.
    async fn consists_of(&self, name: &str, parts: &[Part]) -> Result<bool> {
        let mut offset = 0;
        for part in parts {
            let stored = self.read(name, offset..offset + part.bytes).await?;
            if Sha256::digest(&stored)[..] != part.sha256 {
                return Ok(false);
            }
            offset += part.bytes;
        }
        Ok(self.read(name, offset..offset + 1).await?.is_empty())
    }
}

impl Multipart {
    async fn complete(&mut self, client: &AmazonS3) -> Result<()> {
        let ids = self.parts.iter().map(|part| part.id.clone()).collect();
        client
            .complete_multipart(&self.path, &self.id, ids)
            .await
            .map_err(cause)?;
        self.is_complete = true;
        Ok(())
    }
}

impl Drop for Multipart {
    fn drop(&mut self) {
        if self.is_complete {
            return;
        }
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };

        let bucket = self.bucket.clone();
        let path = self.path.clone();
        let id = self.id.clone();
        // If this fails too, only a lifecycle rule of the bucket removes the parts.
        runtime.spawn(async move {
            let client = bucket.clients.current().await?;
            client.abort_multipart(&path, &id).await.map_err(cause)
        });
    }
}
