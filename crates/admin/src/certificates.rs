//! GetCertificates and InstallCertificates. They use only the listeners' files, so sealed nodes serve them too.

use crate::call::AdminCall;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_platform::tls::{ListenerTls, RenewalError};
use kms_proto::admin::v1;

impl AdminCall {
    pub(crate) async fn get_certificates(
        &self,
        _: v1::GetCertificatesRequest,
    ) -> Result<v1::GetCertificatesResponse, OperationError> {
        Ok(get_certificates(&self.tls))
    }

    pub(crate) async fn install_certificates(
        &self,
        request: v1::InstallCertificatesRequest,
    ) -> Result<v1::InstallCertificatesResponse, OperationError> {
        install_certificates(self.tls.clone(), request).await
    }
}

/// Returns the certificates that the listeners present.
pub fn get_certificates(listeners: &ListenerTls) -> v1::GetCertificatesResponse {
    let certificates = listeners.all().map(|tls| v1::ListenerCertificate {
        listener: tls.name().to_owned(),
        certificate: tls.certificate(),
    });
    v1::GetCertificatesResponse {
        certificates: certificates.collect(),
        expiries: expiries(listeners),
    }
}

/// Installs renewed certificates in order, and stops at the first one that fails.
pub async fn install_certificates(
    listeners: ListenerTls,
    request: v1::InstallCertificatesRequest,
) -> Result<v1::InstallCertificatesResponse, OperationError> {
    let most = listeners.all().count();
    if !(1..=most).contains(&request.certificates.len()) {
        return Err(
            KmsError::Validation(format!("InstallCertificates needs 1 to {most} certificates")).into(),
        );
    }
    let install = move || -> Result<v1::InstallCertificatesResponse, OperationError> {
        for renewed in &request.certificates {
            if let Err(error) = listeners.install(&renewed.listener, &renewed.certificate) {
                let listener: String = renewed.listener.chars().take(32).collect();
                let message = format!("cannot install the certificate of listener {listener:?}: {error}");
                return Err(match error {
                    RenewalError::Rejected(_) => KmsError::Validation(message).into(),
                    RenewalError::Files(_) => OperationError::Unavailable(message),
                });
            }
        }
        Ok(v1::InstallCertificatesResponse {
            expiries: expiries(&listeners),
        })
    };
    tokio::task::spawn_blocking(install)
        .await
        .map_err(|_| KmsError::Internal("the installation was interrupted".to_owned()))?
}

pub(crate) fn expiries(listeners: &ListenerTls) -> Vec<v1::CertificateExpiry> {
    listeners
        .all()
        .map(|tls| v1::CertificateExpiry {
            listener: tls.name().to_owned(),
            expires_at: Some(tls.expires_at().into()),
            ca_expires_at: tls.ca_expires_at().map(Into::into),
            revoked: tls.is_revoked(),
        })
        .collect()
}

pub(crate) fn personal_expiries(listeners: &ListenerTls) -> Vec<v1::PersonalCertificate> {
    listeners
        .admin
        .peer_expiries()
        .into_iter()
        .map(|(uri, end)| v1::PersonalCertificate {
            uri,
            expires_at: Some(end.into()),
        })
        .collect()
}
