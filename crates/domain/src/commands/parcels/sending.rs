//! The commands with which a leader maintains the queues for its partners.

use crate::commands::Outcome;
use crate::model::multi_region::RecordId;
use crate::model::parcels::{ChangeKind, Partnership, QueueKeys, RecordParcels, SetPartners};
use crate::model::peer_keys::PeerKey;
use crate::model::rows::{Row, RowKey};
use crate::multi_region::partner_queue::{end_partnership, queue};
use crate::rules::region::current_region;
use crate::vocabulary::{Incarnation, RegionName};
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Far more changes than a region can queue in a millisecond.
const CHANGES_PER_MILLISECOND_MAX: u64 = 10_000;

/// Starts, restarts or ends the queueing for each site.
pub(crate) fn set_partners(state: &State, command: &SetPartners) -> Outcome {
    let mut changes = Changes::none();
    for former in state
        .partnerships()
        .filter(|row| !command.partners.contains(&row.partner))
    {
        end_partnership(state, &mut changes, &former.partner);
    }
    for partner in &command.partners {
        changes.put(Row::Partnership(Arc::new(current_partnership(state, partner)?)));
    }
    Ok((Reply::Done, changes))
}

/// Returns the row for the present incarnations of both regions. After a restore, the queue stays, but no member is known
/// to have any of it.
pub(super) fn current_partnership(state: &State, partner: &RegionName) -> Result<Partnership, KmsError> {
    if let Some(row) = state.partnership(partner) {
        return Ok(Partnership::clone(row));
    }

    let site = state.site(partner);
    let site = site.ok_or_else(|| KmsError::RegionNotPaired(partner.clone()))?;

    // The partner may remember the numbers of an earlier partnership, and would skip the changes that reused them.
    let unused = state.log_time().0.saturating_mul(CHANGES_PER_MILLISECOND_MAX);
    Ok(Partnership {
        partner: partner.clone(),
        incarnation: site.incarnation,
        own_incarnation: current_region(state)?.incarnation,
        has_all_keys: false,
        newest: state
            .partnerships
            .get(partner)
            .map_or(0, |row| row.newest)
            .max(unused),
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
    let mut row = partnership_with(state, &command.partner, command.incarnation)?;
    row.has_all_keys |= command.is_last;

    let mut changes = Changes::none();
    changes.put(Row::Partnership(Arc::new(row)));
    for record in &command.records {
        queue(
            state,
            &mut changes,
            &command.partner,
            ChangeKind::Regional,
            *record,
        );
    }
    Ok((Reply::Done, changes))
}

/// Records that a majority holds changes, or removes those that the partner has.
pub(crate) fn record_parcels(state: &State, command: &RecordParcels) -> Outcome {
    let partner = &command.partner;
    let mut row = partnership_with(state, partner, command.incarnation)?;
    let through = command.through.min(row.newest);
    let mut changes = Changes::none();

    if let Some(resolution) = command.left_under {
        (row.left, row.left_under) = (through, resolution);
        changes.put(Row::Partnership(Arc::new(row)));
        return Ok((Reply::Done, changes));
    }

    let delivered = state.queued_changes(partner, 0);
    for change in delivered.take_while(|change| change.number <= through) {
        changes.remove(RowKey::QueuedChange(partner.clone(), change.kind, change.record));
        if matches!(change.record, RecordId::Key(_)) {
            row.delivered_request = row.delivered_request.max(change.requested);
        }

        // The partner has now made the change to its own copy, and reports the result.
        if let (ChangeKind::ForLostRegion, RecordId::Key(key)) = (change.kind, change.record)
            && let Some(settings) = state.peer_key(partner, &key)
        {
            let settings = settings.into_owned();
            changes.put(Row::PeerKey(Arc::new(PeerKey {
                change: None,
                ..settings
            })));
        }
    }

    row.delivered = row.delivered.max(through);
    changes.put(Row::Partnership(Arc::new(row)));
    Ok((Reply::Done, changes))
}

fn partnership_with(
    state: &State,
    partner: &RegionName,
    incarnation: Incarnation,
) -> Result<Partnership, KmsError> {
    let row = state
        .partnership(partner)
        .filter(|row| row.incarnation == incarnation);
    row.map(|row| Partnership::clone(row))
        .ok_or_else(|| KmsError::RegionNotPaired(partner.clone()))
}
