//! What one listener's certificate files hold, checked and made into rustls configurations.

use super::revocation::{self, RevocationList};
use crate::config::Listener;
use crate::identity;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime};
use sha2::{Digest, Sha256};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use x509_parser::prelude::{FromDer, Validity, X509Certificate};

/// Organization in the subject of a CA that the local cluster's script makes; production refuses such a CA.
pub const DEVELOPMENT_CA_ORGANIZATION: &str = "Concord KMS development";

/// Why certificate files cannot be used. The text names files, never key bytes.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read or is not PEM of the right kind.
    #[error("{path}: {problem}")]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: String,
    },
    /// The files do not fit together.
    #[error("{path}: {source}")]
    Mismatch {
        /// The certificate file.
        path: PathBuf,
        /// What rustls said.
        source: rustls::Error,
    },
    /// A production node was given a CA that was made for development.
    #[error("{0} contains a development CA, which is not allowed in production mode")]
    DevelopmentCa(PathBuf),
}

/// A CA that may issue to peers, and the standard verifier that trusts nothing else.
struct Issuer {
    certificate: CertificateDer<'static>,
    spki_sha256: [u8; 32],
    verifier: Arc<dyn ClientCertVerifier>,
}

/// The files of one listener.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// Certificate chain in PEM, the server's own first.
    pub certificate: PathBuf,
    /// Private key in PEM, mode 0600.
    pub key: PathBuf,
    /// The CAs of those who may connect. Without it anybody may, and is known by other means than a certificate.
    pub ca: Option<PathBuf>,
    /// What these CAs have revoked, in PEM.
    pub crl: Option<PathBuf>,
    /// The URI that the certificate must have, if other nodes refuse it otherwise.
    pub uri: Option<String>,
}

impl From<&Listener> for TlsFiles {
    fn from(listener: &Listener) -> Self {
        Self {
            certificate: listener.certificate.clone(),
            key: listener.key.clone(),
            ca: Some(listener.ca.clone()),
            crl: listener.crl.clone(),
            uri: None,
        }
    }
}

