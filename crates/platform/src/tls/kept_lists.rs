//! The revocation lists that a listener keeps in the data folder, and shares with other nodes.
//!
//! A revocation by one of setup's CAs is permanent, so the lists of such a CA merge. Other CAs may lift a hold or drop an
//! expired entry, so their lists apply only while they are in the configured file.

use super::{ReloadingTls, RenewalError, renewal, revocation};
use rustls_pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, PoisonError};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

/// The subject organization of the CAs from `kmsctl setup`.
const SETUP_ORGANIZATION: &str = "Concord KMS";

/// A list that one of setup's CAs has signed.
#[derive(Clone)]
pub struct SignedList {
    /// The list in DER.
    pub der: Arc<[u8]>,
    /// Its SHA-256.
    pub id: [u8; 32],
    /// The SHA-256 of the CA's SubjectPublicKeyInfo.
    issuer: [u8; 32],
    serials: Arc<BTreeSet<Vec<u8>>>,
}

impl SignedList {
    pub(super) fn verify(der: &[u8], authorities: &[CertificateDer<'_>]) -> Option<Self> {
        let Ok(([], list)) = CertificateRevocationList::from_der(der) else {
            return None;
        };

        let authority = authorities
            .iter()
            .filter_map(|ca| renewal::parse(ca).ok())
            .find(|ca| {
                ca.subject()
                    .iter_organization()
                    .any(|name| name.as_str() == Ok(SETUP_ORGANIZATION))
                    && renewal::verifies(ca, list.tbs_cert_list.as_ref(), &list.signature_value.data)
            })?;

        Some(Self {
            der: der.into(),
            id: Sha256::digest(der).into(),
            issuer: Sha256::digest(authority.public_key().raw).into(),
            serials: Arc::new(revocation::serials_in(&list).collect()),
        })
    }

    /// Whether this list revokes everything that `other` does.
    pub fn includes(&self, other: &Self) -> bool {
        self.issuer == other.issuer && self.serials.is_superset(&other.serials)
    }
}

/// The lists of one listener. None includes another.
#[derive(Default)]
pub(super) struct KeptLists {
    lists: Vec<SignedList>,
    is_unsaved: bool,
    has_save_failed: bool,
    /// The issuers of the lists that could not be stored in the region's state.
    unshared: BTreeSet<[u8; 32]>,
}

/// A summary of one CA's revocations, by which nodes are compared.
pub struct Revoked {
    /// The SHA-256 of the CA's SubjectPublicKeyInfo.
    pub issuer: [u8; 32],
    /// The number of revoked serial numbers.
    pub count: usize,
    /// Their SHA-256.
    pub digest: [u8; 32],
    /// Whether the last attempt to save the listener's lists failed.
    pub has_save_failed: bool,
    /// Whether the region's state lacks a list of this CA after a failed attempt to store one.
    pub has_sharing_failed: bool,
}

impl ReloadingTls {
    fn kept(&self) -> MutexGuard<'_, KeptLists> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn kept_lists(&self) -> Vec<SignedList> {
        self.kept().lists.clone()
    }

    pub(super) fn set_unshared_lists(&self, lists: &[SignedList]) {
        self.kept().unshared = lists.iter().map(|list| list.issuer).collect();
    }

    /// Verifies a list, and enforces it on new and open connections. Returns `None` for a malformed list or
    /// an untrusted CA.
    pub(super) fn keep_list(&self, der: &[u8]) -> Option<SignedList> {
        let new = SignedList::verify(der, &self.authorities())?;

        let mut kept = self.kept();
        let revokes_more = !new.serials.is_empty() && !kept.lists.iter().any(|old| old.includes(&new));
        if revokes_more {
            kept.lists.retain(|old| !new.includes(old));
            kept.lists.push(new.clone());
            kept.is_unsaved = true;
            drop(kept);
            self.recheck_connections();
        }
        Some(new)
    }

