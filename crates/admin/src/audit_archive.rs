//! Admin calls that read the audit archive with the node's credentials. The caller verifies what it reads.

use crate::call::AdminCall;
use kms_domain::KmsError;
use kms_object_store::ErrorKind;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_trail::archive::{PATHS_MAX, Source, StoredArchive, Unread};

impl AdminCall {
    /// Lists the objects or the subfolders in one folder of the region's archive.
    pub(crate) async fn list_audit_archive(
        &self,
        request: v1::ListAuditArchiveRequest,
    ) -> Result<v1::ListAuditArchiveResponse, OperationError> {
        let archive = self.audit_archive()?;
        let names = if request.subfolders {
            archive.folders(&request.folder).await
        } else {
            archive.objects(&request.folder).await
        };
        Ok(v1::ListAuditArchiveResponse {
            names: names.map_err(store_error)?,
        })
    }

    /// Returns objects of the region's archive as they are stored.
    pub(crate) async fn read_audit_archive(
        &self,
        request: v1::ReadAuditArchiveRequest,
    ) -> Result<v1::ReadAuditArchiveResponse, OperationError> {
        if !(1..=PATHS_MAX).contains(&request.paths.len()) {
            return Err(KmsError::Validation(format!("paths must have 1 to {PATHS_MAX} elements")).into());
        }
        let fetched = self.audit_archive()?.fetch(&request.paths).await;
        let objects = fetched.map_err(store_error)?.into_iter();
        let objects = objects.map(|object| v1::AuditArchiveObject {
            problem: object.as_ref().err().map(ToString::to_string),
            cold: object == Err(Unread::Cold),
            contents: object.unwrap_or_default(),
        });
        Ok(v1::ReadAuditArchiveResponse {
            objects: objects.collect(),
        })
    }

    fn audit_archive(&self) -> Result<&StoredArchive, KmsError> {
        self.audit.archive().ok_or_else(|| {
            KmsError::Validation(format!(
                "node {} has no audit archive: set `archive` under [audit] in its kmsd.toml",
                self.config.node_id
            ))
        })
    }
}

fn store_error(error: kms_object_store::Error) -> OperationError {
    match error.kind() {
        ErrorKind::Invalid => KmsError::Validation(error.to_string()).into(),
        _ => OperationError::Unavailable(error.to_string()),
    }
}
