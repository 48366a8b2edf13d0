//! The CAs that a client trusts.

use crate::{Error, Result};
use rustls::client::WantsClientCert;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The CAs that may issue a server's certificate.
#[derive(PartialEq, Eq)]
pub enum Authorities {
    /// The system's trust store.
    System,
    /// A file and the certificates in it.
    File(PathBuf, Vec<CertificateDer<'static>>),
}

impl Authorities {
    /// Reads a PEM file. Without one, it selects the system's trust store.
    pub fn read(file: Option<&Path>) -> Result<Self> {
        let Some(path) = file else {
            return Ok(Self::System);
        };
        let pem = kms_text::read_pem(path)
            .map_err(|error| Error::File(format!("CA file {}: {error}", path.display())))?;
        let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect();
        Ok(Self::File(path.to_owned(), certificates))
    }

    /// Starts a TLS configuration that trusts only these CAs.
    ///
    /// # Errors
    /// If there is no usable certificate. The message tells the operator to change `setting`.
    pub fn tls(&self, setting: &str) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match self {
            Self::System => rustls_native_certs::load_native_certs().certs,
            Self::File(_, certificates) => certificates.clone(),
        });
        if roots.is_empty() {
            let source = match self {
                Self::System => "the system's trust store".to_owned(),
                Self::File(path, _) => path.display().to_string(),
            };
            return Err(Error::File(format!(
                "{source} has no CA certificate; set {setting} to the PEM file of the server's CA"
            )));
        }
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(builder.with_root_certificates(roots))
    }
}
