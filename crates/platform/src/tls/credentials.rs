//! Loads and validates a listener's certificate files, and builds rustls configurations from them.

use super::common_name::CommonNameVerifier;
use super::devices::{DeviceVerifier, Devices};
use super::renewal;
use super::revocation::{
    RevocationList, {self},
};
use crate::config::Listener;
use crate::identity;
use kms_client::Authorities;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use x509_parser::prelude::{FromDer, Validity, X509Certificate};

/// The subject organization that marks a development CA. Production mode rejects such a CA.
pub const DEVELOPMENT_CA_ORGANIZATION: &str = "Concord KMS development";

/// The reason that certificate files cannot be used. Messages never contain key bytes.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read or has invalid contents.
    #[error("{path}: {problem}")]
    File {
        /// The file's path.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
    /// rustls rejected the files for a reason other than a key that does not match the certificate.
    #[error("{path}: {source}")]
    Mismatch {
        /// The certificate file.
        path: PathBuf,
        /// The error from rustls.
        source: rustls::Error,
    },
    /// A node in production mode was given a development CA.
    #[error("{0} contains a development CA, which is not allowed in production mode")]
    DevelopmentCa(PathBuf),
}

/// A trusted CA, with a verifier that trusts only this CA.
struct Issuer {
    certificate: CertificateDer<'static>,
    spki_sha256: [u8; 32],
    verifier: Arc<dyn ClientCertVerifier>,
    revoked_serials: BTreeSet<Vec<u8>>,
}

/// The paths of one listener's TLS files.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// The certificate chain in PEM, leaf first.
    pub certificate: PathBuf,
    /// Private key in PEM, mode 0600.
    pub key: PathBuf,
    /// The CAs that issue client certificates. If this is `None`, any client may connect and must
    /// authenticate in another way.
    pub ca: Option<PathBuf>,
    /// The revocation lists of these CAs, in PEM.
    pub crl: Option<PathBuf>,
    /// The URI that the listener's own certificate must have, on listeners where other nodes check it.
    pub uri: Option<String>,
    /// The clients that the listener serves.
    pub clients: Clients,
}

/// The kind of a listener's clients, which determines the HTTP versions that it offers.
#[derive(Debug, Clone)]
pub enum Clients {
    /// gRPC clients, over HTTP/2.
    Grpc,
    /// AWS clients, over HTTP/2 or HTTP/1.1.
    Aws,
    /// KMIP clients, which do not use HTTP.
    Kmip(Devices),
    /// Callers of the XKS proxy, over HTTP/1.1. The specification does not define exactly how an HTTP/2 request
    /// is signed.
    Xks {
        /// The subject common names that their certificates may have, if the listener has CAs.
        common_names: Vec<String>,
    },
}

impl TlsFiles {
    /// The files of a certificate whose peers need none of their own.
    pub fn without_ca(certificate: PathBuf, key: PathBuf) -> Self {
        Self {
            certificate,
            key,
            ca: None,
            crl: None,
            uri: None,
            clients: Clients::Aws,
        }
    }

    /// The files of a gRPC listener whose clients need a certificate from `ca`.
    pub(crate) fn mutual(certificate: &Path, key: &Path, ca: &Path, crl: Option<&Path>) -> Self {
        Self {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            ca: Some(ca.to_owned()),
            crl: crl.map(Path::to_owned),
            uri: None,
            clients: Clients::Grpc,
        }
    }
}

impl From<&Listener> for TlsFiles {
    fn from(listener: &Listener) -> Self {
        Self::mutual(
            &listener.certificate,
            &listener.key,
            &listener.ca,
            listener.crl.as_deref(),
        )
    }
}

/// The expiry time of a chain's leaf certificate.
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
    pub(super) lists: Vec<RevocationList>,
    files: TlsFiles,
}

