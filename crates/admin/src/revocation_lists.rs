//! InstallRevocationLists. It uses only the listeners, so sealed nodes serve it too.

use crate::call::AdminCall;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_platform::tls::ListenerTls;
use kms_proto::admin::v1;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// How long the call waits for the region to store the lists. They apply on this node in any case.
const SHARING_WAIT_MAX: Duration = Duration::from_secs(2);

impl AdminCall {
    pub(crate) async fn install_revocation_lists(
        &self,
        request: v1::InstallRevocationListsRequest,
    ) -> Result<v1::InstallRevocationListsResponse, OperationError> {
        let installed = install_revocation_lists(self.tls.clone(), request).await;

        // A site that is down fetches the lists from the state of this region, perhaps as soon as the call returns.
        if self.raft.has_quorum() {
            let now = Some(Instant::now());
            let mut shared_at = self.tls.lists_shared_at.subscribe();
            let _ = timeout(SHARING_WAIT_MAX, shared_at.wait_for(|at| *at >= now)).await;
        }
        installed
    }
}

/// Enforces and saves the lists. An unusable one fails the call, but does not hold back the others.
pub async fn install_revocation_lists(
    listeners: ListenerTls,
    request: v1::InstallRevocationListsRequest,
) -> Result<v1::InstallRevocationListsResponse, OperationError> {
    let install = move || {
        let unusable = request
            .lists
            .iter()
            .filter(|der| listeners.keep_list(der).is_none())
            .count();
        listeners.save_lists().map_err(|error| {
            OperationError::Unavailable(format!("the lists apply, but may not survive a restart: {error}"))
        })?;
        if unusable > 0 {
            let text =
                "a revocation list is malformed, or is not from one of setup's CAs that this node trusts";
            return Err(KmsError::Validation(text.to_owned()).into());
        }
        Ok(v1::InstallRevocationListsResponse {
            lists: listeners
                .kept_lists()
                .iter()
                .map(|list| list.der.to_vec())
                .collect(),
        })
    };
    tokio::task::spawn_blocking(install)
        .await
        .map_err(|_| KmsError::Internal("the installation was interrupted".to_owned()))?
}

/// Summarizes the revocations that the listeners enforce.
pub fn revoked_certificates(listeners: &ListenerTls) -> Vec<v1::RevokedCertificates> {
    let mut all = Vec::new();
    for tls in listeners.all() {
        all.extend(tls.revoked().into_iter().map(|revoked| v1::RevokedCertificates {
            listener: tls.name().to_owned(),
            issuer: revoked.issuer.to_vec(),
            count: revoked.count as u64,
            digest: revoked.digest.to_vec(),
            has_save_failed: revoked.has_save_failed,
            has_sharing_failed: revoked.has_sharing_failed,
        }));
    }
    all
}
