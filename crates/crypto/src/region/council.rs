//! The data that a region signs when it votes in the council, which decides membership and region loss.

use crate::fields::Fields;
use aws_lc_rs::digest::{SHA256, digest};
use kms_domain::model::council::{BallotId, Motion};

const MOTION_LABEL: &str = "concord.kms/motion/v1";
const CONSENT_LABEL: &str = "concord.kms/council-consent/v1";
const VOTE_LABEL: &str = "concord.kms/council-vote/v1";

/// Returns the SHA-256 digest of a proposed resolution (`motion`) and its number. It includes the previous
/// resolution's digest, and so covers the council's whole history.
pub fn motion_digest(cluster: &str, number: u64, motion: &Motion) -> [u8; 32] {
    let fields = Fields::new(MOTION_LABEL)
        .text(cluster)
        .number(number)
        .bytes(&motion.previous)
        .text(&motion.reason)
        .text(&motion.operator)
        .number(motion.time.0)
        .number(motion.members.len() as u64);
    let fields = motion.members.iter().fold(fields, |fields, member| {
        fields
            .region(&member.region)
            .incarnation(&member.incarnation)
            .bytes(&member.signing_public)
    });

    // Empty lists add no bytes, so resolutions without losses keep the digest that older releases computed.
    let losses = motion.lost.iter().map(|region| ("lost", region));
    let losses = losses.chain(motion.order.iter().map(|region| ("order", region)));
    let fields = losses.fold(fields, |fields, (list, region)| fields.text(list).region(region));
    // The same holds for the second operator, which a resolution decided by a majority does not have.
    let second = motion.second_operator.iter();
    let fields = second.fold(fields, |fields, operator| {
        fields.text("second operator").text(operator)
    });
    let fields = motion
        .founders
        .iter()
        .fold(fields, |fields, region| fields.text("founder").region(region));
    let fields = motion.failback.iter().fold(fields, |fields, failback| {
        let fields = fields
            .text("failback")
            .region(&failback.from)
            .region(&failback.to);
        let accounts = failback.accounts.iter();
        accounts.fold(fields, |fields, account| fields.text(&account.to_string()))
    });

    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, fields.as_bytes()).as_ref());
    bytes
}

/// Returns the fields that a region signs to consent to its admission by the resolution with this digest. The
/// consent is valid in any ballot.
pub fn consent_fields(cluster: &str, digest: &[u8; 32]) -> Fields {
    Fields::new(CONSENT_LABEL).text(cluster).bytes(digest)
}

/// Returns the fields that a region signs to vote for the resolution with this digest in `ballot`.
pub fn vote_fields(cluster: &str, digest: &[u8; 32], ballot: &BallotId) -> Fields {
    Fields::new(VOTE_LABEL)
        .text(cluster)
        .bytes(digest)
        .number(ballot.round)
        .region(&ballot.region)
}
