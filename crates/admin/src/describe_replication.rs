//! DescribeReplication: the replication status of multi-Region keys for each peer region.

use crate::call::AdminCall;
use crate::convert::{epoch, time};
use crate::identities::Page;
use crate::recovery::failback::came_from;
use itertools::Either;
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::{ReplicaPhase, Role};
use kms_domain::model::rows::PeerRegion;
use kms_domain::multi_region::{KeyReplication, PeerReplication};
use kms_domain::vocabulary::{AccountId, KeyArn, KeyId, Timestamp};
use kms_domain::{KmsError, State, multi_region};
use kms_platform::errors::{OperationError, invalid};
use kms_proto::admin::v1;
use kms_replication::Handle;

impl AdminCall {
    /// Describes one key, or a page of all multi-Region keys in order of account and key id.
    pub(crate) async fn describe_replication(
        &self,
        request: v1::DescribeReplicationRequest,
    ) -> Result<v1::DescribeReplicationResponse, OperationError> {
        self.scan(|state| self.replication_of(state, &request)).await
    }

    fn replication_of(
        &self,
        state: &State,
        request: &v1::DescribeReplicationRequest,
    ) -> Result<v1::DescribeReplicationResponse, OperationError> {
        let wanted = request.key_id.as_deref().map(parse_key_id).transpose()?;
        let region = state
            .region()
            .ok_or_else(|| KmsError::Bootstrap("the region has not been bootstrapped".to_owned()))?;
        let names_after = |after: Option<KeyName>| {
            let keys = match wanted {
                Some(key_id) => Either::Left(
                    state
                        .accounts_with_keys(AccountId::FIRST)
                        .filter_map(move |account| state.key(&KeyName { account, key_id })),
                ),
                None => Either::Right(state.replicable_keys(after)),
            };
            keys.filter(move |key| key.multi_region.is_some() && Some(key.name) > after)
                .map(|key| key.name)
        };
        let page = Page::of(
            names_after,
            |name| *name,
            |name| describe(&self.replication, state, &name, region.log_time),
            request.limit,
            request.marker.as_deref(),
        )?;
        if let Some(id) = wanted
            && page.entries.is_empty()
            && request.marker.is_none()
        {
            return Err(invalid(format!("{id} is not a multi-Region key of this region")));
        }
        let status = self.raft.status();
        Ok(v1::DescribeReplicationResponse {
            region: region.name.to_string(),
            keys: page.entries.into_iter().flatten().collect(),
            peers: state
                .peers()
                .map(|peer| describe_peer(&self.replication, state, peer))
                .collect(),
            truncated: page.next_marker.is_some(),
            next_marker: page.next_marker,
            from_leader: status.leader == Some(status.node_id),
            newest_resolution: state.newest_resolution().map_or(0, |newest| newest.number),
            keys_with_undone_changes: state.rolled_back_changes().count() as u64,
        })
    }
}

fn describe(
    replication: &Handle,
    state: &State,
    name: &KeyName,
    now: Timestamp,
) -> Option<v1::KeyReplication> {
    let key = state.key(name)?;
    let copy = key.multi_region.as_ref()?;
    let found = multi_region::describe(state, name)?;
    let peers = found
        .peers
        .iter()
        .map(|peer| with_failure(replication, name, peer_key(state, name, &found, peer, now)))
        .collect();
    let linked = key.link_in_force().into_iter().flat_map(|link| &link.aliases);
    let taken = linked.filter(|alias| !state.visible_aliases(key).any(|own| own == *alias));
    let lost_home = copy.lost_home.as_ref();
    let taken_over_from = lost_home.filter(|region| came_from(state, key, region));
    Some(v1::KeyReplication {
        taken_over_from: taken_over_from.map(ToString::to_string),
        key_id: name.key_id.to_string(),
        arn: state
            .key_arn(name)
            .map(|mut arn| {
                if let Some(owner) = key.owner() {
                    arn.region = owner.clone();
                }
                arn.to_string()
            })
            .unwrap_or_default(),
        role: role(found.role).to_owned(),
        key_state: key.state().as_str().to_owned(),
        epoch: Some(epoch(&found.stamp.epoch)),
        shared_revision: found.stamp.shared_revision,
        epoch_promised: copy.epoch_promised.max(found.stamp.epoch.counter),
        link: key
            .link()
            .map(|link| if link.in_force { "LINKED" } else { "WAITING" }.to_owned()),
        aliases_taken: taken.map(ToString::to_string).collect(),
        protected: found.protected,
        rotation_pending: key.rotation.pending.is_some(),
        rotation_blocked_by: found
            .rotation_blocked_by
            .iter()
            .map(ToString::to_string)
            .collect(),
        peers,
    })
}

