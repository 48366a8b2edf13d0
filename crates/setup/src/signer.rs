//! Certifies keys whose private halves stay with their holders: renewals and signing requests.

use crate::certificates::{AUTHORITY_VALID_FOR, Authority, Certificate, PublicKey, RevocationList};
use crate::files::{private_folder, write_public};
use crate::inventory::Profile;
use crate::topology::{OPERATOR, Topology};
use anyhow::{Context, ensure};
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

/// The folder, beside the CAs, with a copy of every issued certificate. Revocation needs their serial numbers.
pub(crate) const ISSUED_FOLDER: &str = "issued";

const TEMPORARY_OPERATOR_VALID_FOR: Duration = Duration::from_secs(3_600);

/// The CAs of an installation.
pub struct Signer<'a> {
    /// Supplies the names and lifetimes.
    pub topology: &'a Topology,
    /// The folder of the CAs.
    pub authorities: &'a Path,
    /// Whether to copy new certificates into that folder, which may be a read-only Secret.
    pub keeps_copies: bool,
}

/// The result of examining a certificate for renewal.
pub enum Renewal {
    /// The certificate has all its names and enough time left, or lasts as long as its CA.
    NotDue,
    /// The certificate is from another CA, or for another identity.
    External,
    /// This certificate replaces it.
    Renewed(Certificate),
}

/// Operator credentials whose key exists only in memory.
pub struct TemporaryOperator {
    /// The file of the admin CA.
    pub server_ca: PathBuf,
    /// The certificate in PEM.
    pub certificate: String,
    /// The private key in PEM.
    pub key: Zeroizing<String>,
}

