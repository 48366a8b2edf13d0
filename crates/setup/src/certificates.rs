//! Certificate authorities (CAs) and the certificates that they issue.
//!
//! Each purpose has its own CA, so that a certificate for one listener is useless on another. There is one CA
//! each for callers, operators and KMIP, and each region has one for Raft and one for replication.

mod parsed;
mod revocation_list;

pub use parsed::Certificate;
pub(crate) use parsed::PublicKey;
pub(crate) use revocation_list::RevocationList;

use crate::files::{private_folder, write_private, write_public};
use anyhow::Context;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber, SignatureAlgorithm,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use x509_parser::oid_registry::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER;
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate};
use zeroize::Zeroizing;

/// The organization name of setup's CAs. Unlike [`DEVELOPMENT_MARK`], production nodes accept it.
pub(crate) const MARK: &str = "Concord KMS";

/// The lifetime of those CAs, which must exceed that of the certificates they issue.
pub(crate) const AUTHORITY_VALID_FOR: Duration = Duration::from_secs(10 * 365 * 86_400);

/// The lifetime of the local cluster's certificates.
pub const VALID_FOR: Duration = Duration::from_secs(90 * 86_400);

/// The organization name that marks a development CA. Production nodes refuse such a CA.
pub const DEVELOPMENT_MARK: &str = "Concord KMS development";

/// A CA that is stored as `<name>-ca.pem` and `<name>-ca-key.pem` in one folder.
pub struct Authority {
    certificate: PathBuf,
    issuer: Issuer<'static, KeyPair>,
    key_identifier: KeyIdMethod,
}

/// The subject and lifetime of a certificate to issue.
pub struct Subject<'a> {
    /// The DNS name or IP address.
    pub dns: &'a str,
    /// The only URI, in the `spiffe` scheme.
    pub uri: String,
    /// The lifetime, counted from now.
    pub valid_for: Duration,
}

/// Paths of a certificate and its key.
#[derive(Debug, Clone)]
pub struct CertificateFiles {
    /// Certificate, PEM.
    pub certificate: PathBuf,
    /// Private key, PEM, mode 0600.
    pub key: PathBuf,
}

impl CertificateFiles {
    /// Returns the paths `<name>.pem` and `<name>-key.pem` in `folder`.
    pub fn in_folder(folder: &Path, name: &str) -> Self {
        Self {
            certificate: folder.join(format!("{name}.pem")),
            key: folder.join(format!("{name}-key.pem")),
        }
    }
}

/// Returns when the certificate in `file` expires, or `None` if it is unreadable.
pub fn expiry(file: &Path) -> Option<SystemTime> {
    let der = read_certificate(file).ok()?;
    Some(not_after(&X509Certificate::from_der(&der).ok()?.1))
}

/// Returns whether the certificate in `file` identifies its issuer's key, as strict verifiers require.
pub(crate) fn has_authority_key_identifier(file: &Path) -> bool {
    let Ok(der) = read_certificate(file) else {
        return false;
    };
    X509Certificate::from_der(&der).is_ok_and(|(_, certificate)| {
        certificate
            .iter_extensions()
            .any(|extension| extension.oid == OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER)
    })
}

fn subject_key_identifier(file: &Path) -> Option<Vec<u8>> {
    let der = read_certificate(file).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    certificate
        .iter_extensions()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier.0.to_vec()),
            _ => None,
        })
}

fn read_certificate(file: &Path) -> anyhow::Result<CertificateDer<'static>> {
    Ok(CertificateDer::from_pem_slice(
        kms_text::read_pem(file)?.as_bytes(),
    )?)
}

fn not_after(certificate: &X509Certificate<'_>) -> SystemTime {
    let end = u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0);
    SystemTime::UNIX_EPOCH + Duration::from_secs(end)
}

impl Authority {
    /// Opens the CA in `folder`, or creates it with `mark` as its organization. The CA's certificate is
    /// reissued for the same key if it is missing, is not valid yet, or has less than a third of its lifetime left.
    ///
    /// # Errors
    /// If the certificate exists without its key, or a file cannot be read or written.
    pub fn open_or_create(folder: &Path, name: &str, mark: &str) -> anyhow::Result<Self> {
        Self::open_or_create_with_lifetime(folder, name, mark, VALID_FOR)
    }

