//! A region's identity, which administrators compare and pin when they pair regions.

use super::RegionVerifyingKey;
use crate::fields::Fields;
use aws_lc_rs::digest::{SHA256, digest};
use kms_domain::vocabulary::{Incarnation, RegionName};

const IDENTITY_LABEL: &str = "concord.kms/region-identity/v1";

/// One incarnation of a region. Restoring a region from a backup starts a new incarnation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegionIncarnation {
    /// The region's name.
    pub region: RegionName,
    /// The random id of the incarnation.
    pub incarnation: Incarnation,
}

impl RegionIncarnation {
    pub(super) fn append_to(&self, fields: Fields) -> Fields {
        fields.region(&self.region).incarnation(&self.incarnation)
    }
}

/// The identity of a region, as its peers pin it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegionIdentity {
    /// The region's name and current incarnation.
    pub incarnation: RegionIncarnation,
    /// The DER SubjectPublicKeyInfo of the CA that issues its nodes' certificates.
    pub issuer_spki: Vec<u8>,
    /// The region's public signing key.
    pub signing_key: RegionVerifyingKey,
}

impl RegionIdentity {
    /// Returns a SHA-256 digest of the cluster name and the identity. Administrators compare it out of band
    /// before pinning.
    pub fn fingerprint(&self, cluster: &str) -> [u8; 32] {
        let fields = self
            .incarnation
            .append_to(Fields::new(IDENTITY_LABEL).text(cluster))
            .bytes(&self.issuer_spki)
            .bytes(self.signing_key.as_bytes());
        let mut fingerprint = [0; 32];
        fingerprint.copy_from_slice(digest(&SHA256, fields.as_bytes()).as_ref());
        fingerprint
    }
}
