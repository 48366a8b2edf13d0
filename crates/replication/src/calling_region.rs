//! Identifies callers from other regions.

use kms_domain::State;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{NodeId, RegionName};
use std::sync::Arc;
use tonic::Status;

/// The identity in the certificate of a replication caller. The server's TLS layer adds it to the extensions
/// of every request. A request without it is rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallingRegion {
    /// The node's region.
    pub region: RegionName,
    /// The calling node's id.
    pub node_id: NodeId,
    /// SHA-256 of the SubjectPublicKeyInfo of the CA that issued its certificate.
    pub issuing_ca_spki_sha256: [u8; 32],
}

/// Returns the paired region that `identity` belongs to. An unpaired region and a certificate from the wrong
/// CA get the same error, so the caller cannot tell them apart.
pub(crate) fn pinned_region(state: &State, identity: &CallingRegion) -> Result<Arc<PeerRegion>, Status> {
    state
        .peer(&identity.region)
        .filter(|peer| peer.issuing_ca_spki_sha256 == identity.issuing_ca_spki_sha256)
        .cloned()
        .ok_or_else(not_paired)
}

pub(crate) fn not_paired() -> Status {
    Status::permission_denied("this region is not paired with the caller's region")
}