impl Credentials {
    /// Reads and validates a listener's files.
    ///
    /// # Errors
    /// If a file is missing, malformed or empty, the private key is accessible to other users, or the
    /// certificate does not have the expected URI.
    pub fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        let chain = certificates(&files.certificate)?;
        let validity = parsed(&files.certificate, &chain[0])?.validity().clone();
        check_own_uri(files, &chain)?;
        check_key_permissions(&files.key)?;
        let key = read_pem(&files.key, "private key")?.swap_remove(0);
        let lists = match (&files.crl, &files.ca) {
            (Some(crl), Some(ca)) => revocation::load(crl, ca)?,
            _ => Vec::new(),
        };
        Ok(Self {
            chain,
            key,
            validity,
            issuers: issuers(files, &lists)?,
            lists,
            files: files.clone(),
        })
    }

    /// Uses the certificate in `path` if it is a renewal of the configured one. Its signature was verified
    /// when it was stored.
    pub(super) fn prefer_renewal(&mut self, path: &Path) {
        if let Ok(der) = std::fs::read(path)
            && renewal::check_extends(self.certificate(), &der).is_ok()
            && let Ok(renewed) = renewal::parse(&der)
        {
            self.validity = renewed.validity().clone();
            self.chain[0] = der.clone().into();
        }
    }

    /// The listener's own certificate in DER.
    pub(super) fn certificate(&self) -> &[u8] {
        &self.chain[0]
    }

    /// The trusted CAs and the intermediate CAs of the listener's own chain.
    pub(super) fn authorities(&self) -> Vec<CertificateDer<'static>> {
        self.issuers
            .iter()
            .map(|i| &i.certificate)
            .chain(&self.chain[1..])
            .cloned()
            .collect()
    }

    /// The serial numbers in the configured lists, for the SHA-256 of each CA's SubjectPublicKeyInfo.
    pub(super) fn revoked_serials(&self) -> impl Iterator<Item = ([u8; 32], &BTreeSet<Vec<u8>>)> {
        self.issuers
            .iter()
            .map(|issuer| (issuer.spki_sha256, &issuer.revoked_serials))
    }

    /// When the CA of the listener's own certificate expires. A bundle may also have its earlier versions.
    pub(super) fn ca_expires_at(&self) -> Option<SystemTime> {
        self.authorities()
            .into_iter()
            .filter(|ca| renewal::is_signed_by(self.certificate(), ca))
            .filter_map(|ca| expires_at(&[ca]))
            .max()
    }

    /// Returns the certificate chain and its private key.
    pub fn into_chain_and_key(self) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        (self.chain, self.key)
    }

    /// Checks that none of the CAs is a development CA.
    ///
    /// # Errors
    /// [`TlsError::DevelopmentCa`].
    pub fn reject_development_ca(&self) -> Result<(), TlsError> {
        if self.issuers.iter().any(|i| is_development_ca(&i.certificate)) {
            return Err(TlsError::DevelopmentCa(self.ca_file().to_owned()));
        }
        Ok(())
    }

    /// Checks that the listener's own certificate is currently valid.
    ///
    /// # Errors
    /// If it has expired or is not valid yet. The message gives the validity period.
    pub fn check_validity_period(&self) -> Result<(), TlsError> {
        let Validity {
            not_before,
            not_after,
        } = &self.validity;
        if !self.validity.is_valid() {
            return Err(file(
                &self.files.certificate,
                format!(
                    "the certificate is valid from {not_before} to {not_after} only; renew it or check the clock"
                ),
            ));
        }
        Ok(())
    }

    /// When this listener's own certificate expires.
    pub fn expires_at(&self) -> SystemTime {
        end_of(&self.validity)
    }

    /// Builds the server configuration. It requires a client certificate if and only if there are CAs.
    ///
    /// # Errors
    /// If the key does not match the certificate.
    pub fn server_config(&self) -> Result<ServerConfig, TlsError> {
        let builder = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
            .map_err(|e| self.mismatch(e))?;
        let builder = match &self.files.ca {
            None => builder.with_no_client_auth(),
            Some(ca) => {
                let roots =
                    roots(self.issuers.iter().map(|i| &i.certificate)).map_err(|e| self.mismatch(e))?;
                let chains = client_verifier(roots, Vec::new()).map_err(|e| file(ca, e))?;
                builder.with_client_cert_verifier(match &self.files.clients {
                    Clients::Grpc | Clients::Aws => chains,
                    Clients::Kmip(devices) => Arc::new(DeviceVerifier {
                        chains,
                        devices: devices.clone(),
                    }),
                    Clients::Xks { common_names } => Arc::new(CommonNameVerifier {
                        chains,
                        names: common_names.clone(),
                    }),
                })
            }
        };
        let mut config = builder
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|e| self.mismatch(e))?;
        config.alpn_protocols = match self.files.clients {
            Clients::Grpc => vec![b"h2".to_vec()],
            Clients::Aws => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
            Clients::Kmip(_) => Vec::new(),
            Clients::Xks { .. } => vec![b"http/1.1".to_vec()],
        };
        // Disable session resumption. It skips the verifier, so an expired certificate or a removed CA would
        // stay usable.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// Builds the client configuration, which presents this certificate. `trusts` selects the trusted CAs by
    /// the SHA-256 of their SubjectPublicKeyInfo.
    ///
    /// # Errors
    /// If `trusts` selects no CA, or the key does not match the certificate.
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

    /// Identifies the CA that issued a peer's chain, by the SHA-256 of its SubjectPublicKeyInfo. Returns
    /// `None` if the certificate is revoked, expired or not issued by a trusted CA.
    ///
    /// The chain is verified against each CA separately, because the extra certificates that a peer sends do
    /// not prove who issued its leaf.
    pub fn issuer_spki_sha256(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Option<[u8; 32]> {
        let (own, intermediates) = chain.split_first()?;
        self.issuers
            .iter()
            .find(|i| i.verifier.verify_client_cert(own, intermediates, now).is_ok())
            .filter(|i| !revocation::is_listed(own, &i.revoked_serials))
            .map(|i| i.spki_sha256)
    }

    /// The SHA-256 of the SubjectPublicKeyInfo of the CA that issued this listener's own certificate, if that
    /// CA is trusted.
    pub fn own_issuer_spki_sha256(&self) -> Option<[u8; 32]> {
        self.issuer_spki_sha256(&self.chain, UnixTime::now())
    }

    /// The CA file, or the certificate file if there is none. Used in error messages.
    fn ca_file(&self) -> &Path {
        self.files.ca.as_deref().unwrap_or(&self.files.certificate)
    }

    fn mismatch(&self, source: rustls::Error) -> TlsError {
        if matches!(source, rustls::Error::InconsistentKeys(_)) {
            let key = self.files.key.display();
            let problem = format!("the private key {key} does not belong to this certificate");
            return file(&self.files.certificate, problem);
        }
        TlsError::Mismatch {
            path: self.files.certificate.clone(),
            source,
        }
    }
}

