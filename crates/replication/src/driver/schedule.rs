//! Chooses which records to ship to one peer next. The outbox in the state is authoritative,
//! so losing this in-memory schedule only costs time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::multi_region::{RecordId, RecordStamp};
use kms_domain::multi_region;
use kms_domain::vocabulary::{GrantId, RegionName, Timestamp};
use tokio::time::Instant;

use super::back_off::BackOff;
use super::board::Failure;

/// Maximum records queued per outbox scan. The rest are found by the next scan.
const QUEUE_KEYS_MAX: usize = 65_536;

/// Maximum live grants among them. A revocation must not wait while all the grants of a key are copied.
const QUEUE_GRANTS_MAX: usize = 512;

/// Maximum identities and grants that are added to a full queue. They may be revocations, which must not wait until
/// every key has been shipped after a failover.
const QUEUE_OTHERS_MAX: usize = 4_096;

/// Maximum records that wait to overtake the queue. Further ones keep their place in the outbox.
pub(super) const FIRST_RECORDS_MAX: usize = 4_096;

/// The next scan waits a millisecond for each such number of records that the last one did not find due.
const SKIPPED_RECORDS_PER_MS: u64 = 1_000;

/// Maximum concurrent shipments of one key. With only one, a change would wait for the previous receipt, and
/// its caller for two round trips. With more, one busy key could occupy every request.
const FLIGHTS_PER_KEY_MAX: usize = 2;

/// Which version of a record was shipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Version {
    /// A key's version.
    Stamp(RecordStamp),
    /// An identity's version.
    Revision(u64),
    /// The last id of a range of ended grants, or `None` for a live grant.
    LastGrant(Option<GrantId>),
}

/// The outcome of trying to ship a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RecordResult {
    /// Nothing is left to ship.
    Settled,
    /// More is left to ship, and this attempt made progress.
    Progressed,
    /// More is left to ship, and shipping this version made no progress.
    Stuck(Option<Version>),
    /// The record could not be shipped, or its receipt could not be recorded.
    Failed(String),
    /// The record was not sent, or the whole call failed.
    Untried,
}

/// One peer's records that are queued, in flight or backing off.
pub(crate) struct Schedule {
    queue: VecDeque<RecordId>,
    /// The records that callers may be waiting for, oldest first.
    first: VecDeque<RecordId>,
    in_flight: BTreeMap<RecordId, Flights>,
    pauses: BTreeMap<RecordId, Pause>,
    back_off: (Duration, Duration),
    /// The end of the pause after a scan of a large outbox.
    next_scan: Option<Instant>,
    /// Whether a scan waits for that pause. Otherwise its end is no reason to scan again.
    is_scan_postponed: bool,
    /// Whether log time stands still, so that the back-off after a refusal would never end. The back-off in
    /// `pauses` then applies alone.
    pub(crate) is_log_time_stopped: bool,
}

/// One record's shipments in flight.
#[derive(Default)]
struct Flights {
    count: usize,
    /// The version of the newest shipment, if the record is a key.
    stamp: Option<RecordStamp>,
}

/// The back-off state of one record.
struct Pause {
    until: Instant,
    back_off: BackOff,
    version: Option<Version>,
    failure: Option<Failure>,
}

impl Schedule {
    pub(crate) fn new(back_off: (Duration, Duration)) -> Self {
        Self {
            queue: VecDeque::new(),
            first: VecDeque::new(),
            in_flight: BTreeMap::new(),
            pauses: BTreeMap::new(),
            back_off,
            next_scan: None,
            is_scan_postponed: false,
            is_log_time_stopped: false,
        }
    }

    /// Returns up to `keys_max` records that are due for `peer` and whose current version is not in flight,
    /// and marks them as in flight.
    pub(crate) fn take(
        &mut self,
        state: &State,
        peer: &RegionName,
        now: Instant,
        keys_max: usize,
    ) -> Vec<RecordId> {
        self.is_scan_postponed = self.queue.is_empty() && self.next_scan.is_some_and(|at| at > now);
        if self.queue.is_empty() && !self.is_scan_postponed {
            self.refill(state, peer, now);
        }

        // Callers' records get only half of a batch, because the queue may have revocations too.
        let mut taken = Vec::new();
        while taken.len() < keys_max {
            let is_callers_turn = taken.len() < keys_max.div_ceil(2) || self.queue.is_empty();
            let first = self.first.pop_front_if(|_| is_callers_turn);
            let Some(key) = first.or_else(|| self.queue.pop_front()) else {
                break;
            };

            // A record that was put back may be in the queue twice.
            if self.can_send(state, &key) {
                let flights = self.in_flight.entry(key).or_default();
                flights.count += 1;
                flights.stamp = stamp_of(state, &key);
                taken.push(key);
            }
        }
        taken
    }

    /// Whether the record is not in flight, or has a newer version and is below [`FLIGHTS_PER_KEY_MAX`]. The
    /// protocol tolerates shipments that arrive out of order.
    fn can_send(&self, state: &State, key: &RecordId) -> bool {
        let flights = self.in_flight.get(key);
        flights
            .is_none_or(|flights| flights.count < FLIGHTS_PER_KEY_MAX && stamp_of(state, key) > flights.stamp)
    }

