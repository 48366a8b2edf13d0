//! The leader's two tasks for each peer: one delivers the queued changes, and one leaves those that stay
//! undelivered with the other members. They are independent, so that a peer that hangs delays no revocation.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::model::multi_region::RecordId;
use kms_domain::model::parcels::{Exchange, HeldParcel, QueueKeys, RecordParcels};
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{Incarnation, RegionName};
use kms_domain::{Command, Row, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{encode_row, transfer_time};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::packing::pack;
use super::{holders, leading_state};
use crate::ReplicationError;
use crate::driver::Shared;
use crate::driver::connection::call_promptly;
use crate::driver::council::propose;
use crate::frame::Route;

/// How long a record may wait in the outbox before it is sent in a parcel as well. It may be behind a million others.
const DELIVER_AFTER: Duration = Duration::from_millis(300);

/// How long a change may wait for a peer that seems to respond. The rest of a call's wait is for the other members.
const LEAVE_AFTER: Duration = Duration::from_millis(600);

/// How often a waiting change is examined.
const WAITING_INTERVAL: Duration = Duration::from_millis(50);

/// The existing keys and grants that are queued together for a new partner.
const KEYS_PER_COMMAND: usize = 512;

/// How many bytes of new parcels the other members get before a few large ones replace them.
const BYTES_PER_COMPACTION: usize = 32 << 20;

/// Each parcel counts as at least this size, so that a compaction follows at most 1,024 of them.
const COUNTED_BYTES_MIN: usize = 32 << 10;

/// Tracks how long the changes up to some number have been waiting.
#[derive(Default)]
struct Waiting(Option<(u64, Instant)>);

impl Waiting {
    /// Returns the least time for which the change `oldest` has been queued.
    fn time_of(&mut self, oldest: u64, exchange: &Exchange) -> Duration {
        let known = self.0.filter(|(newest, _)| oldest <= *newest);
        let (_, since) = *self.0.insert(known.unwrap_or((exchange.newest, Instant::now())));
        since.elapsed()
    }
}

/// Delivers the changes for `peer` while it responds. Never returns.
pub(super) async fn deliver(shared: Arc<Shared>, peer: RegionName) {
    let mut waiting = Waiting::default();
    let mut scanned = None;
    loop {
        let applied = shared.region.applied_index();
        let mut pause = shared.limits.poll_interval;

        if let Some((state, exchange)) = exchange_with(&shared, &peer)
            && shared.responds(&peer)
        {
            // A returning site refuses records for a while, so waiting for the outbox would only delay the change.
            let is_returning = state.is_lost(&peer) || state.backlog(&peer).refused > 0;

            let outcome = match state.queued_changes(&peer, 0).next() {
                Some(oldest)
                    if is_returning
                        || state.has_unshipped_changes(&peer)
                        || waiting.time_of(oldest.number, &exchange) >= DELIVER_AFTER =>
                {
                    deliver_all(&shared, &state, &exchange).await
                }
                Some(_) => {
                    pause = WAITING_INTERVAL;
                    Ok(())
                }
                None => Ok(()),
            };
            let outcome = match outcome {
                Ok(()) if exchange.is_partner && !exchange.has_all_keys => {
                    queue_keys(&shared, &state, &exchange, &mut scanned).await
                }
                other => other,
            };

            if let Err(error) = outcome {
                tracing::debug!(%peer, %error, "failed to deliver changes to the peer");
                sleep(shared.limits.poll_interval).await;
            }
        }
        await_entry_after(&shared, applied, pause).await;
    }
}

/// Leaves the changes that `peer` does not take with the other members. Never returns.
pub(super) async fn leave(shared: Arc<Shared>, peer: RegionName) {
    let mut waiting = Waiting::default();
    let mut compaction = JoinSet::new();
    // An earlier leader may have left any amount.
    let mut left_bytes = BYTES_PER_COMPACTION;
    loop {
        let applied = shared.region.applied_index();
        let mut pause = shared.limits.poll_interval;

        let exchange = exchange_with(&shared, &peer);
        match exchange.and_then(|(state, row)| Some((state.oldest_unshared_change(&peer)?, state, row))) {
            None => drop(shared.partners.update(&peer, |row| row.unshared_since = None)),
            Some((oldest, _, exchange))
                if shared.responds(&peer) && waiting.time_of(oldest, &exchange) < LEAVE_AFTER =>
            {
                pause = WAITING_INTERVAL;
            }
            Some((_, state, exchange)) => {
                let outcome = leave_all(&shared, &state, &exchange).await;
                shared.partners.update(&peer, |row| {
                    let since = row.unshared_since.unwrap_or_else(Instant::now);
                    row.unshared_since = outcome.is_err().then_some(since);
                });

                match outcome {
                    Ok(bytes) => {
                        left_bytes += bytes;
                        compaction.try_join_next();
                        if left_bytes >= BYTES_PER_COMPACTION && compaction.is_empty() {
                            left_bytes = 0;
                            compaction.spawn(compact(Arc::clone(&shared), state, exchange));
                        }
                    }
                    Err(error) => {
                        tracing::debug!(%peer, %error, "failed to leave changes for the peer with a majority");
                        sleep(shared.limits.poll_interval).await;
                    }
                }
            }
        }
        await_entry_after(&shared, applied, pause).await;
    }
}

fn exchange_with(shared: &Shared, peer: &RegionName) -> Option<(Arc<State>, Arc<Exchange>)> {
    let state = leading_state(shared)?;
    let exchange = Arc::clone(state.exchange(peer)?);
    Some((state, exchange))
}

/// Waits until the leader has applied another log entry, but for no longer than `pause`.
async fn await_entry_after(shared: &Shared, applied: u64, pause: Duration) {
    let deadline = Instant::now() + pause;
    if shared.region.leads() {
        drop(shared.region.state_at(applied + 1, deadline).await);
    }
    if shared.region.applied_index() == applied || !shared.region.leads() {
        sleep_until(deadline).await;
    }
}

/// Queues the next keys and grants that are older than the exchange. `scanned` is the last of them so far.
async fn queue_keys(
    shared: &Shared,
    state: &Arc<State>,
    exchange: &Exchange,
    scanned: &mut Option<(Incarnation, RecordId)>,
) -> Result<(), ReplicationError> {
    let incarnation = exchange.incarnation;
    let after = scanned
        .filter(|(of, _)| *of == incarnation)
        .map(|(_, record)| record);

    let state = Arc::clone(state);
    let records: Vec<RecordId> =
        blocking(move || Ok(state.regional_records(after).take(KEYS_PER_COMMAND).collect())).await?;
    let is_last = records.len() < KEYS_PER_COMMAND;
    let last = records
        .last()
        .filter(|_| !is_last)
        .map(|record| (incarnation, *record));

    let command = QueueKeys {
        peer: exchange.peer.clone(),
        incarnation,
        records,
        is_last,
    };
    commit(shared, Command::QueueKeys(command)).await?;
    *scanned = last;
    Ok(())
}

/// Sends the peer its whole queue. Progress counts only at the end, because a subject that has changed twice
/// comes with its later number.
async fn deliver_all(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    exchange: &Exchange,
) -> Result<(), ReplicationError> {
    let peer = peer_of(state, exchange)?;
    let mut after = 0;
    while let Some(parcel) = next_parcel(shared, state, &peer, after).await? {
        after = parcel.through;
        send(shared, &peer, &Arc::new(parcel)).await?;
    }
    record(shared, exchange, after, None).await
}

/// Leaves the unshared changes with a majority, and returns their counted size.
async fn leave_all(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    exchange: &Exchange,
) -> Result<usize, ReplicationError> {
    let (through, bytes) = leave_from(shared, state, exchange, state.shared_through(exchange)).await?;
    record(shared, exchange, through, Some(state.newest_resolution_number())).await?;
    Ok(bytes)
}

/// Leaves the whole queue again, in a few large parcels that replace the many small ones. All changes in `state` must have
/// been left, because a subject that has changed twice is missing from the parcel that replaces its first one.
async fn compact(shared: Arc<Shared>, state: Arc<State>, exchange: Arc<Exchange>) {
    if !state.has_left_changes_for(&exchange.peer) {
        return;
    }
    if let Err(error) = leave_from(&shared, &state, &exchange, exchange.delivered).await {
        tracing::debug!(peer = %exchange.peer, %error, "failed to compact the changes that were left for the peer");
    }
}

/// Returns the number of the last change, and the counted size of the parcels.
async fn leave_from(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    exchange: &Exchange,
    mut after: u64,
) -> Result<(u64, usize), ReplicationError> {
    let no_majority = || ReplicationError::Call("too few members of the council respond".to_owned());
    let peer = peer_of(state, exchange)?;
    let holders: Vec<_> = holders(shared, state, &peer.name).cloned().collect();
    if !state.is_majority_with(holders.len()) {
        return Err(no_majority());
    }

    let mut bytes = 0;
    while let Some(parcel) = next_parcel(shared, state, &peer, after).await? {
        after = parcel.through;
        bytes += parcel.bytes.len().max(COUNTED_BYTES_MIN);
        let parcel = Arc::new(parcel);

        let mut calls = JoinSet::new();
        for holder in &holders {
            let (shared, holder, parcel) = (Arc::clone(shared), Arc::clone(holder), Arc::clone(&parcel));
            calls.spawn(async move { send(&shared, &holder, &parcel).await });
        }

        let (mut stored, mut failure) = (0, no_majority());
        while !state.is_majority_with(stored) {
            match calls.join_next().await {
                Some(Ok(Ok(()))) => stored += 1,
                Some(Ok(Err(error))) => failure = error,
                Some(Err(_)) => {}
                None => return Err(failure),
            }
        }
    }
    Ok((after, bytes))
}

fn peer_of(state: &State, exchange: &Exchange) -> Result<Arc<PeerRegion>, ReplicationError> {
    let peer = state.peer(&exchange.peer).cloned();
    peer.ok_or_else(|| ReplicationError::Dial("the peer is not paired".to_owned()))
}

async fn next_parcel(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    peer: &Arc<PeerRegion>,
    after: u64,
) -> Result<Option<HeldParcel>, ReplicationError> {
    if state.queued_changes(&peer.name, after).next().is_none() {
        return Ok(None);
    }
    let (shared, state, peer) = (Arc::clone(shared), Arc::clone(state), Arc::clone(peer));
    blocking(move || pack(&shared, &state, &peer, after)).await
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ReplicationError> + Send + 'static,
) -> Result<T, ReplicationError> {
    let outcome = tokio::task::spawn_blocking(work).await;
    outcome.map_err(|_| ReplicationError::Region("the task that handles a parcel failed".to_owned()))?
}

/// Sends a parcel to its recipient, or to a member that is to hold it.
async fn send(shared: &Shared, peer: &PeerRegion, parcel: &Arc<HeldParcel>) -> Result<(), ReplicationError> {
    let request = &Route::between(&*shared.own_region()?, peer).address(pb::ParcelRequest {
        parcel: encode_row(&Row::HeldParcel(Arc::clone(parcel))),
        ..Default::default()
    });

    let is_recipient = peer.name == parcel.to;
    let timeout = shared.limits.call_timeout + transfer_time(parcel.bytes.len());
    Box::pin(call_promptly(shared, peer, timeout, |mut client| async move {
        if is_recipient {
            client.deliver_parcel(request.clone()).await
        } else {
            client.hold_parcel(request.clone()).await
        }
    }))
    .await
    .map(drop)
}

async fn record(
    shared: &Shared,
    exchange: &Exchange,
    through: u64,
    left_under: Option<u64>,
) -> Result<(), ReplicationError> {
    let command = RecordParcels {
        peer: exchange.peer.clone(),
        incarnation: exchange.incarnation,
        through,
        left_under,
    };
    commit(shared, Command::RecordParcels(command)).await
}

pub(super) async fn commit(shared: &Shared, command: Command) -> Result<(), ReplicationError> {
    let outcome = propose(shared, command, Instant::now() + shared.limits.region_timeout).await;
    outcome
        .map(drop)
        .map_err(|error| ReplicationError::Region(error.to_string()))
}