fn peer_key(
    state: &State,
    name: &KeyName,
    key: &KeyReplication,
    peer: &PeerReplication,
    now: Timestamp,
) -> v1::PeerKeyReplication {
    let copy = state.key(name).and_then(|key| key.multi_region.as_ref());
    let replica = copy.and_then(|copy| copy.replicas.get(&peer.region));
    let holds_all = state
        .materials_of(*name, 0)
        .all(|material| material.held_by.contains(&peer.region));
    let acknowledged = peer.acknowledged.as_ref();
    v1::PeerKeyReplication {
        region: peer.region.to_string(),
        role: role(peer.role).to_owned(),
        acknowledged_epoch: acknowledged.map(|stamp| epoch(&stamp.epoch)),
        acknowledged_shared_revision: acknowledged.map_or(0, |stamp| stamp.shared_revision),
        lag_ms: peer.dirty_since.map_or(0, |since| now.since_ms(since)),
        dirty_since: peer.dirty_since.map(time),
        phase: phase(key, peer).to_owned(),
        last_failure: peer.refusal.as_ref().map(|refusal| refusal.reason.to_string()),
        last_failure_at: None,
        next_attempt_at: peer.refusal.as_ref().map(|refusal| time(refusal.retry_after)),
        replica_incarnation: replica.map(|r| r.incarnation.to_string()).unwrap_or_default(),
        holds_all_materials: peer.role == Role::Replica && holds_all,
        excluded: replica.is_some_and(|r| r.excluded),
    }
}

/// Adds the last delivery failure, which only the leader knows. A rejection by the peer is stored in the
/// state and is more informative, so it takes precedence.
fn with_failure(
    replication: &Handle,
    name: &KeyName,
    mut description: v1::PeerKeyReplication,
) -> v1::PeerKeyReplication {
    if description.last_failure.is_none()
        && description.dirty_since.is_some()
        && let Ok(region) = description.region.parse()
        && let Some(failure) = replication.key_failure(&region, name)
    {
        description.last_failure = Some(failure.reason);
        description.last_failure_at = Some(time(failure.at));
    }
    description
}

/// Returns the key's replication phase for this peer.
fn phase(key: &KeyReplication, peer: &PeerReplication) -> &'static str {
    let handed_over = key.handover.as_ref().is_some_and(|h| h.target == peer.region);
    match peer {
        _ if handed_over => "Updating",
        PeerReplication { refusal: Some(_), .. } => "Refused",
        PeerReplication {
            phase: Some(ReplicaPhase::Creating),
            ..
        } => "Creating",
        PeerReplication {
            dirty_since: Some(_), ..
        } => "Updating",
        _ => "Replicated",
    }
}

fn describe_peer(replication: &Handle, state: &State, peer: &PeerRegion) -> v1::PeerReplication {
    let backlog = state.backlog(&peer.name);
    // Only the leader sends shipments, so other nodes have no delivery status.
    let shipping = replication.peer(&peer.name);
    let failure = shipping.as_ref().and_then(|status| status.last_failure.as_ref());
    v1::PeerReplication {
        region: peer.name.to_string(),
        incarnation: peer.incarnation.to_string(),
        outbox_depth: backlog.records,
        oldest_dirty_since: backlog.oldest.map(time),
        last_contact_at: shipping.as_ref().and_then(|status| status.last_success).map(time),
        last_failure: failure.map(|failure| failure.reason.clone()),
    }
}

const fn role(role: Role) -> &'static str {
    match role {
        Role::Primary => "PRIMARY",
        Role::Replica => "REPLICA",
    }
}

fn parse_key_id(text: &str) -> Result<KeyId, OperationError> {
    match text.parse::<KeyArn>() {
        Ok(arn) => Ok(arn.key_id),
        Err(_) => text.parse().map_err(|e| invalid(format!("key_id: {e}"))),
    }
}
