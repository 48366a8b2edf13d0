//! How a region shows another one that it holds a key's material, without telling it anything.

use super::RegionLife;
use crate::fields::Fields;
use crate::material::MaterialCommitment;
use aws_lc_rs::hmac;

const LABEL: &str = "concord.kms/possession/v1";

/// What only those can say who hold the material, or the commitment to it: `holder` says it to `verifier` under one resolution of the
/// council. Another region cannot repeat it as its own.
pub fn possession(
    commitment: &MaterialCommitment,
    cluster: &str,
    holder: &RegionLife,
    verifier: &RegionLife,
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