/// Whether a CA's subject has the organization [`DEVELOPMENT_CA_ORGANIZATION`].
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
        // A CA without a revocation list has revoked nothing.
        .allow_unknown_revocation_status()
        .build()
        .map_err(|error| error.to_string())
}

fn issuers(files: &TlsFiles, lists: &[RevocationList]) -> Result<Vec<Issuer>, TlsError> {
    let Some(ca) = &files.ca else {
        return Ok(Vec::new());
    };
    certificates(ca)?
        .into_iter()
        .map(|certificate| issuer(ca, certificate, lists))
        .collect()
}

fn issuer(
    path: &Path,
    certificate: CertificateDer<'static>,
    lists: &[RevocationList],
) -> Result<Issuer, TlsError> {
    let mut revoked_serials = BTreeSet::new();
    let (spki_sha256, lists) = {
        let authority = parsed(path, &certificate)?;
        for list in lists.iter().filter(|list| list.is_signed_by(&authority)) {
            revoked_serials.extend(list.serials());
        }
        let lists = lists.iter().filter(|list| list.applies_to(&authority));
        let lists: Vec<_> = lists.map(|list| list.der.clone()).collect();
        (Sha256::digest(authority.public_key().raw).into(), lists)
    };
    let only = roots(std::iter::once(&certificate)).map_err(|e| file(path, e.to_string()))?;
    Ok(Issuer {
        spki_sha256,
        revoked_serials,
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

/// Checks that the certificate identifies this node. Otherwise other nodes would reject it, and the cause
/// would be hard to find.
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

/// Reads the CAs for calls to another service. Without a file, it selects the system's trust store.
pub fn authorities(file: Option<&Path>) -> Result<Authorities, TlsError> {
    match file {
        Some(path) => Ok(Authorities::File(path.to_owned(), certificates(path)?)),
        None => Ok(Authorities::System),
    }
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

/// Rejects a private key file that other users can access.
fn check_key_permissions(path: &Path) -> Result<(), TlsError> {
    let failed = |error: std::io::Error| file(path, error.to_string());
    let key = std::fs::File::open(path).map_err(failed)?;
    let metadata = key.metadata().map_err(failed)?;
    if kms_text::secret_file::is_private(&key, &metadata, path) {
        return Ok(());
    }
    let mode = metadata.permissions().mode() & 0o777;
    let problem = format!(
        "has mode {mode:04o}; a private key needs 0600 or stricter (in a Kubernetes Secret volume: \
         defaultMode 0400 and an fsGroup)"
    );
    Err(file(path, problem))
}

pub(super) fn file(path: &Path, problem: impl Into<String>) -> TlsError {
    TlsError::File {
        path: path.to_owned(),
        problem: problem.into(),
    }
}
