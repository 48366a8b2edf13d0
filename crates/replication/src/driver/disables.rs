//! Passes disables between the copies of a key in heartbeats, so that they spread without the primary.
//!
//! Stand-in partners exchange the pending disables of linked keys. All sites exchange the Revoke and Destroy
//! of KMIP objects.

use kms_domain::model::command::{DisableKmipCopy, DisableLinkedKey};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{RecordStamp, SharedDisable};
use kms_domain::vocabulary::{Epoch, Incarnation, RegionName, Timestamp};
use kms_domain::{Command, State};
use kms_proto::internal::replication::v1 as pb;
use tokio::time::Instant;

use super::Shared;
use super::council::propose;
use crate::key_name::{decode_key_name, encode_key_name};

const DISABLES_PER_PAGE: usize = 32;

/// How far a reported disable may lie in the future. This tolerates wrong clocks, but always leaves room for
/// a later one.
const DISABLE_AHEAD_DAYS_MAX: u32 = 36_500;

/// The position in a peer's two lists of disables.
#[derive(Default)]
pub(super) struct Cursor {
    linked: Option<pb::KeyName>,
    kmip: Option<pb::KeyName>,
}

impl Cursor {
    /// Moves past the full pages of a response, or back to the start once both lists have ended. The shorter
    /// list repeats its last page, so that new entries there do not wait for the longer list.
    pub(super) fn advance(&mut self, response: &pb::GreetResponse) {
        if is_last_page(response) {
            *self = Self::default();
            return;
        }

        if let Some(last) = linked_disables(response).get(DISABLES_PER_PAGE - 1) {
            self.linked.clone_from(&last.key);
        }
        if let Some(last) = response.kmip_disables.get(DISABLES_PER_PAGE - 1) {
            self.kmip.clone_from(&last.key);
        }
    }

    /// Returns a heartbeat that requests the next pages from `peer`.
    pub(super) fn request(&self, state: &State, peer: &RegionName) -> pb::GreetRequest {
        pb::GreetRequest {
            disables_after: self.linked.clone(),
            kmip_disables_after: self.kmip.clone(),
            kmip_disables_checksum: Some(state.kmip_disables_checksum(peer)),
            ..Default::default()
        }
    }
}

/// Whether both lists of disables end in this response.
pub(super) fn is_last_page(response: &pb::GreetResponse) -> bool {
    linked_disables(response).len().max(response.kmip_disables.len()) < DISABLES_PER_PAGE
}

fn linked_disables(response: &pb::GreetResponse) -> &[pb::PendingDisable] {
    response
        .revocations
        .as_ref()
        .map_or(&[], |revocations| &revocations.disables)
}

/// Returns the requested page of the pending disables of linked keys.
pub(crate) fn linked_page(
    state: &State,
    peer: &RegionName,
    request: &pb::GreetRequest,
) -> Vec<pb::PendingDisable> {
    state
        .pending_disables(peer, decode_key_name(request.disables_after.as_ref()))
        .take(DISABLES_PER_PAGE)
        .map(|(key, disables)| pb::PendingDisable {
            key: Some(encode_key_name(&key)),
            times: disables
                .iter()
                .map(|disable| (disable.region.to_string(), disable.at.0))
                .collect(),
        })
        .collect()
}

/// Returns the requested page of revoked KMIP objects, which is empty if the peer has the same records.
pub(crate) fn kmip_page(
    state: &State,
    peer: &RegionName,
    request: &pb::GreetRequest,
) -> Vec<pb::KmipDisable> {
    let checksum = state.kmip_disables_checksum(peer);
    if request
        .kmip_disables_checksum
        .is_none_or(|theirs| theirs == checksum)
    {
        return Vec::new();
    }

    state
        .kmip_disables(peer, decode_key_name(request.kmip_disables_after.as_ref()))
        .take(DISABLES_PER_PAGE)
        .map(|report| pb::KmipDisable {
            key: Some(encode_key_name(&report.key)),
            state: report.state.to_string(),
            primary: Some(pb::RegionIncarnation {
                region: report.stamp.epoch.region.to_string(),
                incarnation: report.stamp.epoch.incarnation.0.to_vec(),
            }),
            epoch_counter: report.stamp.epoch.counter,
            shared_revision: report.stamp.shared_revision,
        })
        .collect()
}

/// Proposes the disables in a response if `proposes` is set. Returns whether this region now has them all.
pub(super) async fn follow(
    shared: &Shared,
    peer: &RegionName,
    response: &pb::GreetResponse,
    proposes: bool,
) -> bool {
    let missing = missing(shared, peer, response);
    if !proposes {
        return missing.is_empty();
    }

    for (key, command) in missing {
        let outcome = propose(shared, command, Instant::now() + shared.limits.region_timeout).await;
        if let Err(error) = outcome {
            tracing::warn!(%peer, %key, %error, "failed to disable a key that the peer has disabled or revoked");
            return false;
        }
        tracing::info!(%peer, %key, "disabled a key that the peer has disabled or revoked");
    }
    true
}

/// Returns a command for each disable in the response that this region lacks.
fn missing(shared: &Shared, peer: &RegionName, response: &pb::GreetResponse) -> Vec<(KeyName, Command)> {
    let state = shared.region.state();
    let mut missing = Vec::new();

    if shared.partners.contains(peer) {
        let latest = (shared.clock)().plus_days(DISABLE_AHEAD_DAYS_MAX);
        for command in linked_disables(response).iter().filter_map(decode_linked) {
            let is_plausible = command.reported.iter().all(|disable| disable.at <= latest);
            if is_plausible && state.lacks_disable(peer, &command.key, &command.reported) {
                missing.push((command.key, Command::DisableLinkedKey(command)));
            }
        }
    }

    for report in response.kmip_disables.iter().filter_map(decode_kmip) {
        if state.lacks_kmip_disable(peer, &report) {
            missing.push((report.key, Command::DisableKmipCopy(Box::new(report))));
        }
    }
    missing
}

fn decode_linked(pending: &pb::PendingDisable) -> Option<DisableLinkedKey> {
    let reported = pending.times.iter().map(|(region, at)| {
        Some(SharedDisable {
            region: region.parse().ok()?,
            at: Timestamp(*at),
        })
    });
    Some(DisableLinkedKey {
        key: decode_key_name(pending.key.as_ref())?,
        reported: reported.collect::<Option<_>>()?,
    })
}

fn decode_kmip(report: &pb::KmipDisable) -> Option<DisableKmipCopy> {
    let primary = report.primary.as_ref()?;
    let epoch = Epoch {
        counter: report.epoch_counter,
        region: primary.region.parse().ok()?,
        incarnation: Incarnation(primary.incarnation.as_slice().try_into().ok()?),
    };

    Some(DisableKmipCopy {
        key: decode_key_name(report.key.as_ref())?,
        stamp: RecordStamp {
            epoch,
            shared_revision: report.shared_revision,
        },
        state: report.state.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_list_is_repeated_while_the_long_one_continues() {
        let key = Some(pb::KeyName::default());
        let linked = pb::PendingDisable {
            key: key.clone(),
            ..Default::default()
        };
        let kmip = pb::KmipDisable {
            key: key.clone(),
            ..Default::default()
        };
        let response = pb::GreetResponse {
            revocations: Some(pb::Revocations {
                disables: vec![linked],
                ..Default::default()
            }),
            kmip_disables: vec![kmip; DISABLES_PER_PAGE],
            ..Default::default()
        };

        let mut cursor = Cursor::default();
        cursor.advance(&response);
        assert_eq!((cursor.linked, cursor.kmip), (None, key));
    }
}
