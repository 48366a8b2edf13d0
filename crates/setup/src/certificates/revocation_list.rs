//! Reads and writes a CA's certificate revocation list (CRL).

use super::parsed::{verifies, without_leading_zeros};
use super::{AUTHORITY_VALID_FOR, Authority, Certificate, CertificateFiles};
use crate::files::write_public;
use anyhow::{Context, ensure};
use rcgen::{CertificateRevocationListParams, PublicKeyData, RevokedCertParams, SerialNumber};
use rustls_pki_types::CertificateRevocationListDer;
use rustls_pki_types::pem::PemObject;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

/// The contents of a revocation list.
#[derive(Default)]
pub(crate) struct RevocationList {
    number: u64,
    /// The time of each revocation, by serial number.
    revoked: BTreeMap<Vec<u8>, SystemTime>,
}

impl RevocationList {
    pub(crate) fn path(authorities: &Path, authority: &str) -> PathBuf {
        authorities.join(format!("{authority}-crl.pem"))
    }

    pub(crate) fn contains(&self, serial: &[u8]) -> bool {
        self.revoked.contains_key(serial)
    }

    /// Whether a certificate or its key is revoked.
    pub(crate) fn revokes(&self, certificate: &Certificate) -> bool {
        self.contains(&certificate.serial) || self.contains(&certificate.key.first_serial())
    }

    /// Reads the list in a PEM file, if that exists.
    pub(crate) fn read_der(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
        let read = || {
            if !path.try_exists()? {
                return Ok(None);
            }
            let pem = kms_text::read_pem(path)?;
            let sections = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes())
                .collect::<Result<Vec<_>, _>>()?;
            ensure!(sections.len() == 1, "the file must contain exactly one list");
            CertificateRevocationList::from_der(&sections[0])?;
            Ok(Some(sections[0].to_vec()))
        };
        read().with_context(|| format!("cannot read the revocation list {}", path.display()))
    }

    /// Adds the entries of a list without verifying its signature, and returns whether any was new.
    pub(crate) fn merge(&mut self, der: &[u8]) -> anyhow::Result<bool> {
        let (_, parsed) = CertificateRevocationList::from_der(der)?;
        let before = self.revoked.len();
        let number = parsed.crl_number().and_then(|number| u64::try_from(number).ok());
        self.number = self.number.max(number.unwrap_or(0));
        for entry in parsed.iter_revoked_certificates() {
            self.revoked
                .entry(without_leading_zeros(entry.raw_serial()))
                .or_insert_with(|| entry.revocation_date.to_datetime().into());
        }
        Ok(self.revoked.len() > before)
    }

    /// Revokes a certificate and its key.
    pub(crate) fn add(&mut self, certificate: &Certificate) {
        for serial in [certificate.serial.clone(), certificate.key.first_serial()] {
            self.revoked.entry(serial).or_insert_with(SystemTime::now);
        }
    }
}

impl Authority {
    /// Replaces the revocation list at `path` with one that revokes exactly these certificates.
    ///
    /// # Errors
    /// If a certificate cannot be read or the list cannot be written.
    pub fn revoke(&self, revoked: &[&CertificateFiles], path: &Path) -> anyhow::Result<()> {
        let mut list = RevocationList::default();
        for files in revoked {
            list.add(&Certificate::read(&files.certificate)?);
        }
        self.write_list(&list, path)
    }

    /// Reads a list that this CA has signed. A missing file is an empty list.
    pub(crate) fn read_list(&self, path: &Path) -> anyhow::Result<RevocationList> {
        let mut list = RevocationList::default();
        if let Some(der) = RevocationList::read_der(path)? {
            ensure!(
                self.has_signed_list(&der),
                "cannot read the revocation list {}: another CA has signed it",
                path.display()
            );
            list.merge(&der)?;
        }
        Ok(list)
    }

    pub(crate) fn has_signed_list(&self, der: &[u8]) -> bool {
        CertificateRevocationList::from_der(der).is_ok_and(|(_, list)| {
            verifies(
                self.issuer.key().der_bytes(),
                list.tbs_cert_list.as_ref(),
                &list.signature_value.data,
            )
        })
    }

    /// Signs and writes the next version of a list.
    pub(crate) fn write_list(&self, list: &RevocationList, path: &Path) -> anyhow::Result<()> {
        let now = SystemTime::now();
        let entries = list.revoked.iter().map(|(serial, time)| RevokedCertParams {
            serial_number: SerialNumber::from_slice(serial),
            revocation_time: (*time).into(),
            reason_code: None,
            invalidity_date: None,
        });
        let params = CertificateRevocationListParams {
            this_update: now.into(),
            next_update: (now + AUTHORITY_VALID_FOR).into(),
            crl_number: SerialNumber::from(list.number.saturating_add(1)),
            issuing_distribution_point: None,
            revoked_certs: entries.collect(),
            key_identifier_method: self.key_identifier.clone(),
        };
        write_public(path, params.signed_by(&self.issuer)?.pem()?.as_bytes())
    }
}