    /// Like [`Self::open_or_create`], with the given lifetime for a newly issued CA certificate.
    ///
    /// # Errors
    /// As [`Self::open_or_create`].
    pub fn open_or_create_with_lifetime(
        folder: &Path,
        name: &str,
        mark: &str,
        valid_for: Duration,
    ) -> anyhow::Result<Self> {
        private_folder(folder)?;
        let certificate = folder.join(format!("{name}-ca.pem"));
        let key_file = folder.join(format!("{name}-ca-key.pem"));
        let params = authority_params(&certificate, name, mark, valid_for);

        let key = if key_file.exists() {
            read_key(&key_file)?
        } else {
            anyhow::ensure!(
                !certificate.exists(),
                "the private key of the CA {} is missing. Put {} back: nodes would not trust certificates signed by a new key",
                certificate.display(),
                key_file.display()
            );
            let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
            write_private(&key_file, key.serialize_pem().as_bytes())?;
            key
        };

        let is_valid = Certificate::read(&certificate)
            .is_ok_and(|current| !current.is_premature() && current.time_left() > valid_for / 3);
        if !is_valid {
            write_public(&certificate, params.self_signed(&key)?.pem().as_bytes())?;
        }

        Ok(Self {
            certificate,
            key_identifier: params.key_identifier_method.clone(),
            issuer: Issuer::new(params, key),
        })
    }

    /// Opens one of setup's CAs without creating or changing a file.
    pub(crate) fn open(folder: &Path, name: &str) -> anyhow::Result<Self> {
        let files = CertificateFiles::in_folder(folder, &format!("{name}-ca"));
        anyhow::ensure!(
            !matches!(files.key.try_exists(), Ok(false)),
            "the CA key {} does not exist. Pass its folder with --authorities",
            files.key.display()
        );
        let params = authority_params(&files.certificate, name, MARK, AUTHORITY_VALID_FOR);
        let authority = Self {
            certificate: files.certificate,
            key_identifier: params.key_identifier_method.clone(),
            issuer: Issuer::new(params, read_key(&files.key)?),
        };
        anyhow::ensure!(
            authority.has_signed(&Certificate::read(&authority.certificate)?),
            "{} is not the key of {}",
            files.key.display(),
            authority.certificate.display()
        );
        Ok(authority)
    }

    pub(crate) fn has_signed(&self, certificate: &Certificate) -> bool {
        certificate.is_signed_by(self.issuer.key().der_bytes())
    }

    /// Returns the path of the CA's certificate.
    pub fn certificate(&self) -> &Path {
        &self.certificate
    }

    /// Issues a certificate and its key as `<name>.pem` and `<name>-key.pem` in `folder`.
    ///
    /// # Errors
    /// If the subject cannot be encoded or a file cannot be written.
    pub fn issue(
        &self,
        folder: &Path,
        name: &str,
        subject: &Subject<'_>,
    ) -> anyhow::Result<CertificateFiles> {
        self.issue_with_aliases(folder, name, subject, &[])
    }

    /// Like [`Self::issue`], for a subject that has further DNS names or IP addresses.
    ///
    /// # Errors
    /// As [`Self::issue`].
    pub fn issue_with_aliases(
        &self,
        folder: &Path,
        name: &str,
        subject: &Subject<'_>,
        aliases: &[String],
    ) -> anyhow::Result<CertificateFiles> {
        private_folder(folder)?;
        let names = [&[subject.dns.to_owned()], aliases].concat();
        let (certificate, key) =
            self.generate(&PKCS_ECDSA_P256_SHA256, names, &subject.uri, subject.valid_for)?;
        let files = CertificateFiles::in_folder(folder, name);
        write_private(&files.key, key.as_bytes())?;
        write_public(&files.certificate, certificate.as_bytes())?;
        Ok(files)
    }

    /// Generates a key, and returns its first certificate and the key in PEM.
    pub(crate) fn generate(
        &self,
        algorithm: &'static SignatureAlgorithm,
        names: Vec<String>,
        uri: &str,
        valid_for: Duration,
    ) -> anyhow::Result<(String, Zeroizing<String>)> {
        let key = KeyPair::generate_for(algorithm)?;
        let certificate = leaf_params(names, uri, valid_for)?.signed_by(&key, &self.issuer)?;
        Ok((certificate.pem(), Zeroizing::new(key.serialize_pem())))
    }