impl Signer<'_> {
    /// Issues the credentials with which a command calls the nodes without a person's key. The audit trail shows `name`.
    ///
    /// # Errors
    /// If the admin CA cannot be read.
    pub fn temporary_operator(&self, name: &str) -> anyhow::Result<TemporaryOperator> {
        let authority = Authority::open(self.authorities, "admin")?;
        let uri = self.topology.personal_uri(OPERATOR, name);
        let (certificate, key) = authority.generate(
            &rcgen::PKCS_ECDSA_P256_SHA256,
            vec!["localhost".to_owned()],
            &uri,
            TEMPORARY_OPERATOR_VALID_FOR,
        )?;
        Ok(TemporaryOperator {
            server_ca: authority.certificate().to_owned(),
            certificate,
            key,
        })
    }

    /// Whether a CA with this many seconds left shortens renewals, and is due in `kmsctl setup`.
    pub fn is_authority_due(&self, left_s: i64) -> bool {
        left_s.max(0).unsigned_abs() < self.topology.lifetime().min(AUTHORITY_VALID_FOR / 3).as_secs()
    }

    /// Renews `current` for the same key, if it is due, is not valid yet, lacks a name, or `force` is set. As nodes
    /// require, the renewal keeps all names and expires later.
    ///
    /// # Errors
    /// If the certificate is revoked, or the CA's files cannot be used.
    pub fn renew(&self, profile: &Profile, current: &Certificate, force: bool) -> anyhow::Result<Renewal> {
        let authority = Authority::open(self.authorities, &profile.authority)?;
        if current.uri != profile.uri || !authority.has_signed(current) {
            return Ok(Renewal::External);
        }

        let revoked = authority.read_list(&RevocationList::path(self.authorities, &profile.authority))?;
        ensure!(
            !revoked.revokes(current),
            "the {} certificate of {} is revoked. Replace it as docs/operations/certificates.md describes",
            profile.kind,
            profile.holder
        );

        let mut names = current.names.clone();
        names.extend(
            profile
                .names
                .iter()
                .filter(|name| !current.names.contains(name))
                .cloned(),
        );
        let left = current.time_left();
        let is_due = current.is_premature() || left <= self.topology.renewal_window();
        if !force && !is_due && names == current.names {
            return Ok(Renewal::NotDue);
        }

        let valid_for = profile.valid_for.max(left + Duration::from_secs(1));
        let renewed = authority.certify(&current.key, names, &profile.uri, valid_for)?;
        if !renewed.supersedes(current) && renewed.names == current.names {
            return Ok(Renewal::NotDue);
        }
        ensure!(
            renewed.supersedes(current),
            "the {} certificate of {} needs a new name, but already lasts as long as its CA. Delete it, and run `kmsctl setup`",
            profile.kind,
            profile.holder
        );

        self.record(current)?;
        self.record(&renewed)?;
        Ok(Renewal::Renewed(renewed))
    }

    /// Issues a certificate for the key in the signing request `file`, and writes it to the output folder.
    ///
    /// # Errors
    /// If the request is invalid, its key is revoked, or the holder still has another key.
    pub fn issue(&self, profile: &Profile, file: &Path, out: &Path) -> anyhow::Result<Certificate> {
        let (request, key) = self.read_request(&profile.authority, file)?;
        let authority = Authority::open(self.authorities, &profile.authority)?;

        // The holder of one key under two names could approve their own requests.
        let is_anothers = |other: &Certificate| {
            other.key == key && other.uri.rsplit('/').next() != profile.uri.rsplit('/').next()
        };
        let known = crate::revocation::known_certificates(self, out)?;
        if let Some(other) = known.into_iter().find(is_anothers) {
            anyhow::bail!("the key in {} already belongs to {}", file.display(), other.uri);
        }

        let files = profile.files(out);
        if files.certificate.exists() {
            ensure!(
                Certificate::read(&files.certificate)?.key == key,
                "{} certifies another key, which would stay valid. Revoke {}/{} first",
                files.certificate.display(),
                profile.kind,
                profile.holder
            );
        } else {
            ensure!(
                !files.key.exists(),
                "delete the old key {} first",
                files.key.display()
            );
        }

        let issued = authority.certify(&key, profile.names.clone(), &profile.uri, profile.valid_for)?;
        self.record(&issued)?;

        private_folder(&out.join(&profile.folder))?;
        write_public(&profile.request(out), request.as_bytes())?;
        write_public(&files.certificate, issued.pem().as_bytes())?;
        self.update_stamps(out)?;
        Ok(issued)
    }

    /// Returns the text and the key of a signing request, unless the CA `name` has revoked that key.
    pub(crate) fn read_request(&self, name: &str, file: &Path) -> anyhow::Result<(String, PublicKey)> {
        let unusable = || format!("cannot use the signing request {}", file.display());
        let request = kms_text::read_pem(file).with_context(unusable)?;
        ensure!(
            !request.contains("PRIVATE KEY"),
            "{} contains a private key, which must stay with its owner",
            file.display()
        );
        let key = PublicKey::from_request(&request).with_context(unusable)?;
        let authority = Authority::open(self.authorities, name)?;
        let revoked = authority.read_list(&RevocationList::path(self.authorities, name))?;
        ensure!(
            !revoked.contains(&key.first_serial()),
            "the key in {} is revoked. Generate a new one",
            file.display()
        );
        Ok((request.as_str().to_owned(), key))
    }

    /// Keeps a copy of a certificate, for a later revocation.
    pub(crate) fn record(&self, certificate: &Certificate) -> anyhow::Result<()> {
        let folder = self.authorities.join(ISSUED_FOLDER);
        let serial = base16ct::lower::encode_string(&certificate.serial);
        let path = folder.join(format!("{serial}.crt"));
        if !self.keeps_copies || path.exists() {
            return Ok(());
        }
        private_folder(&folder)?;
        write_public(&path, certificate.pem().as_bytes())
    }
}

/// Writes `certificate` to `path` if that file has an older certificate for the same key. Any other file may be
/// a replacement that is still to be installed.
///
/// # Errors
/// If the file cannot be written.
pub fn update_file(path: &Path, certificate: &Certificate) -> anyhow::Result<()> {
    match Certificate::read(path) {
        Ok(old) if old.key == certificate.key && certificate.supersedes(&old) => {
            write_public(path, certificate.pem().as_bytes())
        }
        _ => Ok(()),
    }
}
