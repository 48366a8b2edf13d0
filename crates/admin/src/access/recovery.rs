//! One approval at each site for all calls of a recovery.
//!
//! The approver cannot see the identity that a restored region will have, because it does not exist yet. So these approvals
//! let a region be paired only under the certificate authority that its peer has already pinned.

use super::Subject;
use kms_domain::State;
use kms_proto::admin::v1;

/// The first words of the subjects for a region's own recovery, and for that of its peers.
const OWN: &str = "Recover region ";
const OF_PEERS: &str = "Let recovered regions rejoin ";

/// Whether an approval stays valid when its region gets a new incarnation.
pub(super) fn is_recovery(subject: &str) -> bool {
    subject.starts_with(OWN) || subject.starts_with(OF_PEERS)
}

fn own_subject(region: &str) -> String {
    format!(
        "{OWN}{region:?}: replace the data of its nodes that have no quorum, restore it from its newest source, \
         pair it again, recreate lost replicas disabled, and accept the loss of its old audit trails."
    )
}

fn peers_subject(region: &str) -> String {
    format!("{OF_PEERS}{region:?}: pair them with it again, and recreate their lost replicas disabled.")
}

/// Whether this is a witness that has never been in a council. It holds nothing, and only its peers can admit it.
fn is_blank_witness(state: &State) -> bool {
    state.region().is_some_and(|own| own.is_witness) && state.newest_resolution().is_none()
}

/// Whether a pairing needs no approval. A blank witness may pin any region, but not replace the authority of one.
pub(super) fn is_free_pairing(identity: &v1::RegionIdentity, state: &State) -> bool {
    let is_new = state.peers().all(|peer| peer.name.as_str() != identity.name);
    is_blank_witness(state) && (is_new || is_pinned(identity, state))
}

fn is_pinned(identity: &v1::RegionIdentity, state: &State) -> bool {
    state.peers().any(|peer| {
        peer.name.as_str() == identity.name
            && peer.issuing_ca_spki_sha256[..] == identity.issuing_ca_spki_sha256
            && peer.is_witness == identity.witness()
    })
}

/// What this region must approve so that `region` can be recovered.
pub(super) fn subject(region: &str, state: &State) -> Option<String> {
    match state.region().map(|own| own.name.as_str()) {
        _ if is_blank_witness(state) => None,
        Some(own) if own != region => Some(peers_subject(own)),
        _ => Some(own_subject(region)),
    }
}

/// Emptying a node that has no data changes nothing that an approval protects.
pub(super) fn rebuild_node(request: &v1::RebuildNodeRequest, state: &State) -> Subject {
    let region = &request.region;
    Ok(
        if request.dry_run || (!request.restores && state.region().is_none()) {
            None
        } else if request.accept_loss {
            Some(format!(
                "{OWN}{region:?} from a source that may lack keys or other changes, and give those up."
            ))
        } else {
            Some(own_subject(region))
        },
    )
}

/// Returns the subjects that cover a call for the recovery of a peer, if `is_such_call`. A region's own recovery includes it.
fn covering_peers(is_such_call: bool, state: &State) -> Vec<String> {
    let own = state
        .region()
        .filter(|_| is_such_call)
        .map(|own| own.name.as_str());
    own.into_iter()
        .flat_map(|own| [own_subject(own), peers_subject(own)])
        .collect()
}

pub(super) fn of_pairing(request: &v1::PairRegionRequest, state: &State) -> Vec<String> {
    let identity = request.identity.as_ref();
    covering_peers(identity.is_some_and(|identity| is_pinned(identity, state)), state)
}

pub(super) fn of_replicas(request: &v1::RemakeReplicasRequest, state: &State) -> Vec<String> {
    covering_peers(!request.as_primary, state)
}

pub(super) fn of_check(request: &v1::CheckApprovalRequest, state: &State) -> Vec<String> {
    let is_of_peer = |region: &String| state.region().is_some_and(|own| own.name.as_str() != region);
    covering_peers(request.recovery.as_ref().is_some_and(is_of_peer), state)
}

pub(super) fn of_trail_loss(_: &v1::AcknowledgeAuditTrailLossRequest, state: &State) -> Vec<String> {
    Vec::from_iter(state.region().map(|own| own_subject(own.name.as_str())))
}
