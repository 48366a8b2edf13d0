//! The leader's two tasks for each partner: one delivers the queued changes, and one leaves those that stay
//! undelivered with the other members. They are independent, so that a partner that hangs delays no revocation.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::model::multi_region::RecordId;
use kms_domain::model::parcels::{HeldParcel, Partnership, QueueKeys, RecordParcels};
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

/// How long a change may wait for a partner that seems to respond. The rest of a call's wait is for the other members.
const LEAVE_AFTER: Duration = Duration::from_millis(600);

/// How often a waiting change is examined.
const WAITING_INTERVAL: Duration = Duration::from_millis(50);

/// The existing keys and grants that are queued together for a new partner.
const KEYS_PER_COMMAND: usize = 512;

/// Tracks how long the changes up to some number have been waiting.
#[derive(Default)]
struct Waiting(Option<(u64, Instant)>);

impl Waiting {
    /// Returns the least time for which the change `oldest` has been queued.
    fn time_of(&mut self, oldest: u64, partnership: &Partnership) -> Duration {
        let known = self.0.filter(|(newest, _)| oldest <= *newest);
        let (_, since) = *self
            .0
            .insert(known.unwrap_or((partnership.newest, Instant::now())));
        since.elapsed()
    }
}

/// Delivers the changes for `partner` while it responds. Never returns.
pub(super) async fn deliver(shared: Arc<Shared>, partner: RegionName) {
    let mut waiting = Waiting::default();
    let mut scanned = None;
    loop {
        let applied = shared.region.applied_index();
        let mut pause = shared.limits.poll_interval;

        if let Some((state, partnership)) = exchange_with(&shared, &partner)
            && shared.responds(&partner)
        {
            let outcome = match state.queued_changes(&partner, 0).next() {
                Some(oldest)
                    if state.has_unshipped_changes(&partner)
                        || waiting.time_of(oldest.number, &partnership) >= DELIVER_AFTER =>
                {
                    deliver_all(&shared, &state, &partnership).await
                }
                Some(_) => {
                    pause = WAITING_INTERVAL;
                    Ok(())
                }
                None => Ok(()),
            };
            let outcome = match outcome {
                Ok(()) if !partnership.has_all_keys => {
                    queue_keys(&shared, &state, &partnership, &mut scanned).await
                }
                other => other,
            };

            if let Err(error) = outcome {
                tracing::debug!(%partner, %error, "failed to deliver changes to the partner");
                sleep(shared.limits.poll_interval).await;
            }
        }
        await_entry_after(&shared, applied, pause).await;
    }
}

/// Leaves the changes that `partner` does not take with the other members. Never returns.
pub(super) async fn leave(shared: Arc<Shared>, partner: RegionName) {
    let mut waiting = Waiting::default();
    loop {
        let applied = shared.region.applied_index();
        let mut pause = shared.limits.poll_interval;

        let exchange = exchange_with(&shared, &partner);
        match exchange.and_then(|(state, row)| Some((state.oldest_unshared_change(&partner)?, state, row))) {
            None => drop(shared.partners.update(&partner, |row| row.unshared_since = None)),
            Some((oldest, _, partnership))
                if shared.responds(&partner) && waiting.time_of(oldest, &partnership) < LEAVE_AFTER =>
            {
                pause = WAITING_INTERVAL;
            }
            Some((_, state, partnership)) => {
                let outcome = leave_all(&shared, &state, &partnership).await;
                shared.partners.update(&partner, |row| {
                    let since = row.unshared_since.unwrap_or_else(Instant::now);
                    row.unshared_since = outcome.is_err().then_some(since);
                });

                if let Err(error) = outcome {
                    tracing::debug!(%partner, %error, "failed to leave changes for the partner with a majority");
                    sleep(shared.limits.poll_interval).await;
                }
            }
        }
        await_entry_after(&shared, applied, pause).await;
    }
}

