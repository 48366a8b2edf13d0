//! Keeps a copy of this region's blocks (deny list entries) in every peer, and fetches those of earlier
//! incarnations after a restore. See [`kms_domain::model::peer_blocks`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kms_crypto::region::{BlockCopyKey, RegionIncarnation};
use kms_crypto::wrap::MacKeys;
use kms_domain::limits::{BLOCKS_MAX, BLOCKS_PER_COMMAND_MAX, PEER_BLOCK_TEXT_BYTES_MAX, PEER_BLOCKS_MAX};
use kms_domain::model::command::RestoreBlocks;
use kms_domain::model::identity::Block;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::recovery::FenceReason;
use kms_domain::vocabulary::{Incarnation, RegionName};
use kms_domain::{Command, State};
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::connection::{call_any, call_with_timeout};
use super::council::propose;
use super::{Handle, Shared};
use crate::ReplicationError;
use crate::block_copy::{decode_copy, encode_block};
use crate::frame::Route;
use crate::recovery::rollback_detection::LogPosition;

/// How often a peer's copy is compared even if the blocks have not changed.
const COMPARE_INTERVAL: Duration = Duration::from_secs(60);

/// Delay after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Requests in one synchronization: enough to fetch a full list and to store it again.
const REQUESTS_MAX: usize = 2 * PEER_BLOCKS_MAX / BLOCKS_PER_COMMAND_MAX + 2;

impl Handle {
    /// Updates the copy of this region's blocks in every peer. Returns the peers that were not updated within
    /// `wait_max`, which the leader retries.
    pub async fn copy_blocks_to_peers(&self, wait_max: Duration) -> Vec<RegionName> {
        let peers = self.shared.region.state().sites().cloned().collect();
        let outcomes = synchronize_all(&self.shared, peers, wait_max).await;
        let failed = outcomes.into_iter().filter(|(_, succeeded)| !succeeded);
        let mut failed: Vec<RegionName> = failed.map(|(peer, _)| peer.name.clone()).collect();
        failed.sort();
        failed
    }
}

/// The leader's last synchronization with one peer.
struct Attempt {
    incarnation: Incarnation,
    blocks: Vec<Arc<Block>>,
    succeeded: bool,
    at: Instant,
}

/// While this node leads, synchronizes with the peers whose copy may differ.
pub(super) async fn maintain(shared: Arc<Shared>, cancel: CancellationToken) {
    let mut attempts: BTreeMap<RegionName, Attempt> = BTreeMap::new();
    let maintaining = async {
        loop {
            tokio::time::sleep(shared.limits.poll_interval).await;
            if !shared.region.leads() {
                attempts.clear();
                continue;
            }

            let state = shared.region.state();
            attempts.retain(|name, last| {
                state
                    .peer(name)
                    .is_some_and(|peer| peer.incarnation == last.incarnation)
            });

            let due = state
                .sites()
                .filter(|peer| is_due(&shared, &state, peer, attempts.get(&peer.name)));
            let due = due.cloned().collect();
            for (peer, succeeded) in synchronize_all(&shared, due, COMPARE_INTERVAL).await {
                let attempt = Attempt {
                    incarnation: peer.incarnation,
                    blocks: state.blocks().cloned().collect(),
                    succeeded,
                    at: Instant::now(),
                };
                attempts.insert(peer.name.clone(), attempt);
            }
        }
    };
    cancel.run_until_cancelled(maintaining).await;
}

fn is_due(shared: &Shared, state: &State, peer: &PeerRegion, last: Option<&Attempt>) -> bool {
    let heartbeat = shared
        .heartbeats
        .of(&peer.name)
        .filter(|heartbeat| heartbeat.problem.is_none());
    let Some(response) = heartbeat.and_then(|heartbeat| heartbeat.response) else {
        return false;
    };

    let Some(last) = last else {
        return true;
    };
    if !last.succeeded {
        return last.at.elapsed() >= RETRY_INTERVAL;
    }
    response.has_former_blocks || last.at.elapsed() >= COMPARE_INTERVAL || !state.blocks().eq(&last.blocks)
}

