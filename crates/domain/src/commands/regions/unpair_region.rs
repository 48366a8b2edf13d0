//! Removes a peer on which nothing in this region depends.

use crate::commands::Outcome;
use crate::feature_level::KEPT_REVOCATIONS_LEVEL;
use crate::model::identity::AccountStatus;
use crate::model::key::Key;
use crate::model::rows::RowKey;
use crate::multi_region::parcel_queue::end_exchange;
use crate::vocabulary::RegionName;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Removes the peer, its outbox entries, its published endpoints and the copies of its blocks. Does nothing
/// if it is not paired. If it is paired again later, it receives all identities again.
///
/// The blocks of a lost peer stay, because its keys and its callers have moved to the remaining regions.
pub(crate) fn handle(state: &State, _proposal: &Proposal, peer: &RegionName) -> Outcome {
    let mut changes = Changes::none();
    if state.peer(peer).is_none() {
        return Ok((Reply::Done, changes));
    }
    check_not_needed(state, peer)?;

    for row in state.outbox_of(peer, None) {
        changes.remove(RowKey::Outbox(peer.clone(), row.record));
    }
    for copy in state.peer_aliases(peer) {
        changes.remove(RowKey::PeerAlias(peer.clone(), copy.account, copy.alias.clone()));
    }
    for row in state.peer_keys.values().filter(|row| row.region == *peer) {
        changes.remove(RowKey::PeerKey(peer.clone(), row.key));
    }
    for row in state.peer_grants.values().filter(|row| row.region == *peer) {
        changes.remove(RowKey::PeerGrant(peer.clone(), row.key, row.id));
    }
    end_exchange(state, &mut changes, peer);

    let leaves_keys = state.is_lost(peer) || state.protected_key_regions().any(|(owner, _)| owner == peer);
    let keeps_blocks = leaves_keys && state.has_level(KEPT_REVOCATIONS_LEVEL);
    for copy in state.peer_blocks(peer) {
        if copy.is_lifted || !keeps_blocks {
            changes.remove(RowKey::PeerBlock(peer.clone(), copy.tag));
        }
    }

    if state.published_endpoints(peer).is_some() {
        changes.remove(RowKey::Endpoints(peer.clone()));
    }
    if state.kmip_regions.contains_key(peer) {
        changes.remove(RowKey::KmipRegion(peer.clone()));
    }
    changes.remove(RowKey::PausedGrants(peer.clone()));
    changes.remove(RowKey::Peer(peer.clone()));
    Ok((Reply::Done, changes))
}

/// Checks that no key, account or council membership still depends on the peer.
fn check_not_needed(state: &State, peer: &RegionName) -> Result<(), KmsError> {
    if let Some(key) = state.keys().find(|key| has_copy_in(key, peer)) {
        return Err(KmsError::Validation(format!(
            "cannot unpair {peer}: it holds a copy of key {}",
            key.name.key_id
        )));
    }

    // A lost region cannot acknowledge a deletion, so do not wait for it.
    let mut unacknowledged = state.unreported_tombstones();
    if !state.is_lost(peer)
        && let Some(tombstone) = unacknowledged.find(|t| t.report_to.as_ref() == Some(peer))
    {
        return Err(KmsError::Validation(format!(
            "cannot unpair {peer}: it has not yet acknowledged the deletion of this region's replica of key {}",
            tombstone.key.key_id
        )));
    }

    if let Some(account) = state
        .accounts()
        .find(|row| row.home == *peer && row.status != AccountStatus::Deleted)
    {
        return Err(KmsError::Validation(format!(
            "cannot unpair {peer}: it is the home region of account {}, which no other region can disable",
            account.id
        )));
    }

    if state.is_council_member() && state.is_member(peer) {
        return Err(KmsError::Validation(format!(
            "cannot unpair {peer}: it is a member of the council. Run `kmsctl council dismiss {peer}` first"
        )));
    }
    Ok(())
}

fn has_copy_in(key: &Key, peer: &RegionName) -> bool {
    key.multi_region
        .as_deref()
        .is_some_and(|m| m.epoch.region == *peer || m.replicas.contains_key(peer))
}