/// When a peer's certificate expires, the first of its chain.
pub(super) fn expires_at(chain: &[CertificateDer<'_>]) -> Option<SystemTime> {
    let (_, certificate) = X509Certificate::from_der(chain.first()?).ok()?;
    Some(end_of(certificate.validity()))
}

fn end_of(validity: &Validity) -> SystemTime {
    let end = u64::try_from(validity.not_after.timestamp()).unwrap_or(0);
    SystemTime::UNIX_EPOCH + Duration::from_secs(end)
}

/// One listener's certificate, key and CAs.
pub struct Credentials {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    validity: Validity,
    issuers: Vec<Issuer>,
    files: TlsFiles,
}

impl Credentials {
    /// Reads and checks a listener's files.
    ///
    /// # Errors
    /// When a file is missing, malformed, empty, or a private key that others may read, and when the certificate names
    /// somebody else.
    pub fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        let chain = certificates(&files.certificate)?;
        let validity = parsed(&files.certificate, &chain[0])?.validity().clone();
        check_own_uri(files, &chain)?;
        check_key_permissions(&files.key)?;
        let key = read_pem(&files.key, "private key")?.swap_remove(0);
        Ok(Self {
            chain,
            key,
            validity,
            issuers: issuers(files)?,
            files: files.clone(),
        })
    }

    /// Refuses a CA whose subject says that it was made for development.
    ///
    /// # Errors
    /// [`TlsError::DevelopmentCa`].
    pub fn reject_development_ca(&self) -> Result<(), TlsError> {
        match self.issuers.iter().any(|i| is_development_ca(&i.certificate)) {
            true => Err(TlsError::DevelopmentCa(self.ca_file().to_owned())),
            false => Ok(()),
        }
    }

    /// Refuses a certificate that nobody accepts at this time.
    ///
    /// # Errors
    /// Says when it is valid.
    pub fn check_validity_period(&self) -> Result<(), TlsError> {
        let Validity {
            not_before,
            not_after,
        } = &self.validity;
        match self.validity.is_valid() {
            true => Ok(()),
            false => Err(file(
                &self.files.certificate,
                format!(
                    "the certificate is valid from {not_before} to {not_after} only; renew it or check the clock"
                ),
            )),
        }
    }

    /// When this listener's own certificate expires.
    pub fn expires_at(&self) -> SystemTime {
        end_of(&self.validity)
    }

    /// The accepting side: shows this certificate, and requires one of any of the CAs and HTTP/2; without CAs it asks for
    /// no certificate, and speaks HTTP/1.1, too.
    ///
    /// # Errors
    /// When certificate and key do not belong together.
    pub fn server_config(&self) -> Result<ServerConfig, TlsError> {
        let builder = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
            .map_err(|e| self.mismatch(e))?;
        let builder = match &self.files.ca {
            None => builder.with_no_client_auth(),
            Some(ca) => {
                let roots =
                    roots(self.issuers.iter().map(|i| &i.certificate)).map_err(|e| self.mismatch(e))?;
                builder
                    .with_client_cert_verifier(client_verifier(roots, Vec::new()).map_err(|e| file(ca, e))?)
            }
        };
        let mut config = builder
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|e| self.mismatch(e))?;
        config.alpn_protocols = match self.files.ca {
            None => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
            Some(_) => vec![b"h2".to_vec()],
        };
        // A resumed session would skip the verifier: a certificate that expired or whose CA was removed would go on.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// The dialling side: shows this certificate, trusts the CAs that `trusts` accepts by the SHA-256 of their
    /// SubjectPublicKeyInfo.
    ///
    /// # Errors
    /// When no CA is accepted, or certificate and key do not belong together.
    pub fn client_config(&self, trusts: impl Fn(&[u8; 32]) -> bool) -> Result<ClientConfig, TlsError> {
        let trusted: Vec<_> = self.issuers.iter().filter(|i| trusts(&i.spki_sha256)).collect();
        if trusted.is_empty() {
            return Err(file(
                self.ca_file(),
                "contains no CA that is trusted for this peer",
            ));
        }
        let roots = roots(trusted.iter().map(|i| &i.certificate)).map_err(|e| self.mismatch(e))?;
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
            .map_err(|e| self.mismatch(e))?
            .with_root_certificates(roots)
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|e| self.mismatch(e))?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        config.resumption = rustls::client::Resumption::disabled();
        Ok(config)
    }

    /// SHA-256 of the SubjectPublicKeyInfo of the CA that vouches for a chain which the TLS layer has verified: the
    /// one CA under which it verifies when that is the only one trusted. What the peer sends beside its own
    /// certificate proves nothing about who issued it. `None` when its CA has revoked it.
    pub fn issuer_spki_sha256(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Option<[u8; 32]> {
        let (own, intermediates) = chain.split_first()?;
        self.issuers
            .iter()
            .find(|i| i.verifier.verify_client_cert(own, intermediates, now).is_ok())
            .map(|i| i.spki_sha256)
    }

    /// SHA-256 of the SubjectPublicKeyInfo of the CA that issued this listener's own certificate, if it is among the
    /// CAs.
    pub fn own_issuer_spki_sha256(&self) -> Option<[u8; 32]> {
        self.issuer_spki_sha256(&self.chain, UnixTime::now())
    }

    /// The file of the CAs, or of the certificate where there are none.
    fn ca_file(&self) -> &Path {
        self.files.ca.as_deref().unwrap_or(&self.files.certificate)
    }

    fn mismatch(&self, source: rustls::Error) -> TlsError {
        TlsError::Mismatch {
            path: self.files.certificate.clone(),
            source,
        }
    }
}

/// Whether a CA's subject carries the mark of the local cluster's script.
pub fn is_development_ca(certificate: &CertificateDer<'_>) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else {
        return false;
    };
    parsed
        .subject()
        .iter_organization()
        .any(|organization| organization.as_str() == Ok(DEVELOPMENT_CA_ORGANIZATION))
}

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

