//! Fetches the parcels that other members hold for this region, and applies parcels.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::messages::parcel_commands;
use kms_domain::model::council::Resolution;
use kms_domain::model::parcels::{AcceptParcel, HeldParcel};
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Row, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::decode_row;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Response};

use super::packing::{Opened, open};
use super::sending::{blocking, commit};
use super::{holders, leading_state};
use crate::ReplicationError;
use crate::driver::Shared;
use crate::driver::connection::call_promptly;
use crate::frame::Route;
use crate::limits::FORWARDED_RESPONSE_BYTES_MAX;
use crate::receiver::apply_shipments;

/// The longest time for which a decided failover waits for parcels.
const COLLECTION_MAX: Duration = Duration::from_secs(60);

/// While this node leads, collects the parcels that heartbeats report. Never returns.
pub(super) async fn maintain(shared: Arc<Shared>) {
    loop {
        sleep(shared.limits.poll_interval / 2).await;
        let Some(state) = leading_state(&shared) else {
            continue;
        };

        let has_parcels = |peer: &&Arc<PeerRegion>| {
            let heartbeat = shared
                .heartbeats
                .of(&peer.name)
                .filter(|last| last.problem.is_none());
            heartbeat
                .and_then(|last| last.response)
                .is_some_and(|response| response.held_parcels > 0)
        };
        collect_from_all(&shared, state.peers().filter(has_parcels)).await;
    }
}

/// Applies what the sites that a resolution declares lost have left for this region, which would refuse their
/// records afterwards. The voters take no further parcels from them, so this finds all that a majority has stored.
pub(crate) async fn collect_before_adopting(shared: &Arc<Shared>, resolution: &Resolution) {
    let state = shared.region.state();
    let lost = &resolution.motion.lost;
    let is_lost_here = state.region().is_some_and(|own| lost.contains(&own.name));
    let Some(sender) = lost.iter().find(|region| state.exchange(region).is_some()) else {
        return;
    };
    if is_lost_here || !state.exchanges_parcels() {
        return;
    }

    let holders = || holders(shared, &state, sender).filter(|peer| !lost.contains(&peer.name));
    let collection = async {
        while !collect_from_all(shared, holders()).await {
            sleep(shared.limits.poll_interval).await;
        }
    };

    if timeout(COLLECTION_MAX, collection).await.is_err() {
        tracing::warn!("failing over before all changes that the lost site has left have been applied");
        for region in lost {
            shared.partners.update(region, |row| row.is_unchecked = true);
        }
    }
}

/// Returns whether every holder has handed over all its parcels.
async fn collect_from_all(shared: &Arc<Shared>, holders: impl Iterator<Item = &Arc<PeerRegion>>) -> bool {
    let mut collections = JoinSet::new();
    for holder in holders.cloned() {
        let shared = Arc::clone(shared);
        collections.spawn(async move {
            let collected = collect(&shared, &holder).await;
            if let Err(error) = &collected {
                tracing::warn!(peer = %holder.name, %error, "failed to fetch the changes that other sites have left there");
            }
            collected.is_ok()
        });
    }
    !collections.join_all().await.contains(&false)
}

/// Fetches and applies pages of parcels. Each request has the holder drop those of the previous page.
async fn collect(shared: &Arc<Shared>, holder: &PeerRegion) -> Result<(), ReplicationError> {
    let mut request =
        Route::between(&*shared.own_region()?, holder).address(pb::CollectParcelsRequest::default());
    loop {
        request.resolution = shared.region.state().newest_resolution_number();
        let sent = &request;
        let page = Box::pin(call_promptly(
            shared,
            holder,
            shared.limits.call_timeout,
            |client| async move {
                let mut client = client.max_decoding_message_size(FORWARDED_RESPONSE_BYTES_MAX);
                match client.collect_parcels(sent.clone()).await {
                    // A member that was restored or rolled back refuses until an operator has acted.
                    Err(status) if status.code() == Code::FailedPrecondition => {
                        Ok(Response::new(Default::default()))
                    }
                    outcome => outcome,
                }
            },
        ))
        .await?;

        let parcels = page.parcels.iter().map(|bytes| match decode_row(bytes) {
            Ok(Row::HeldParcel(parcel)) => Ok(parcel),
            _ => Err(ReplicationError::InvalidResponse("a parcel is malformed")),
        });
        let parcels: Vec<Arc<HeldParcel>> = parcels.collect::<Result<_, _>>()?;
        let Some(from) = parcels.first().map(|parcel| parcel.from.clone()) else {
            return Ok(());
        };

        let applied: Vec<u64> = parcels.iter().map(|parcel| parcel.through).collect();
        if applied == request.applied && from.as_str() == request.sender {
            return Err(ReplicationError::InvalidResponse(
                "it repeats parcels that were applied",
            ));
        }

        apply_parcels(shared, &from, parcels).await?;
        tracing::info!(sender = %from, peer = %holder.name, "applied changes that a site had left with a peer");
        (request.sender, request.applied) = (from.to_string(), applied);
    }
}

/// Applies parcels of one sender, in order. Skips those that can never be applied. Returns `false` if it has left out
/// changes that only a stand-in partner may send.
pub(crate) async fn apply_parcels(
    shared: &Arc<Shared>,
    from: &RegionName,
    parcels: Vec<Arc<HeldParcel>>,
) -> Result<bool, ReplicationError> {
    let state = read(shared).await?;
    let Some(peer) = state.site(from) else {
        return Ok(true);
    };
    if !state.exchanges_parcels()
        || parcels
            .iter()
            .any(|parcel| parcel.resolution > state.newest_resolution_number())
    {
        return Err(ReplicationError::Region(
            "it has yet to catch up with the council".to_owned(),
        ));
    }

    let opening = {
        let (shared, state, peer) = (Arc::clone(shared), Arc::clone(&state), Arc::clone(peer));
        move || open_all(&shared, &state, &peer, &parcels)
    };
    let (shipments, mut contents) = blocking(opening).await?;
    let opened = contents.len();
    contents.retain(|content| content.is_empty() || shared.partners.contains(from));
    let is_complete = contents.len() == opened;

    // A full disk may refuse a new key, and must not hold back the revocations that follow it.
    let shipped = apply_shipments(shared, peer, shipments).await;
    for content in contents {
        for command in parcel_commands(&*read(shared).await?, content) {
            commit(shared, command).await?;
        }
    }
    shipped.map(|()| is_complete)
}

/// Returns the shipments of all parcels, and their other contents.
fn open_all(
    shared: &Shared,
    state: &State,
    peer: &PeerRegion,
    parcels: &[Arc<HeldParcel>],
) -> Result<(Vec<u8>, Vec<AcceptParcel>), ReplicationError> {
    let own = shared.own_region()?;
    let (mut all_shipments, mut contents) = (Vec::new(), Vec::<AcceptParcel>::new());

    for parcel in parcels {
        let Some(Opened { shipments, mut rest }) = open(shared, state, (&own, peer), parcel)? else {
            tracing::warn!(sender = %peer.name, "dropping a parcel that was not encrypted between the paired regions");
            continue;
        };
        all_shipments.extend(shipments);

        // Most parcels have only shipments. Joining those to the next saves a log entry for each.
        if let Some(empty) =
            contents.pop_if(|last| last.is_empty() && (rest.after..=rest.through).contains(&last.through))
        {
            rest.after = rest.after.min(empty.after);
        }
        contents.push(rest);
    }
    Ok((all_shipments, contents))
}

async fn read(shared: &Shared) -> Result<Arc<State>, ReplicationError> {
    shared
        .region
        .read(Instant::now() + shared.limits.region_timeout)
        .await
}
