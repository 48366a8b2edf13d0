//! Reads a region's audit archive, from its store or through a node.

use std::io;

use kms_proto::admin::v1::{
    GetRegionIdentityRequest, ListAuditArchiveRequest, ReadAuditArchiveRequest, RegionStatusRequest,
    RegionStatusResponse,
};
use kms_trail::archive::{Catalog, Fetched, Origin, Restore, Source, StoredArchive, Unread};

use super::ANSWER_BYTES_MAX;
use crate::connection::Connection;
use crate::failure::Failure;

/// One region's archive.
pub(crate) enum Archive {
    Direct(Box<StoredArchive>),
    /// A node of the region reads the store.
    Region(Connection),
}

fn unreadable(error: kms_object_store::Error) -> Failure {
    Failure::local("cannot read the audit archive")(io::Error::other(error))
}

async fn list(connection: &Connection, folder: &str, subfolders: bool) -> Result<Vec<String>, Failure> {
    let request = ListAuditArchiveRequest {
        folder: folder.to_owned(),
        subfolders,
    };
    Ok(connection.call_large(request, ANSWER_BYTES_MAX).await?.names)
}

impl Source for Archive {
    type Error = Failure;

    fn cold_error(message: String) -> Failure {
        Failure::ArchiveIncomplete(message)
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, Failure> {
        match self {
            Self::Direct(stored) => stored.folders(folder).await.map_err(unreadable),
            Self::Region(connection) => list(connection, folder, true).await,
        }
    }

    async fn objects(&self, folder: &str) -> Result<Vec<String>, Failure> {
        match self {
            Self::Direct(stored) => stored.objects(folder).await.map_err(unreadable),
            Self::Region(connection) => list(connection, folder, false).await,
        }
    }

    async fn fetch(&self, paths: &[String]) -> Result<Vec<Fetched>, Failure> {
        let connection = match self {
            Self::Direct(stored) => return stored.fetch(paths).await.map_err(unreadable),
            Self::Region(connection) => connection,
        };
        let request = ReadAuditArchiveRequest {
            paths: paths.to_vec(),
        };
        let response = connection.call_large(request, ANSWER_BYTES_MAX).await?;
        let objects = response.objects.into_iter();
        Ok(objects
            .map(|object| match object.problem {
                None => Ok(object.contents),
                Some(_) if object.cold => Err(Unread::Cold),
                Some(problem) => Err(Unread::Damaged(problem)),
            })
            .collect())
    }
}

impl Archive {
    /// Returns the status of the region, if the archive is read through one.
    pub(crate) async fn region(&self) -> Result<Option<RegionStatusResponse>, Failure> {
        let Self::Region(connection) = self else {
            return Ok(None);
        };
        let status = connection.call(RegionStatusRequest {});
        Ok(Some(status.await?))
    }

    /// Lists the archive. It trusts `keys` and the key of the running `region`, which began with `restore`.
    pub(crate) async fn catalog(
        &self,
        keys: &[String],
        region: Option<&RegionStatusResponse>,
        restore: Option<Restore>,
    ) -> Result<Catalog, Failure> {
        let mut catalog = Catalog::load(self).await?;
        if let Self::Direct(stored) = self
            && catalog.is_empty()
        {
            let folders = self.folders("").await?;
            let folders = if folders.is_empty() {
                "none".to_owned()
            } else {
                folders.join(", ")
            };
            return Err(Failure::ArchiveIncomplete(format!(
                "{} holds no region's audit archive. Name the folder that ends in CLUSTER/REGION (folders \
                 here: {folders})",
                stored.location()
            )));
        }

        if let (Self::Region(connection), Some(region)) = (self, region) {
            let identity = connection.call(GetRegionIdentityRequest {});
            let key = identity.await?.identity.unwrap_or_default().signing_public_key;
            let origin = Origin {
                region: region.region.clone(),
                key: base16ct::lower::encode_string(&key),
                since_ms: u64::MAX,
                restore,
            };
            catalog.trust_running(&region.incarnation, origin);
        }

        for key in keys {
            let mut origins = catalog.origins().values();
            if !origins.any(|origin| origin.key.eq_ignore_ascii_case(key)) {
                return Err(Failure::Damaged(format!(
                    "the archive has no incarnation that is signed by {key}"
                )));
            }
            catalog.trust(key);
        }
        Ok(catalog)
    }
}
