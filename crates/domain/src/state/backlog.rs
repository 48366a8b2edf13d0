//! Summarizes each peer's outbox, which has a row for every key after a failover.

use super::State;
use super::indexes::decrement;
use crate::model::key::KeyName;
use crate::model::multi_region::RecordId;
use crate::model::rows::OutboxRow;
use crate::vocabulary::{RegionName, Timestamp};
use imbl::OrdMap;
use std::sync::Arc;

/// A summary of the records that a peer has yet to acknowledge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of rows in the peer's outbox.
    pub records: u64,
    /// How many of them the peer has refused.
    pub refused: u64,
    /// The log time at which the oldest was queued.
    pub oldest: Option<Timestamp>,
    /// The earliest log time at which a refused record is due again. A caller that waits for it must ensure that a
    /// pulse advances log time.
    pub next_retry: Option<Timestamp>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Tally {
    records: u64,
    refused: u64,
    records_by_age: OrdMap<Timestamp, u64>,
    refused_by_retry: OrdMap<Timestamp, u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BacklogIndex(OrdMap<RegionName, Tally>);

impl BacklogIndex {
    pub(super) fn insert(&mut self, row: &OutboxRow) {
        let tally = self.0.entry(row.peer.clone()).or_default();
        tally.records += 1;
        *tally.records_by_age.entry(row.since).or_insert(0) += 1;

        if let Some(refusal) = &row.refusal {
            tally.refused += 1;
            *tally.refused_by_retry.entry(refusal.retry_after).or_insert(0) += 1;
        }
    }

    pub(super) fn remove(&mut self, row: &OutboxRow) {
        let tally = self.0.entry(row.peer.clone()).or_default();
        tally.records = tally.records.saturating_sub(1);
        decrement(&mut tally.records_by_age, &row.since);

        if let Some(refusal) = &row.refusal {
            tally.refused = tally.refused.saturating_sub(1);
            decrement(&mut tally.refused_by_retry, &refusal.retry_after);
        }

        if tally.records == 0 {
            self.0.remove(&row.peer);
        }
    }
}

impl State {
    /// Summarizes a peer's outbox without scanning it.
    pub fn backlog(&self, peer: &RegionName) -> Backlog {
        let Some(tally) = self.derived.backlogs.0.get(peer) else {
            return Backlog::default();
        };

        Backlog {
            records: tally.records,
            refused: tally.refused,
            oldest: tally.records_by_age.keys().next().copied(),
            next_retry: tally.refused_by_retry.keys().next().copied(),
        }
    }

    /// A peer's outbox entries for identities and grants, in record order.
    pub fn outbox_after_keys(&self, peer: &RegionName) -> impl Iterator<Item = &Arc<OutboxRow>> {
        self.outbox_of(peer, Some(RecordId::Key(KeyName::LAST)))
    }
}