/// Synchronizes with these peers in parallel, and reports for each whether that succeeded.
async fn synchronize_all(
    shared: &Arc<Shared>,
    peers: Vec<Arc<PeerRegion>>,
    wait_max: Duration,
) -> Vec<(Arc<PeerRegion>, bool)> {
    let mut tasks = JoinSet::new();
    for peer in peers {
        let shared = Arc::clone(shared);
        tasks.spawn(async move {
            let outcome = tokio::time::timeout(wait_max, synchronize(&shared, &peer)).await;
            if let Ok(Err(error)) = &outcome {
                tracing::debug!(peer = %peer.name, %error, "failed to copy the deny list to the peer");
            }
            (peer, matches!(outcome, Ok(Ok(()))))
        });
    }
    tasks.join_all().await
}

/// Enforces the blocks that the peer holds from earlier incarnations, then makes its copy equal to this
/// region's list.
async fn synchronize(shared: &Shared, peer: &PeerRegion) -> Result<(), ReplicationError> {
    let (own, key) = own_key(shared)?;
    let route = Route::between(&own, peer);
    let mut request = route.address(pb::CopyBlocksRequest::default());
    let (mut client, mut held) = list_copies(shared, peer, &request).await?;

    for _ in 0..REQUESTS_MAX {
        let trusts_peer = accepts_unverified(shared, &own, peer);
        restore(shared, &own, &key, &held.former, trusts_peer).await?;

        // Read after the listing, so that a block that another node has just copied is not mistaken for a
        // removed one.
        let state = shared
            .region
            .read(Instant::now() + shared.limits.region_timeout)
            .await?;
        let (store, discard) = difference(&state, &route.from, &key, held);
        if store.is_empty() && discard.is_empty() {
            return Ok(());
        }
        if store == request.store && discard == request.discard {
            break;
        }

        let position = LogPosition::of(shared.region.as_ref()).signed(&own, shared.key_ring.as_ref());
        request.position = Some(position);
        request.store = store;
        request.discard = discard;
        held = call_with_timeout(shared.limits.call_timeout, client.copy_blocks(request.clone())).await?;
    }

    Err(ReplicationError::InvalidResponse(
        "its copy of the deny list still differs",
    ))
}

/// Returns this region's row and the key that authenticates copies. Fails if the region was rolled back,
/// because its list is then out of date.
pub(super) fn own_key(shared: &Shared) -> Result<(Arc<Region>, BlockCopyKey), ReplicationError> {
    let state = shared.region.state();
    let out_of_date = || ReplicationError::Region("its state is out of date".to_owned());
    if state.fence_reason() == Some(FenceReason::NewIncarnation) {
        return Err(out_of_date());
    }

    let stored = state.key_hierarchy().map(|row| &row.mac_keys);
    let row = match stored {
        Some(stored) => state.wrapping_key(stored.wrapping_key),
        None => state.wrapping_keys().next(),
    };
    let (own, row) = state.region().zip(row).ok_or_else(out_of_date)?;

    let wrapping_key = shared.key_ring.wrapping_key(own, row);
    let wrapping_key = wrapping_key.map_err(|error| ReplicationError::KeyRing(error.0))?;
    let key = match stored {
        Some(stored) => MacKeys::unwrap(&wrapping_key, own, &stored.bytes).map(|keys| keys.block_copies()),
        None => BlockCopyKey::derive(&wrapping_key, &own.cluster),
    };
    let key = key.map_err(|error| ReplicationError::KeyRing(error.to_string()))?;
    Ok((Arc::clone(own), key))
}

/// Lists the peer's copies. Tries the last heartbeat's connection and then each endpoint, and also returns
/// the client that worked.
async fn list_copies(
    shared: &Shared,
    peer: &PeerRegion,
    request: &pb::CopyBlocksRequest,
) -> Result<(ReplicationInternalClient<Channel>, pb::CopyBlocksResponse), ReplicationError> {
    let list = |mut client: ReplicationInternalClient<Channel>| async move {
        let listing = client.copy_blocks(request.clone());
        let held = call_with_timeout(shared.limits.heartbeat_timeout, listing).await?;
        Ok((client, held))
    };
    if let Some(known) = shared.heartbeats.client_of(&peer.name)
        && let Ok(listed) = list(known).await
    {
        return Ok(listed);
    }
    call_any(shared, peer, list).await
}

