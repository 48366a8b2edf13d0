//! The rules for renewed certificates, which a node keeps in its data folder because the configured files may
//! be read-only. A renewal changes no identity, key or CA, so pins hold and it needs no approval.

use super::credentials::provider;
use kms_text::atomic_file;
use rustls_pki_types::CertificateDer;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use x509_parser::oid_registry::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate};

/// The folder of renewed certificates within the data folder.
pub const RENEWED_FOLDER: &str = "certificates";

/// The reason why a renewed certificate was not installed.
#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    /// The certificate is not a valid renewal of the listener's.
    #[error("{0}")]
    Rejected(&'static str),
    /// The node's files cannot be written or reloaded.
    #[error("{0}")]
    Files(String),
}

pub(super) fn path(data_dir: &Path, listener: &str) -> PathBuf {
    data_dir.join(RENEWED_FOLDER).join(format!("{listener}.der"))
}

fn require(condition: bool, problem: &'static str) -> Result<(), RenewalError> {
    condition.then_some(()).ok_or(RenewalError::Rejected(problem))
}

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, RenewalError> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(RenewalError::Rejected("it is not an X.509 certificate in DER")),
    }
}

/// Checks that `new` only extends `old`. This does not verify its signature.
pub(super) fn check_extends(old: &[u8], new: &[u8]) -> Result<(), RenewalError> {
    let old = parse(old)?;
    let new = parse(new)?;
    require(
        old.public_key().raw == new.public_key().raw,
        "it is for another key",
    )?;
    require(
        old.issuer().as_raw() == new.issuer().as_raw()
            && issuer_key_id(&old).is_none_or(|id| issuer_key_id(&new) == Some(id)),
        "it names another CA",
    )?;
    let old_names = names(&old);
    let new_names = names(&new);
    require(
        old_names.iter().all(|name| new_names.contains(name)),
        "it lacks a name of the current certificate",
    )?;
    require(
        new_names
            .iter()
            .all(|name| !matches!(name, GeneralName::URI(_)) || old_names.contains(name)),
        "it has another URI",
    )?;
    require(
        new.validity().not_after.timestamp() > old.validity().not_after.timestamp(),
        "it does not expire later than the current certificate",
    )
}

/// Checks that `new` extends `old` and is valid now, and that one of `authorities` has signed both.
pub(super) fn check(old: &[u8], new: &[u8], authorities: &[CertificateDer<'_>]) -> Result<(), RenewalError> {
    check_extends(old, new)?;
    require(
        parse(new)?.validity().is_valid(),
        "it is not valid at this node's time",
    )?;
    require(
        authorities
            .iter()
            .any(|ca| is_signed_by(old, ca) && is_signed_by(new, ca)),
        "the CA of the current certificate has not signed it",
    )
}

pub(super) fn is_signed_by(certificate: &[u8], authority: &[u8]) -> bool {
    let (Ok(certificate), Ok(authority)) = (parse(certificate), parse(authority)) else {
        return false;
    };
    verifies(
        &authority,
        certificate.tbs_certificate.as_ref(),
        &certificate.signature_value.data,
    )
}

/// Whether `authority` has made `signature` over `message`.
pub(super) fn verifies(authority: &X509Certificate<'_>, message: &[u8], signature: &[u8]) -> bool {
    let key = &authority.public_key().subject_public_key.data;
    let algorithms = provider().signature_verification_algorithms.all;
    algorithms
        .iter()
        .any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

fn names<'a>(certificate: &'a X509Certificate<'a>) -> Vec<GeneralName<'a>> {
    match certificate.subject_alternative_name() {
        Ok(Some(extension)) => extension.value.general_names.clone(),
        _ => Vec::new(),
    }
}

fn issuer_key_id(certificate: &X509Certificate<'_>) -> Option<Vec<u8>> {
    let extension = certificate
        .iter_extensions()
        .find(|extension| extension.oid == OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER)?;
    match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(found) => Some(found.key_identifier.as_ref()?.0.to_vec()),
        _ => None,
    }
}

/// Replaces the file atomically and durably. The data folder of a sealed node may not exist yet.
pub(super) fn store(path: &Path, certificate: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    atomic_file::write(path, certificate, 0o644)?;
    atomic_file::sync_folder_of(folder)
}

#[cfg(test)]
mod tests {
    use super::check;
    use rcgen::{CertificateParams, CertifiedIssuer, KeyPair, SanType, date_time_ymd};

    type Authority = CertifiedIssuer<'static, KeyPair>;

    fn authority() -> Authority {
        CertifiedIssuer::self_signed(CertificateParams::default(), KeyPair::generate().unwrap()).unwrap()
    }

    fn issue(authority: &Authority, key: &KeyPair, names: &str, until: i32) -> Vec<u8> {
        let mut params = CertificateParams::default();
        for name in names.split(' ') {
            let kind = if name.contains(':') {
                SanType::URI
            } else {
                SanType::DnsName
            };
            params.subject_alt_names.push(kind(name.try_into().unwrap()));
        }
        params.not_after = date_time_ymd(until, 1, 1);
        params.signed_by(key, authority).unwrap().der().to_vec()
    }

    #[test]
    fn renewal_may_change_only_the_expiry_and_add_host_names() {
        let [ca, namesake] = [authority(), authority()];
        let key = KeyPair::generate().unwrap();
        let other_key = KeyPair::generate().unwrap();
        let trusted = [ca.der().clone(), namesake.der().clone()];
        let old = issue(&ca, &key, "a id:1", 2001);
        check(&old, &issue(&ca, &key, "a b id:1", 3000), &trusted).unwrap();
        for (new, expected) in [
            (issue(&ca, &other_key, "a id:1", 3000), "another key"),
            (issue(&namesake, &key, "a id:1", 3000), "has not signed"),
            (issue(&ca, &key, "b id:1", 3000), "lacks a name"),
            (issue(&ca, &key, "a id:1 id:2", 3000), "another URI"),
            (issue(&ca, &key, "a id:1", 2001), "expire later"),
            (issue(&ca, &key, "a id:1", 2002), "not valid"),
            (Vec::new(), "X.509"),
        ] {
            let error = check(&old, &new, &trusted).unwrap_err().to_string();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
