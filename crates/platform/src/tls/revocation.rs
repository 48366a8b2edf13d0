//! Loads certificate revocation lists (CRLs, RFC 5280) from PEM. A CA need not have a list.
//!
//! An outdated list still applies: it rejects the certificates that it lists, and no others. A list that none
//! of the CAs signed is an error, because the operator expects it to have an effect.

use super::credentials::{TlsError, certificates, file, parsed, provider, read_pem};
use rustls_pki_types::CertificateRevocationListDer;
use std::cmp::Reverse;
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

    fn is_signed_by(&self, authority: &X509Certificate<'_>) -> bool {
        let Ok((_, list)) = CertificateRevocationList::from_der(&self.der) else {
            return false;
        };
        let key = &authority.public_key().subject_public_key.data;
        let (signed, signature) = (list.tbs_cert_list.as_ref(), &list.signature_value.data);
        let algorithms = provider().signature_verification_algorithms.all;
        algorithms
            .iter()
            .any(|algorithm| algorithm.verify_signature(key, signed, signature).is_ok())
    }
}
