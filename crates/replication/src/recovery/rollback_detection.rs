//! Detects that this region was rolled back to old copies of its disks, or replaced by a restored
//! incarnation. A region cannot see either from its own state, so it relies on evidence from its peers.

use std::time::Duration;

use kms_crypto::Fields;
use kms_crypto::region::{RegionVerifyingKey, Signature, log_position_fields};
use kms_domain::model::rows::Region;
use kms_domain::recovery::FenceReason;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, Proposal, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::decode_resolution;
use tokio::time::Instant;

use crate::driver::Clock;
use crate::key_ring::KeyRing;
use crate::local_region::LocalRegion;
use crate::receiver::verify;
use crate::reseal::incarnation_of_region;

/// Timeout for committing a rollback report.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A region's last applied log index and its term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogPosition {
    /// The index of the last applied entry.
    pub(crate) log_index: u64,
    /// The term of the last applied entry, or 0 if it is not reported.
    pub(crate) term: u64,
    /// The index of the first entry in `term`, or 0 if it is unknown.
    pub(crate) term_began_at: u64,
}

impl LogPosition {
    pub(crate) fn of(region: &dyn LocalRegion) -> Self {
        let log_index = region.applied_index();
        let (term, term_began_at) = region.term();
        Self {
            log_index,
            term,
            term_began_at,
        }
    }

    /// Whether this position is impossible for an incarnation that earlier reported `known`. Within one
    /// incarnation, the log never shrinks, terms never decrease, and each term starts at a single index,
    /// after everything committed before it.
    pub(crate) fn is_rolled_back_from(&self, known: &Self) -> bool {
        let began = |position: &Self| Some(position.term_began_at).filter(|index| *index > 0);
        let is_other_term = match self.term.cmp(&known.term) {
            _ if self.term == 0 || known.term == 0 => false,
            std::cmp::Ordering::Less => true,
            std::cmp::Ordering::Equal => began(self)
                .zip(began(known))
                .is_some_and(|(now, then)| now != then),
            std::cmp::Ordering::Greater => began(self).is_some_and(|index| index <= known.log_index),
        };
        self.log_index < known.log_index || is_other_term
    }

    /// Signs the position for a peer. If signing fails, the signature is left empty, so that the heartbeat
    /// still shows that this region is alive.
    pub(crate) fn signed(&self, own: &Region, key_ring: &dyn KeyRing) -> pb::LogPosition {
        let key = key_ring.signing_key(own).ok();
        let signature = key.and_then(|key| key.sign(&self.fields(own)).ok());
        pb::LogPosition {
            log_index: self.log_index,
            term: self.term,
            term_began_at: self.term_began_at,
            signature: signature
                .map(|signature| signature.0.to_vec())
                .unwrap_or_default(),
        }
    }

    fn fields(&self, own: &Region) -> Fields {
        let incarnation = incarnation_of_region(own);
        log_position_fields(
            &own.cluster,
            &incarnation,
            self.log_index,
            self.term,
            self.term_began_at,
        )
    }
}

impl From<&pb::LogPosition> for LogPosition {
    fn from(message: &pb::LogPosition) -> Self {
        Self {
            log_index: message.log_index,
            term: message.term,
            term_began_at: message.term_began_at,
        }
    }
}

/// Whether this region has fenced itself because it was rolled back or replaced.
pub(crate) fn knows_of_own_rollback(state: &State) -> bool {
    state.fence_reason() == Some(FenceReason::NewIncarnation) && state.dismissed_by().is_none()
}

/// Returns the region to which a rollback report is attributed. If `shown` has this region's own valid
/// signature, that is this region, and the report is proof. Otherwise it is `from`, which could be lying.
pub(crate) fn rollback_reporter<'a>(
    state: &'a State,
    from: &'a RegionName,
    shown: &pb::LogPosition,
) -> &'a RegionName {
    let signature = shown.signature.as_slice().try_into().ok().map(Signature);
    let signer = state.region().zip(signature).filter(|(own, signature)| {
        let key = RegionVerifyingKey::from_bytes(own.signing_public);
        key.verify(&LogPosition::from(shown).fields(own), signature)
            .is_ok()
    });
    signer.map_or(from, |(own, _)| &own.name)
}

/// Returns the regions that attest that this incarnation was replaced: `from`, and, if the resolution
/// `replaced_by` verifies, the paired regions that voted for it.
pub(crate) fn replacement_reporters(state: &State, from: &RegionName, replaced_by: &[u8]) -> Vec<RegionName> {
    let mut reporters = vec![from.clone()];
    let Some((region, resolution)) = state.region().zip(decode_resolution(replaced_by).ok()) else {
        return reporters;
    };
    let newer = resolution.motion.member(&region.name);
    let is_replaced = newer.is_some_and(|newer| newer.incarnation != region.incarnation);
    if is_replaced
        && !state.council().is_empty()
        && verify(&region.cluster, state.council(), &resolution).is_ok()
    {
        let voters = resolution.votes.into_iter().map(|vote| vote.region);
        reporters.extend(voters.filter(|voter| voter != from && state.peer(voter).is_some()));
    }
    reporters
}

/// Commits to this region's log that region `by` reports it as rolled back or replaced.
pub(crate) async fn record_rollback_report(
    region: &dyn LocalRegion,
    clock: &Clock,
    state: &State,
    by: &RegionName,
) {
    let is_known = state
        .region()
        .is_some_and(|region| region.rollback_reporters.contains(by));
    if is_known {
        return;
    }
    tracing::error!(
        peer = %by,
        "this region may have been rolled back: a peer has seen a later log position or incarnation"
    );
    let proposal = Proposal::internal(clock(), Command::NoteDoubt(by.clone()));
    if let Err(error) = region.propose(proposal, Instant::now() + PROPOSE_TIMEOUT).await {
        tracing::warn!(%error, "failed to record the rollback report; retrying");
    }
}

#[cfg(test)]
mod tests {
    use super::LogPosition;

    #[test]
    fn rollback_is_detected_by_log_length_or_terms() {
        let position = |log_index, term, term_began_at| LogPosition {
            log_index,
            term,
            term_began_at,
        };
        let known = position(100, 5, 90);
        for same in [
            known,
            position(101, 5, 90),
            position(101, 5, 0),
            position(150, 7, 101),
            position(150, 7, 0),
            position(100, 0, 0),
        ] {
            assert!(!same.is_rolled_back_from(&known), "{same:?}");
        }
        for other in [
            position(99, 5, 90),
            position(99, 0, 0),
            position(200, 4, 80),
            position(200, 5, 95),
            position(200, 6, 99),
        ] {
            assert!(other.is_rolled_back_from(&known), "{other:?}");
        }
    }
}
