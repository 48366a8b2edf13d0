//! The commands with which a leader maintains the queues for its peers.

use crate::commands::Outcome;
use crate::model::multi_region::RecordId;
use crate::model::parcels::{ChangeKind, Exchange, QueueKeys, RecordParcels, SetRecipients};
use crate::model::peer_keys::PeerKey;
use crate::model::rows::{Row, RowKey};
use crate::multi_region::parcel_queue::{end_exchange, queue};
use crate::rules::region::current_region;
use crate::vocabulary::{Incarnation, RegionName};
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Far more changes than a region can queue in a millisecond.
const CHANGES_PER_MILLISECOND_MAX: u64 = 10_000;

/// Starts, restarts or ends the queueing for each site.
pub(crate) fn set_recipients(state: &State, command: &SetRecipients) -> Outcome {
    let mut changes = Changes::none();
    for former in state.exchanges().filter(|row| !command.sites.contains(&row.peer)) {
        end_exchange(state, &mut changes, &former.peer);
    }
    for peer in &command.sites {
        let mut row = current_exchange(state, peer)?;
        row.is_partner = command.partners.contains(peer);

        // A former partner would refuse a parcel with more than shipments.
        if !row.is_partner {
            row.has_all_keys = false;
            let queued = state.queued_changes(peer, 0);
            for change in queued.filter(|change| change.kind != ChangeKind::Shipped) {
                changes.remove(RowKey::QueuedChange(peer.clone(), change.kind, change.record));
            }
        }
        changes.put(Row::Exchange(Arc::new(row)));
    }
    Ok((Reply::Done, changes))
}

/// Returns the row for the present incarnations of both regions. After a restore, the queue stays, but no member is known
/// to have any of it.
pub(crate) fn current_exchange(state: &State, peer: &RegionName) -> Result<Exchange, KmsError> {
    if let Some(row) = state.exchange(peer) {
        return Ok(Exchange::clone(row));
    }

    let site = state.site(peer);
    let site = site.ok_or_else(|| KmsError::RegionNotPaired(peer.clone()))?;

    // The peer may remember the numbers of an earlier exchange, and would skip the changes that reused them.
    let unused = state.log_time().0.saturating_mul(CHANGES_PER_MILLISECOND_MAX);
    let former = state.exchanges.get(peer);
    Ok(Exchange {
        peer: peer.clone(),
        incarnation: site.incarnation,
        own_incarnation: current_region(state)?.incarnation,
        is_partner: former.is_some_and(|row| row.is_partner),
        has_all_keys: false,
        newest: former.map_or(0, |row| row.newest).max(unused),
        newest_index: 0,
        delivered: 0,
        delivered_request: 0,
        left: 0,
        left_under: 0,
        received: 0,
        has_received_all: false,
    })
}

/// Queues keys and grants for a new partner.
pub(crate) fn queue_keys(state: &State, command: &QueueKeys) -> Outcome {
    let mut row = exchange_with(state, &command.peer, command.incarnation)?;
    row.has_all_keys |= command.is_last;

    let mut changes = Changes::none();
    changes.put(Row::Exchange(Arc::new(row)));
    for record in &command.records {
        queue(state, &mut changes, &command.peer, ChangeKind::Regional, *record);
    }
    Ok((Reply::Done, changes))
}

/// Records that a majority holds changes, or removes those that the peer has.
pub(crate) fn record_parcels(state: &State, command: &RecordParcels) -> Outcome {
    let peer = &command.peer;
    let mut row = exchange_with(state, peer, command.incarnation)?;
    let through = command.through.min(row.newest);
    let mut changes = Changes::none();

    if let Some(resolution) = command.left_under {
        (row.left, row.left_under) = (through, resolution);
        changes.put(Row::Exchange(Arc::new(row)));
        return Ok((Reply::Done, changes));
    }

    let delivered = state.queued_changes(peer, 0);
    for change in delivered.take_while(|change| change.number <= through) {
        changes.remove(RowKey::QueuedChange(peer.clone(), change.kind, change.record));
        if matches!(change.record, RecordId::Key(_)) {
            row.delivered_request = row.delivered_request.max(change.requested);
        }

        // The partner has now made the change to its own copy, and reports the result.
        if let (ChangeKind::ForLostRegion, RecordId::Key(key)) = (change.kind, change.record)
            && let Some(settings) = state.peer_key(peer, &key)
        {
            let settings = settings.into_owned();
            changes.put(Row::PeerKey(Arc::new(PeerKey {
                change: None,
                ..settings
            })));
        }
    }

    row.delivered = row.delivered.max(through);
    changes.put(Row::Exchange(Arc::new(row)));
    Ok((Reply::Done, changes))
}

fn exchange_with(state: &State, peer: &RegionName, incarnation: Incarnation) -> Result<Exchange, KmsError> {
    let row = state.exchange(peer).filter(|row| row.incarnation == incarnation);
    row.map(|row| Exchange::clone(row))
        .ok_or_else(|| KmsError::RegionNotPaired(peer.clone()))
}