/// Whether this region accepts returned blocks from `peer` although their tags do not verify.
///
/// A recreated region lacks the MAC key of its predecessor. It believes a stand-in partner, which can add
/// blocks anyway. It believes other peers only while it has no keys whose use they could stop. Until it joins
/// the council, it cannot tell whether it had a predecessor.
fn accepts_unverified(shared: &Shared, own: &Region, peer: &PeerRegion) -> bool {
    let state = shared.region.state();
    let is_restored = own.as_of.is_some();
    let is_empty = state.keys().next().is_none();
    let may_have_predecessor = !state.is_council_member() || state.loss(&own.name).is_some();

    !is_restored && ((is_empty && may_have_predecessor) || shared.partners.contains(&peer.name))
}

/// Enforces the copies from earlier incarnations whose tags verify, or all of them if `trusts_peer` is set.
async fn restore(
    shared: &Shared,
    own: &Region,
    key: &BlockCopyKey,
    former: &[pb::BlockCopy],
    trusts_peer: bool,
) -> Result<(), ReplicationError> {
    let authentic = |sent: &pb::BlockCopy| {
        let copy = decode_copy(&own.name, sent).filter(|copy| copy.incarnation != own.incarnation)?;
        let owner = RegionIncarnation {
            region: copy.region,
            incarnation: copy.incarnation,
        };
        let fits = copy.block.reason.len() + copy.block.operator.len() <= PEER_BLOCK_TEXT_BYTES_MAX;
        let is_accepted = (trusts_peer && fits) || key.verify(&owner, &sent.row, &copy.tag);
        is_accepted.then_some(copy.block)
    };

    if former.len() > BLOCKS_PER_COMMAND_MAX {
        return Err(ReplicationError::InvalidResponse("too many deny list entries"));
    }

    let mut blocks: Vec<Block> = former.iter().filter_map(authentic).collect();
    if blocks.len() < former.len() {
        let count = former.len() - blocks.len();
        tracing::warn!(
            count,
            "ignoring returned deny list entries that this region's keys do not authenticate"
        );
    }

    let state = shared.region.state();
    blocks.retain(|block| state.block(&block.of).is_none());
    if blocks.is_empty() {
        return Ok(());
    }

    let count = blocks.len();
    if trusts_peer && state.blocks().len() + count > BLOCKS_MAX {
        return Err(ReplicationError::InvalidResponse(
            "the returned blocks do not fit into this region's deny list",
        ));
    }

    let command = Command::RestoreBlocks(RestoreBlocks { blocks });
    let restored = propose(shared, command, Instant::now() + shared.limits.region_timeout).await;
    restored.map_err(|error| ReplicationError::Region(error.to_string()))?;
    tracing::warn!(count, "recovered deny list entries of an earlier incarnation");
    Ok(())
}

/// Returns the next copies that the peer must store, and the next tags that it must discard.
fn difference(
    state: &State,
    owner: &RegionIncarnation,
    key: &BlockCopyKey,
    held: pb::CopyBlocksResponse,
) -> (Vec<pb::BlockCopy>, Vec<Vec<u8>>) {
    let mut surplus: BTreeSet<Vec<u8>> = held.tags.into_iter().collect();
    let mut store = Vec::new();
    for block in state.blocks() {
        let row = encode_block(block);
        let tag = key.tag(owner, &row).to_vec();
        let is_held = surplus.remove(&tag);
        if !is_held {
            let incarnation = owner.incarnation.0.to_vec();
            store.push(pb::BlockCopy {
                incarnation,
                row,
                tag,
                all_regions: block.all_regions,
            });
        }
    }
    // Earlier copies are discarded only with the last of their replacements, so the peer always has each
    // block.
    if store.len() <= BLOCKS_PER_COMMAND_MAX {
        surplus.extend(held.former.into_iter().map(|copy| copy.tag));
    }
    store.truncate(BLOCKS_PER_COMMAND_MAX);
    (store, surplus.into_iter().take(BLOCKS_PER_COMMAND_MAX).collect())
}
