//! Lets a region prove to a peer that it holds a key's material, without revealing the material.

use super::RegionIncarnation;
use crate::fields::Fields;
use crate::material::MaterialCommitment;
use aws_lc_rs::hmac;

const LABEL: &str = "concord.kms/possession/v1";

/// Computes a proof that `holder` has the key material or its commitment. The proof is bound to both regions
/// and to one council resolution, so another region cannot replay it as its own.
pub fn possession(
    commitment: &MaterialCommitment,
    cluster: &str,
    holder: &RegionIncarnation,
    verifier: &RegionIncarnation,
    resolution: u64,
) -> [u8; 32] {
    let fields = Fields::new(LABEL)
        .text(cluster)
        .region(&holder.region)
        .incarnation(&holder.incarnation)
        .region(&verifier.region)
        .incarnation(&verifier.incarnation)
        .number(resolution);
    let key = hmac::Key::new(hmac::HMAC_SHA256, commitment.as_bytes());
    let mut tag = [0; 32];
    tag.copy_from_slice(hmac::sign(&key, fields.as_bytes()).as_ref());
    tag
}