    /// Issues a certificate for an existing key. It expires no later than the CA.
    pub(crate) fn certify(
        &self,
        key: &PublicKey,
        names: Vec<String>,
        uri: &str,
        valid_for: Duration,
    ) -> anyhow::Result<Certificate> {
        // rcgen would derive the serial number from the key, but RFC 5280 forbids reusing one.
        let mut serial = [0; 16];
        aws_lc_rs::rand::fill(&mut serial)
            .ok()
            .context("cannot generate a serial number")?;
        let mut params = leaf_params(names, uri, valid_for)?;
        if let Some(end) = expiry(&self.certificate) {
            params.not_after = params.not_after.min(end.into());
        }
        params.serial_number = Some(SerialNumber::from_slice(&serial));
        let signed = params.signed_by(&key.to_subject_key()?, &self.issuer)?;
        Certificate::parse(signed.der())
    }
}

fn read_key(path: &Path) -> anyhow::Result<KeyPair> {
    let cannot_read = || format!("cannot read {}", path.display());
    let pem = kms_text::read_pem(path).with_context(cannot_read)?;
    KeyPair::from_pem(&pem).with_context(cannot_read)
}

fn leaf_params(names: Vec<String>, uri: &str, valid_for: Duration) -> anyhow::Result<CertificateParams> {
    let has_host = !names.is_empty();
    let mut params = CertificateParams::new(names)?;
    params.subject_alt_names.push(SanType::URI(uri.try_into()?));

    if has_host {
        params.distinguished_name.push(DnType::CommonName, uri);
        params
            .extended_key_usages
            .push(ExtendedKeyUsagePurpose::ServerAuth);
    } else {
        // A KMIP client must not pass for a server, and its URI exceeds the 64 characters of a common name.
        let user = uri.rsplit('/').next().unwrap_or(uri);
        params.distinguished_name.push(DnType::CommonName, user);
    }
    params
        .extended_key_usages
        .push(ExtendedKeyUsagePurpose::ClientAuth);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];

    // RFC 5280 asks for both key identifiers. rcgen writes the subject's only with basic constraints.
    params.use_authority_key_identifier_extension = true;
    params.is_ca = IsCa::ExplicitNoCa;
    set_validity(&mut params, valid_for);
    Ok(params)
}

fn authority_params(existing: &Path, name: &str, mark: &str, valid_for: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    // Verifiers find the CA by this identifier, which another tool may have derived differently.
    if let Some(identifier) = subject_key_identifier(existing) {
        params.key_identifier_method = KeyIdMethod::PreSpecified(identifier);
    }
    params.distinguished_name.push(DnType::OrganizationName, mark);
    params
        .distinguished_name
        .push(DnType::CommonName, format!("{mark}: {name}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, valid_for);
    params
}

/// Starts the validity in the past, because this machine's clock may be ahead of the nodes'.
fn set_validity(params: &mut CertificateParams, valid_for: Duration) {
    let now = SystemTime::now();
    params.not_before = (now - Duration::from_mins(15)).into();
    params.not_after = (now + valid_for).into();
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn ca_is_renewed_with_its_key_and_never_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let open =
            |valid_for| Authority::open_or_create_with_lifetime(folder.path(), "one", "Tests", valid_for);
        let short = open(DAY).unwrap();
        let end = expiry(short.certificate()).unwrap();
        open(DAY).unwrap();
        assert_eq!(expiry(short.certificate()), Some(end));
        let key = std::fs::read(folder.path().join("one-ca-key.pem")).unwrap();
        open(DAY * 90).unwrap();
        assert!(expiry(short.certificate()).unwrap() > end + DAY * 80);
        assert_eq!(std::fs::read(folder.path().join("one-ca-key.pem")).unwrap(), key);

        std::fs::remove_file(folder.path().join("one-ca-key.pem")).unwrap();
        let error = open(DAY).err().unwrap().to_string();
        assert!(error.contains("one-ca-key.pem back"), "{error}");
    }

    #[test]
    fn certificate_matches_only_its_own_name_and_uri() {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(folder.path(), "one", "Tests").unwrap();
        for dns in ["kms-1.example.com", "192.0.2.7", "2001:db8::7"] {
            let subject = Subject {
                dns,
                uri: "spiffe://prod/operator/alice".to_owned(),
                valid_for: DAY,
            };
            let file = authority
                .issue(folder.path(), "leaf", &subject)
                .unwrap()
                .certificate;
            let issued = Certificate::read(&file).unwrap();
            assert_eq!(issued.names, [dns]);
            assert_eq!(issued.uri, subject.uri);
        }
    }
}
