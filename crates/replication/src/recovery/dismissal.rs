//! Tells a region that the council dismissed it while it was lost, so that it fences itself. Its keys have
//! moved, and it can no longer rely on receiving revocations.
//!
//! One peer may lie, so the region needs either resolutions that a majority has signed, or the word of most
//! regions. A region that left the council without being lost or retired is never fenced.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use kms_domain::model::command::RecordDismissal;
use kms_domain::model::council::Resolution;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{decode_resolution, encode_resolution};
use tokio::time::Instant;

use crate::driver::Shared;
use crate::driver::council::propose;
use crate::receiver::verify;

/// The peers that have told this node that its region was dismissed.
#[derive(Default)]
pub(crate) struct DismissalReporters(Mutex<BTreeSet<RegionName>>);

impl DismissalReporters {
    /// Adds a peer, and returns whether the reporters are now a majority of the regions, counting this one.
    /// With fewer, the two halves of a split brain could fence each other.
    fn add(&self, state: &State, peer: &RegionName) -> bool {
        let mut reporters = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        reporters.insert(peer.clone());
        reporters.retain(|reporter| state.peer(reporter).is_some());
        reporters.len() * 2 > state.peers().count() + 1
    }
}

/// Returns the part of a heartbeat response that tells the caller of its dismissal, if it was dismissed.
pub(crate) fn notice(state: &State, caller: &RegionName, incarnation: &[u8]) -> Option<pb::GreetResponse> {
    let (loss, dismissal) = state.loss_and_dismissal(caller, incarnation)?;
    let own = state.region()?;

    // A region that is too old must still fence itself. It may know only `replaced_by`, and believe a sole peer.
    // After break-glass, the two sides of a split brain could fence each other that way.
    let replaced_by = if dismissal.motion.is_break_glass() {
        Vec::new()
    } else {
        encode_resolution(dismissal)
    };

    Some(pb::GreetResponse {
        responder: Some(pb::RegionIncarnation {
            region: own.name.to_string(),
            incarnation: own.incarnation.0.to_vec(),
        }),
        replaced_by,
        dismissal: Some(pb::Dismissal {
            lost_by: encode_resolution(loss),
            dismissed_by: encode_resolution(dismissal),
        }),
        ..Default::default()
    })
}

/// Fences this region if a heartbeat response completes the evidence of its dismissal. After a failure, the
/// next heartbeat repeats that.
pub(crate) async fn follow(shared: &Shared, peer: &RegionName, response: &pb::GreetResponse) {
    let state = shared.region.state();
    let Some((own, notice)) = state.region().zip(response.dismissal.as_ref()) else {
        return;
    };
    if own.dismissed_by.is_some() {
        return;
    }
    let (Ok(loss), Ok(dismissal)) = (
        decode_resolution(&notice.lost_by),
        decode_resolution(&notice.dismissed_by),
    ) else {
        tracing::warn!(%peer, "ignoring a malformed notice of this region's dismissal");
        return;
    };

    let most_peers_agree = shared.dismissal_reporters.add(&state, peer);
    if !most_peers_agree && !is_proof(&state, own, &loss, &dismissal) {
        return;
    }

    let resolution = dismissal.number;
    tracing::error!(%peer, resolution, "fencing this region: the council dismissed it while it was lost");
    let command = Command::RecordDismissal(RecordDismissal { resolution });
    let outcome = propose(shared, command, Instant::now() + shared.limits.region_timeout).await;
    if let Err(error) = outcome {
        tracing::warn!(%error, "failed to record this region's dismissal; retrying");
    }
}

/// Whether the two resolutions prove that this incarnation was dismissed while it was lost.
fn is_proof(state: &State, own: &Region, loss: &Resolution, dismissal: &Resolution) -> bool {
    if state.has_retired() {
        return true;
    }

    let has_missed_loss = state.resolution(loss.number).is_none();
    if !state.is_council_member() {
        let is_of_former_member = loss.motion.retires(&own.name) && loss.motion.member(&own.name).is_none();
        return has_missed_loss && is_of_former_member && has_majority(state, own, loss);
    }

    // A region returns by adopting the resolution of its loss. If it has that resolution, it may have
    // returned and then left on purpose.
    let has_not_returned = has_missed_loss || state.is_retiring(&own.name);
    let was_lost = loss.motion.lost.contains(&own.name);
    let was_dismissed = dismissal.number > loss.number && dismissal.motion.member(&own.name).is_none();

    has_not_returned
        && was_lost
        && was_dismissed
        && has_majority(state, own, loss)
        && has_majority(state, own, dismissal)
}

/// Whether a majority of the council that this region knows has signed the resolution.
fn has_majority(state: &State, own: &Region, resolution: &Resolution) -> bool {
    let voters: BTreeSet<_> = resolution.votes.iter().map(|vote| &vote.region).collect();

    // A resolution that re-forms the council lists the keys of its own voters, so anyone can sign one.
    !resolution.motion.reforms_council()
        && voters.len() * 2 > state.council().len()
        && verify(&own.cluster, state.council(), resolution).is_ok()
}
