//! The outbox: the records that each peer has yet to acknowledge, and the back-off after a refusal.

use super::grants::queue::waits_for_key;
use crate::model::identity::IdentityId;
use crate::model::multi_region::{RecordId, Tombstone};
use crate::model::protocol_text::StoredReason;
use crate::model::rows::{OutboxRow, Refusal, Row, RowKey};
use crate::vocabulary::{RegionName, Timestamp};
use crate::{Changes, Command, Effect, Proposal, State};
use std::sync::Arc;

/// The back-off after the first refusal, in milliseconds of log time. It doubles with each further refusal.
const BACK_OFF_FIRST_MS: u64 = 1_000;

/// The longest back-off, in milliseconds of log time.
const BACK_OFF_MAX_MS: u64 = 300_000;

/// The length from which an outbox would keep a caller waiting noticeably.
const LONG_OUTBOX_RECORDS: u64 = 1_000;

/// Queues `record` for `peer`, and wakes the leader's shipping task.
///
/// An existing outbox row keeps its timestamp, so that the reported lag is correct. Its refusal is cleared,
/// because that concerned an older version of the record.
pub(crate) fn mark_dirty(state: &State, changes: &mut Changes, peer: &RegionName, record: RecordId) {
    let row_key = RowKey::Outbox(peer.clone(), record);
    let since = match changes.pending(&row_key) {
        Some(Some(Row::Outbox(row))) => row.since,
        Some(_) => state.log_time(),
        None => state
            .outbox_row(peer, &record)
            .map_or(state.log_time(), |row| row.since),
    };
    changes.put(Row::Outbox(Arc::new(OutboxRow {
        peer: peer.clone(),
        record,
        since,
        refusal: None,
    })));
    changes.effect(Effect::Ship { peer: peer.clone() });
}

/// Runs after every command. Lets the records for which a caller may be waiting overtake those of a failover.
pub(crate) fn ship_awaited_first(state: &State, proposal: &Proposal, changes: &mut Changes) {
    let named_key = match &proposal.command {
        // The leader takes over keys in batches, and a single one is what a caller has named.
        Command::SettleLoss(settle) if let [key] = settle.keys[..] => Some(RecordId::Key(key)),
        Command::BeginHandovers(_) => return,
        _ if proposal.principal.is_some() => None,
        _ => return,
    };

    for peer in state.sites() {
        if state.backlog(&peer.name).records < LONG_OUTBOX_RECORDS {
            continue;
        }

        let written = changes.outbox_records(&peer.name).into_iter();
        let queued = written.filter_map(|(record, is_due)| is_due.then_some(record));
        for record in queued.chain(named_key) {
            let peer = peer.name.clone();
            changes.effect(Effect::ShipFirst { peer, record });
        }
    }
}

/// Stores a refusal and its back-off in the outbox row. The record stays queued, and is shipped again after
/// the back-off.
pub(crate) fn push_back(
    state: &State,
    peer: &RegionName,
    record: &RecordId,
    reason: StoredReason,
    changes: &mut Changes,
) {
    let Some(row) = state.outbox_row(peer, record) else {
        return;
    };
    let count = row.refusal.as_ref().map_or(0, |r| r.count).saturating_add(1);
    let doublings = count.saturating_sub(1).min(16);
    let back_off_ms = (BACK_OFF_FIRST_MS << doublings).min(BACK_OFF_MAX_MS);
    changes.put(Row::Outbox(Arc::new(OutboxRow {
        refusal: Some(Box::new(Refusal {
            reason,
            count,
            retry_after: state.log_time().plus_ms(back_off_ms),
        })),
        ..(**row).clone()
    })));
}

/// The records to ship to `peer` at the log time `now`.
///
/// First come the outbox rows whose back-off has ended, in the order of [`RecordId`]. An access key waits
/// until the peer has acknowledged its account, and a grant waits for its key. Then come the deleted replicas
/// that must be reported to this peer.
pub fn due<'a>(
    state: &'a State,
    peer: &'a RegionName,
    now: Timestamp,
) -> impl Iterator<Item = RecordId> + use<'a> {
    let ended = state
        .unreported_tombstones()
        .filter(move |t| must_report(state, t, peer))
        .map(|t| RecordId::Key(t.key));
    due_among(state, state.outbox_of(peer, None), now).chain(ended)
}

/// The identities and grants among the [`due`] records.
pub fn due_after_keys<'a>(
    state: &'a State,
    peer: &'a RegionName,
    now: Timestamp,
) -> impl Iterator<Item = RecordId> + use<'a> {
    due_among(state, state.outbox_after_keys(peer), now)
}

/// Whether a record that was [`due`] still is, or will be after its back-off.
pub fn is_still_due(state: &State, peer: &RegionName, record: &RecordId) -> bool {
    let tombstone = match record {
        RecordId::Key(name) => state.tombstone(name),
        _ => None,
    };
    let row = state.outbox_row(peer, record);

    row.is_some_and(|row| !waits_for_other_record(state, row))
        || tombstone.is_some_and(|tombstone| must_report(state, tombstone, peer))
}

fn due_among<'a>(
    state: &'a State,
    rows: impl Iterator<Item = &'a Arc<OutboxRow>>,
    now: Timestamp,
) -> impl Iterator<Item = RecordId> {
    rows.take_while(|row| !matches!(row.record, RecordId::RemainingGrants(..)))
        .filter(move |row| row.refusal.as_ref().is_none_or(|r| r.retry_after <= now))
        .filter(move |row| !waits_for_other_record(state, row))
        .map(|row| row.record)
}

fn must_report(state: &State, tombstone: &Tombstone, peer: &RegionName) -> bool {
    tombstone.report_to.as_ref() == Some(peer) && state.key(&tombstone.key).is_none()
}

/// Whether the peer must acknowledge another record first.
pub(crate) fn waits_for_other_record(state: &State, row: &OutboxRow) -> bool {
    waits_for_account(state, &row.peer, &row.record) || waits_for_key(state, row)
}

fn waits_for_account(state: &State, peer: &RegionName, record: &RecordId) -> bool {
    let RecordId::Identity(IdentityId::AccessKey(id)) = record else {
        return false;
    };
    state.access_key(id).is_some_and(|row| {
        let account = IdentityId::Account(row.principal.account());
        state.outbox_row(peer, &account.into()).is_some()
    })
}