    fn end_flight(&mut self, key: &RecordId) {
        match self.in_flight.get_mut(key) {
            Some(flights) if flights.count > 1 => flights.count -= 1,
            _ => drop(self.in_flight.remove(key)),
        }
    }

    fn refill(&mut self, state: &State, peer: &RegionName, now: Instant) {
        let until = if self.is_log_time_stopped {
            Timestamp(u64::MAX)
        } else {
            state.log_time()
        };
        let mut due: Vec<RecordId> = multi_region::due(state, peer, until)
            .take(QUEUE_KEYS_MAX)
            .collect();
        if due.len() == QUEUE_KEYS_MAX {
            due.extend(multi_region::due_after_keys(state, peer, until).take(QUEUE_OTHERS_MAX));
        }

        let skipped = state.backlog(peer).records.saturating_sub(due.len() as u64);
        let pause = Duration::from_millis(skipped / SKIPPED_RECORDS_PER_MS);
        self.next_scan = (!pause.is_zero()).then_some(now + pause);

        if !self.pauses.is_empty() {
            let still_due: BTreeSet<&RecordId> = due.iter().collect();
            self.pauses.retain(|key, _| still_due.contains(key));
        }
        let is_ready = |key: &RecordId| {
            self.can_send(state, key) && self.pauses.get(key).is_none_or(|pause| pause.until <= now)
        };
        let ready: BTreeSet<RecordId> = due.into_iter().filter(is_ready).collect();

        // Live grants sort last.
        let others = ready
            .iter()
            .filter(|record| !matches!(record, RecordId::Grant(..)))
            .count();
        self.queue
            .extend(ready.into_iter().take(others + QUEUE_GRANTS_MAX));
    }

    /// Lets records overtake the queue, if the peer still lacks them.
    pub(crate) fn put_first(&mut self, state: &State, peer: &RegionName, mut records: Vec<RecordId>) {
        records.retain(|record| multi_region::is_still_due(state, peer, record));
        self.first.extend(records);
        self.first.truncate(FIRST_RECORDS_MAX);
    }

    /// Returns unsent records to the front of the queue, in their original order.
    pub(crate) fn put_back(&mut self, keys: Vec<RecordId>) {
        for key in keys.into_iter().rev() {
            self.end_flight(&key);
            self.queue.push_front(key);
        }
    }

    /// Records the outcome for a record. `fraction` is the back-off jitter, and `at` is the timestamp to
    /// report with a failure.
    pub(crate) fn complete(
        &mut self,
        key: RecordId,
        result: RecordResult,
        now: Instant,
        at: Timestamp,
        fraction: f64,
    ) {
        self.end_flight(&key);
        match result {
            RecordResult::Settled | RecordResult::Progressed => {
                self.pauses.remove(&key);
            }
            RecordResult::Untried => {}
            RecordResult::Stuck(version) => self.hold_back_if_repeated(key, version, now, fraction),
            RecordResult::Failed(reason) => {
                let pause = self.pause(key, now);
                pause.until = now + pause.back_off.next(fraction);
                pause.failure = Some(Failure { at, reason });
            }
        }
    }

    /// Backs off only if the same version is stuck twice. A first lack of progress is normal when the record
    /// changed while it was in flight.
    fn hold_back_if_repeated(
        &mut self,
        key: RecordId,
        version: Option<Version>,
        now: Instant,
        fraction: f64,
    ) {
        let pause = self.pause(key, now);
        if pause.version == version {
            pause.until = now + pause.back_off.next(fraction);
        } else {
            pause.back_off.reset();
            pause.until = now;
            pause.version = version;
        }
        pause.failure = None;
    }

    fn pause(&mut self, key: RecordId, now: Instant) -> &mut Pause {
        let back_off = BackOff::new(self.back_off);
        self.pauses.entry(key).or_insert(Pause {
            until: now,
            back_off,
            version: None,
            failure: None,
        })
    }

    /// Returns when a postponed scan or the next back-off is due, if no record is queued. Only a scan resumes a record.
    pub(crate) fn next_resumption(&self, now: Instant) -> Option<Instant> {
        if !self.queue.is_empty() {
            return None;
        }
        if let Some(next_scan) = self.next_scan.filter(|at| self.is_scan_postponed && *at > now) {
            return Some(next_scan);
        }

        let waits = self.pauses.values().map(|pause| pause.until);
        waits.filter(|until| *until > now).min()
    }

    /// The number of records in flight.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// The records whose last attempt failed, with the failure.
    pub(crate) fn failures(&self) -> impl Iterator<Item = (&RecordId, &Failure)> {
        self.pauses
            .iter()
            .filter_map(|(key, pause)| Some((key, pause.failure.as_ref()?)))
    }
}

fn stamp_of(state: &State, record: &RecordId) -> Option<RecordStamp> {
    match record {
        RecordId::Key(name) => Some(state.key(name)?.multi_region.as_ref()?.stamp()),
        RecordId::Identity(_)
        | RecordId::EndedGrants(..)
        | RecordId::Grant(..)
        | RecordId::RemainingGrants(..) => None,
    }
}
