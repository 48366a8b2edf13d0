//! One approval for all calls of a recovery.
//!
//! The approver cannot see the identity that a restored region will have, because it does not exist yet. So this approval
//! lets a region be paired only under the certificate authority that its peer has already pinned.

use super::Subject;
use kms_domain::State;
use kms_proto::admin::v1;

/// The first words of each subject that stays valid when its region gets a new incarnation.
pub(super) const PREFIX: &str = "Recover region ";

pub(super) fn subject(region: &str) -> String {
    format!(
        "{PREFIX}{region:?}: replace the data of its nodes that have no quorum, restore it from its newest source, \
         pair it again, recreate its replicas disabled, and accept the loss of its old audit trails."
    )
}

/// Emptying a node that has no data changes nothing that an approval protects.
pub(super) fn rebuild_node(request: &v1::RebuildNodeRequest, state: &State) -> Subject {
    let region = &request.region;
    Ok(
        if request.dry_run || (!request.restores && state.region().is_none()) {
            None
        } else if request.accept_loss {
            Some(format!(
                "{PREFIX}{region:?} from a source that may lack keys or other changes, and give those up."
            ))
        } else {
            Some(subject(region))
        },
    )
}

/// Returns the regions whose recovery includes this pairing.
pub(super) fn of_pairing(request: &v1::PairRegionRequest, state: &State) -> Vec<String> {
    let (Some(identity), Some(own)) = (&request.identity, state.region()) else {
        return Vec::new();
    };

    let pinned = state.peers().find(|peer| peer.name.as_str() == identity.name);
    let is_known = pinned.is_some_and(|peer| {
        peer.issuing_ca_spki_sha256[..] == identity.issuing_ca_spki_sha256
            && peer.is_witness == identity.witness()
    });

    // A witness that was created again has pinned no region, and has no secret to disclose.
    if is_known || (own.is_witness && pinned.is_none()) {
        vec![identity.name.clone(), own.name.to_string()]
    } else {
        Vec::new()
    }
}

pub(super) fn of_replicas(request: &v1::RemakeReplicasRequest, _: &State) -> Vec<String> {
    Vec::from_iter((!request.as_primary).then(|| request.region.clone()))
}

pub(super) fn of_trail_loss(_: &v1::AcknowledgeAuditTrailLossRequest, state: &State) -> Vec<String> {
    Vec::from_iter(state.region().map(|own| own.name.to_string()))
}
