//! Loads certificate revocation lists (CRLs, RFC 5280) from PEM. A CA need not have a list.
//!
//! An outdated list still applies: it rejects the certificates that it lists, and no others. A list that none
//! of the CAs signed is an error, because the operator expects it to have an effect.

use super::credentials::{TlsError, certificates, file, parsed, read_pem};
use super::renewal;
use rustls_pki_types::CertificateRevocationListDer;
use sha2::{Digest, Sha256};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

/// A revocation list signed by one of the listener's CAs.
pub(super) struct RevocationList {
    pub(super) der: CertificateRevocationListDer<'static>,
    /// The DER-encoded name of the issuing CA.
    issuer: Vec<u8>,
    issued_at: i64,
}

/// Loads the lists in `path` and checks that a CA in `ca` signed each one. They are sorted newest first,
/// because the verifier uses the first list that matches a certificate.
pub(super) fn load(path: &Path, ca: &Path) -> Result<Vec<RevocationList>, TlsError> {
    let mut lists = read_pem(path, "revocation list")?
        .into_iter()
        .map(|der| read(path, der))
        .collect::<Result<Vec<_>, _>>()?;
    let authorities = certificates(ca)?;
    let authorities = authorities
        .iter()
        .map(|authority| parsed(ca, authority))
        .collect::<Result<Vec<_>, _>>()?;
    for list in &lists {
        if !authorities.iter().any(|authority| list.is_signed_by(authority)) {
            let problem = format!(
                "contains a revocation list that no CA in {} has signed",
                ca.display()
            );
            return Err(file(path, problem));
        }
    }
    lists.sort_by_key(|list| Reverse(list.issued_at));
    Ok(lists)
}

fn read(path: &Path, der: CertificateRevocationListDer<'static>) -> Result<RevocationList, TlsError> {
    let (issuer, issued_at) = {
        let (_, list) = CertificateRevocationList::from_der(&der)
            .map_err(|_| file(path, "contains a malformed revocation list"))?;
        (list.issuer().as_raw().to_vec(), list.last_update().timestamp())
    };
    Ok(RevocationList {
        der,
        issuer,
        issued_at,
    })
}

impl RevocationList {
    /// Whether to give this list to the verifier for `authority`. A list from another CA with the same name,
    /// which is common after a CA is renewed, would make the verifier reject every certificate.
    pub(super) fn applies_to(&self, authority: &X509Certificate<'_>) -> bool {
        self.issuer != authority.subject().as_raw() || self.is_signed_by(authority)
    }

    /// Returns the listed serial numbers, without leading zeros.
    pub(super) fn serials(&self) -> Vec<Vec<u8>> {
        let Ok((_, list)) = CertificateRevocationList::from_der(&self.der) else {
            return Vec::new();
        };
        serials_in(&list).collect()
    }

    pub(super) fn is_signed_by(&self, authority: &X509Certificate<'_>) -> bool {
        let Ok((_, list)) = CertificateRevocationList::from_der(&self.der) else {
            return false;
        };
        renewal::verifies(authority, list.tbs_cert_list.as_ref(), &list.signature_value.data)
    }
}

pub(super) fn serials_in(list: &CertificateRevocationList<'_>) -> impl Iterator<Item = Vec<u8>> {
    list.iter_revoked_certificates()
        .map(|entry| without_leading_zeros(entry.raw_serial()))
}

/// Whether `serials` has a certificate's serial number, or the one that `kmsctl setup` derives from its public key. That
/// revokes the key, including renewals of which the list's author has no record.
pub(super) fn is_listed(certificate: &[u8], serials: &BTreeSet<Vec<u8>>) -> bool {
    !serials.is_empty()
        && renewal::parse(certificate).is_ok_and(|certificate| {
            let key: &[u8] = &certificate.public_key().subject_public_key.data;
            let mut hash: [u8; 32] = Sha256::digest(key).into();
            hash[0] &= 0x7f;
            [certificate.raw_serial(), &hash[..20]]
                .iter()
                .any(|serial| serials.contains(&without_leading_zeros(serial)))
        })
}

fn without_leading_zeros(number: &[u8]) -> Vec<u8> {
    number.iter().copied().skip_while(|byte| *byte == 0).collect()
}