    /// Whether a kept list of `issuer` revokes a certificate or its key.
    pub(super) fn has_revoked(&self, issuer: &[u8; 32], certificate: &[u8]) -> bool {
        self.kept_lists()
            .iter()
            .any(|list| list.issuer == *issuer && revocation::is_listed(certificate, &list.serials))
    }

    /// Whether the CA of the listener's own certificate has revoked it, in a configured or a kept list.
    pub fn is_revoked(&self) -> bool {
        let credentials = &self.current().credentials;
        let own = credentials.certificate();
        credentials
            .revoked_serials()
            .filter(|(issuer, configured)| {
                revocation::is_listed(own, configured) || self.has_revoked(issuer, own)
            })
            .any(|(issuer, _)| self.is_issued_by(own, &issuer))
    }

    /// Whether the CA with this key has signed a certificate. Different CAs can use the same serial number.
    fn is_issued_by(&self, certificate: &[u8], issuer: &[u8; 32]) -> bool {
        self.authorities().iter().any(|authority| {
            renewal::parse(authority)
                .is_ok_and(|parsed| Sha256::digest(parsed.public_key().raw)[..] == issuer[..])
                && renewal::is_signed_by(certificate, authority)
        })
    }

    /// Reads the saved lists. Damage does not stop the node, which gets the lists from its region again.
    pub(super) fn read_kept_lists(&self) {
        let Some(path) = self.kept_path().filter(|path| path.exists()) else {
            return;
        };

        let bytes = std::fs::read(&path).unwrap_or_default();
        let mut rest = bytes.as_slice();
        while let Ok((after, _)) = CertificateRevocationList::from_der(rest) {
            self.keep_list(&rest[..rest.len() - after.len()]);
            rest = after;
        }
        self.kept().is_unsaved = false;

        if bytes.is_empty() || !rest.is_empty() {
            tracing::error!(path = %path.display(), "cannot read all saved revocation lists");
        }
    }

    /// Saves the lists if they have changed. The caller must exclude other writers.
    pub(super) fn write_kept_lists(&self) -> Result<(), RenewalError> {
        let Some(path) = self.kept_path() else {
            return Ok(());
        };

        // Clear the flag before reading the lists, so that a list that arrives during the write sets it again.
        let was_unsaved = std::mem::take(&mut self.kept().is_unsaved);
        if !was_unsaved {
            return Ok(());
        }

        let bytes: Vec<u8> = self
            .kept_lists()
            .iter()
            .flat_map(|list| list.der.iter().copied())
            .collect();
        let stored = renewal::store(&path, &bytes);

        let mut kept = self.kept();
        kept.has_save_failed = stored.is_err();
        kept.is_unsaved |= stored.is_err();
        stored.map_err(|error| RenewalError::Files(format!("cannot write {}: {error}", path.display())))
    }

    /// Summarizes the revocations of each trusted CA, from both the configured and the kept lists.
    pub fn revoked(&self) -> Vec<Revoked> {
        #[cfg(feature = "faults")]
        if crate::faults::hides_revocations() {
            return Vec::new();
        }

        let kept = self.kept_lists();
        let summarize = |(issuer, configured): ([u8; 32], &BTreeSet<Vec<u8>>)| {
            let lists = kept.iter().filter(|list| list.issuer == issuer);
            let serials: BTreeSet<_> = lists
                .flat_map(|list| list.serials.iter())
                .chain(configured)
                .collect();
            let digest = serials.iter().fold(Sha256::new(), |hash, serial| {
                hash.chain_update([serial.len() as u8]).chain_update(serial)
            });

            let failures = self.kept();
            Revoked {
                issuer,
                count: serials.len(),
                digest: digest.finalize().into(),
                has_save_failed: failures.has_save_failed,
                has_sharing_failed: failures.unshared.contains(&issuer),
            }
        };

        self.current()
            .credentials
            .revoked_serials()
            .map(summarize)
            .collect()
    }
}