fn exchange_with(shared: &Shared, partner: &RegionName) -> Option<(Arc<State>, Arc<Partnership>)> {
    let state = leading_state(shared)?;
    let partnership = Arc::clone(state.partnership(partner)?);
    Some((state, partnership))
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

/// Queues the next keys and grants that are older than the partnership. `scanned` is the last of them so far.
async fn queue_keys(
    shared: &Shared,
    state: &Arc<State>,
    partnership: &Partnership,
    scanned: &mut Option<(Incarnation, RecordId)>,
) -> Result<(), ReplicationError> {
    let incarnation = partnership.incarnation;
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
        partner: partnership.partner.clone(),
        incarnation,
        records,
        is_last,
    };
    commit(shared, Command::QueueKeys(command)).await?;
    *scanned = last;
    Ok(())
}

/// Sends the partner its whole queue. Progress counts only at the end, because a subject that has changed twice
/// comes with its later number.
async fn deliver_all(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    partnership: &Partnership,
) -> Result<(), ReplicationError> {
    let partner = peer_of(state, partnership)?;
    let mut after = 0;
    while let Some(parcel) = next_parcel(shared, state, &partner, after).await? {
        after = parcel.through;
        send(shared, &partner, &Arc::new(parcel)).await?;
    }
    record(shared, partnership, after, None).await
}

/// Leaves the unshared changes with a majority. A full member gets the whole queue again, which replaces the many small
/// parcels that it has with a few large ones.
async fn leave_all(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    partnership: &Partnership,
) -> Result<(), ReplicationError> {
    let shared_through = state.shared_through(partnership);
    let through = match leave_from(shared, state, partnership, shared_through).await {
        Err(ReplicationError::NoRoom) if shared_through > partnership.delivered => {
            leave_from(shared, state, partnership, partnership.delivered).await?
        }
        outcome => outcome?,
    };
    record(
        shared,
        partnership,
        through,
        Some(state.newest_resolution_number()),
    )
    .await
}

/// Returns the number of the last change.
async fn leave_from(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    partnership: &Partnership,
    mut after: u64,
) -> Result<u64, ReplicationError> {
    let no_majority = || ReplicationError::Call("too few members of the council respond".to_owned());
    let partner = peer_of(state, partnership)?;
    let holders: Vec<_> = holders(shared, state, &partner.name).cloned().collect();
    if !state.is_majority_with(holders.len()) {
        return Err(no_majority());
    }

    while let Some(parcel) = next_parcel(shared, state, &partner, after).await? {
        after = parcel.through;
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
                Some(Ok(Err(error))) if failure != ReplicationError::NoRoom => failure = error,
                Some(_) => {}
                None => return Err(failure),
            }
        }
    }
    Ok(after)
}

fn peer_of(state: &State, partnership: &Partnership) -> Result<Arc<PeerRegion>, ReplicationError> {
    let peer = state.peer(&partnership.partner).cloned();
    peer.ok_or_else(|| ReplicationError::Dial("the partner is not paired".to_owned()))
}

async fn next_parcel(
    shared: &Arc<Shared>,
    state: &Arc<State>,
    partner: &Arc<PeerRegion>,
    after: u64,
) -> Result<Option<HeldParcel>, ReplicationError> {
    if state.queued_changes(&partner.name, after).next().is_none() {
        return Ok(None);
    }
    let (shared, state, partner) = (Arc::clone(shared), Arc::clone(state), Arc::clone(partner));
    blocking(move || pack(&shared, &state, &partner, after)).await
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
    let response = Box::pin(call_promptly(shared, peer, timeout, |mut client| async move {
        if is_recipient {
            client.deliver_parcel(request.clone()).await
        } else {
            client.hold_parcel(request.clone()).await
        }
    }))
    .await?;

    if response.is_full {
        return Err(ReplicationError::NoRoom);
    }
    Ok(())
}

async fn record(
    shared: &Shared,
    partnership: &Partnership,
    through: u64,
    left_under: Option<u64>,
) -> Result<(), ReplicationError> {
    let command = RecordParcels {
        partner: partnership.partner.clone(),
        incarnation: partnership.incarnation,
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