fn roots<'a>(
    certificates: impl Iterator<Item = &'a CertificateDer<'static>>,
) -> Result<RootCertStore, rustls::Error> {
    let mut store = RootCertStore::empty();
    for certificate in certificates {
        store.add(certificate.clone())?;
    }
    Ok(store)
}

fn client_verifier(
    roots: RootCertStore,
    revoked: Vec<CertificateRevocationListDer<'static>>,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider())
        .with_crls(revoked)
        // A CA without a list has revoked nothing.
        .allow_unknown_revocation_status()
        .build()
        .map_err(|error| error.to_string())
}

fn issuers(files: &TlsFiles) -> Result<Vec<Issuer>, TlsError> {
    let Some(ca) = &files.ca else {
        return Ok(Vec::new());
    };
    let lists = files
        .crl
        .as_ref()
        .map(|crl| revocation::load(crl, ca))
        .transpose()?;
    let lists = lists.unwrap_or_default();
    certificates(ca)?
        .into_iter()
        .map(|certificate| issuer(ca, certificate, &lists))
        .collect()
}

fn issuer(
    path: &Path,
    certificate: CertificateDer<'static>,
    lists: &[RevocationList],
) -> Result<Issuer, TlsError> {
    let (spki_sha256, lists) = {
        let authority = parsed(path, &certificate)?;
        let lists = lists.iter().filter(|list| list.applies_to(&authority));
        let lists: Vec<_> = lists.map(|list| list.der.clone()).collect();
        (Sha256::digest(authority.public_key().raw).into(), lists)
    };
    let only = roots(std::iter::once(&certificate)).map_err(|e| file(path, e.to_string()))?;
    Ok(Issuer {
        spki_sha256,
        verifier: client_verifier(only, lists).map_err(|e| file(path, e))?,
        certificate,
    })
}

pub(super) fn parsed<'a>(
    path: &Path,
    certificate: &'a CertificateDer<'_>,
) -> Result<X509Certificate<'a>, TlsError> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|_| file(path, "contains no valid X.509 certificate"))?;
    Ok(parsed)
}

/// Other nodes refuse a certificate that names somebody else, and nobody would know why.
fn check_own_uri(files: &TlsFiles, chain: &[CertificateDer<'_>]) -> Result<(), TlsError> {
    let Some(expected) = &files.uri else {
        return Ok(());
    };
    let problem = match identity::uri_of(chain) {
        Ok(uri) if uri == *expected => return Ok(()),
        Ok(uri) => format!("the certificate names {uri}, but this node is {expected}"),
        Err(error) => error.to_string(),
    };
    Err(file(&files.certificate, problem))
}

/// Reads the certificates in a PEM file. There is at least one.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read_pem(path, "certificate")
}

/// Reads all sections of one kind from a PEM file. There is at least one; `kind` names them in the error.
pub(super) fn read_pem<T: PemObject>(path: &Path, kind: &str) -> Result<Vec<T>, TlsError> {
    let pem = kms_text::read_pem(path).map_err(|error| file(path, error.to_string()))?;
    let sections: Result<Vec<T>, _> = T::pem_slice_iter(pem.as_bytes()).collect();
    match sections.map_err(|error| file(path, error.to_string()))? {
        none if none.is_empty() => Err(file(path, format!("contains no {kind}"))),
        sections => Ok(sections),
    }
}

/// A private key that others can read is not private any more.
fn check_key_permissions(path: &Path) -> Result<(), TlsError> {
    let metadata = std::fs::metadata(path).map_err(|e| file(path, e.to_string()))?;
    let mode = metadata.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        return Err(file(
            path,
            format!("has mode {mode:04o}; a private key needs 0600 or stricter"),
        ));
    }
    Ok(())
}

pub(super) fn file(path: &Path, problem: impl Into<String>) -> TlsError {
    TlsError::File {
        path: path.to_owned(),
        problem: problem.into(),
    }
}
