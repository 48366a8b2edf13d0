//! The task that ships records to one peer region while this node leads and the region is paired.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{RegionName, Timestamp};
use tokio::sync::Notify;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Shared;
use super::back_off::BackOff;
use super::board::{Entry, Failure, RECORD_FAILURES_MAX};
use super::connection::Connections;
use super::lag::LagSample;
use super::schedule::{FIRST_RECORDS_MAX, RecordResult, Schedule};
use super::sending::{BatchResult, send_batch};
use super::window::Window;
use crate::ReplicationError;
use crate::peer_metrics::PeerMetrics;

/// Log time that is further from the clock than this is not advancing.
const LOG_TIME_OFFSET_MS_MAX: u64 = 60_000;

/// How long refused records are still retried quickly once log time advances again. Each quick retry has doubled their
/// stored back-off, so they would otherwise wait for minutes after a short fault.
const RETRIES_AFTER_STOP: Duration = Duration::from_secs(30);

/// What the state machine's effects tell a peer's task.
#[derive(Default)]
pub(super) struct Inbox {
    changed: Notify,
    /// The records to ship first.
    first: Mutex<Vec<RecordId>>,
}

impl Inbox {
    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    pub(super) fn ship_first(&self, record: RecordId) {
        let mut first = self.first.lock().unwrap_or_else(PoisonError::into_inner);
        if first.len() < FIRST_RECORDS_MAX {
            first.push(record);
        }
        self.wake();
    }

    fn take_first(&self) -> Vec<RecordId> {
        std::mem::take(&mut self.first.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

pub(super) struct PeerTask {
    shared: Arc<Shared>,
    region: RegionName,
    wake: Arc<Inbox>,
    schedule: Schedule,
    batches: JoinSet<BatchResult>,
    keys_of_batches: HashMap<Id, Vec<RecordId>>,
    connections: Connections,
    window: Window,
    lag: LagSample,
    back_off: BackOff,
    not_before: Instant,
    /// The peer's recovery count when the back-off was last reset.
    recoveries: u64,
    entry: Entry,
    counted_at: Option<Instant>,
    /// When log time was last found not to advance.
    log_time_stopped_at: Option<Instant>,
}

impl PeerTask {
    pub(super) fn new(shared: Arc<Shared>, region: RegionName, wake: Arc<Inbox>) -> Self {
        let back_off = shared.limits.back_off;
        Self {
            entry: Entry::new(region.clone()),
            shared,
            region,
            wake,
            schedule: Schedule::new(back_off),
            batches: JoinSet::new(),
            keys_of_batches: HashMap::new(),
            connections: Connections::default(),
            window: Window::default(),
            lag: LagSample::default(),
            back_off: BackOff::new(back_off),
            not_before: Instant::now(),
            recoveries: 0,
            counted_at: None,
            log_time_stopped_at: None,
        }
    }

    /// Runs until cancelled or until the region is unpaired.
    pub(super) async fn run(mut self, cancel: CancellationToken) {
        loop {
            // The state is read afterwards, so that it has these records.
            let first = self.wake.take_first();
            let state = self.shared.region.state();
            let Some(peer) = state.peer(&self.region).cloned() else {
                break;
            };

            self.count(&state);
            self.resume_if_recovered();
            self.schedule.put_first(&state, &self.region, first);
            self.launch(&state, &peer);
            self.publish_status();

            let next_poll = self.next_poll();
            tokio::select! {
                () = cancel.cancelled() => break,
                () = self.wake.changed.notified() => {}
                Some(done) = self.batches.join_next_with_id() => self.complete(done),
                () = tokio::time::sleep_until(next_poll) => {}
            }
        }

        PeerMetrics::of(&self.region).outbox_rows(0);
        self.shared.board.remove(&self.region);
    }

    /// Ends the back-off when heartbeats succeed again, because a restarted peer waits only briefly for the
    /// records that it missed.
    fn resume_if_recovered(&mut self) {
        let recoveries = self.shared.heartbeats.recoveries_of(&self.region);
        let previous = std::mem::replace(&mut self.recoveries, recoveries);
        if previous != recoveries {
            self.back_off.reset();
            self.not_before = Instant::now();
        }
    }

    fn next_poll(&self) -> Instant {
        let now = Instant::now();
        let mut next = now + self.shared.limits.poll_interval;
        if self.not_before > now {
            next = next.min(self.not_before);
        }
        match self.schedule.next_resumption(now) {
            Some(resumption) => next.min(resumption),
            None => next,
        }
    }

    fn launch(&mut self, state: &State, peer: &Arc<PeerRegion>) {
        while self.not_before <= Instant::now()
            && self.batches.len() < self.window.batches(&self.shared.limits)
        {
            let keys_max = self.shared.limits.batch_keys_max;
            let keys = self.schedule.take(state, &self.region, Instant::now(), keys_max);
            if keys.is_empty() {
                return;
            }

            let connected = if self.shared.heartbeats.is_rolled_back(peer) {
                Err(ReplicationError::RolledBack)
            } else {
                self.connections.connect(peer, &self.shared)
            };
            let (client, number) = match connected {
                Ok(connection) => (connection.client.clone(), connection.number),
                Err(error) => {
                    self.schedule.put_back(keys);
                    self.call_failed(&error);
                    return;
                }
            };

            let shared = Arc::clone(&self.shared);
            let sending = send_batch(
                shared,
                state.clone(),
                Arc::clone(peer),
                keys.clone(),
                self.window.batch_bytes(&self.shared.limits),
                client,
                number,
            );
            let id = self.batches.spawn(sending).id();
            self.keys_of_batches.insert(id, keys);
        }
    }

    fn complete(&mut self, done: Result<(Id, BatchResult), JoinError>) {
        let now = Instant::now();
        let at = (self.shared.clock)();

        let (id, done) = match done {
            Ok((id, done)) => (id, Some(done)),
            Err(error) => (error.id(), None),
        };
        let mut keys = self.keys_of_batches.remove(&id).unwrap_or_default();
        let Some(done) = done else {
            // Only a panic ends a batch this way. Its records must still be retried.
            let reason = "the replication task ended unexpectedly";
            tracing::error!(peer = %self.region, reason);
            for key in keys {
                self.record_result(key, RecordResult::Failed(reason.to_owned()), now, at);
            }
            return;
        };

        keys.retain(|key| !done.left_over.contains(key));
        for (key, result) in done.results {
            keys.retain(|other| *other != key);
            self.record_result(key, result, now, at);
        }
        for key in keys {
            self.record_result(key, RecordResult::Untried, now, at);
        }
        self.schedule.put_back(done.left_over);

        match done.call {
            Some(Ok(took)) => {
                self.window.record_success(took, &self.shared.limits);
                self.connections.succeeded();
                self.back_off.reset();
                self.entry.status.last_success = Some(at);
                self.entry.status.last_failure = None;
            }
            // Other batches on the same connection fail too. Count them as one failure.
            Some(Err(error))
                if self
                    .connections
                    .current()
                    .is_some_and(|c| c.number == done.connection) =>
            {
                self.call_failed(&error);
            }
            _ => {}
        }
    }

    fn record_result(&mut self, key: RecordId, result: RecordResult, now: Instant, at: Timestamp) {
        if result == RecordResult::Settled {
            self.lag.record_acknowledgement(&key);
        }
        self.schedule.complete(key, result, now, at, jitter());
    }

    /// Records a failed call, backs off, and switches to the next endpoint.
    fn call_failed(&mut self, error: &ReplicationError) {
        let wait = self.back_off.next(jitter());
        tracing::debug!(peer = %self.region, %error, wait_ms = wait.as_millis(), "replication failed");
        PeerMetrics::of(&self.region).failed();
        self.connections.discard();
        self.window.record_failure();
        self.not_before = Instant::now() + wait;
        self.entry.status.last_failure = Some(Failure {
            at: (self.shared.clock)(),
            reason: error.to_string(),
        });
    }

    /// Updates the outbox statistics. This examines thousands of records, so it runs at most once per poll interval.
    fn count(&mut self, state: &State) {
        let now = Instant::now();
        let interval = self.shared.limits.poll_interval;
        if self.counted_at.is_some_and(|at| now < at + interval) {
            return;
        }
        self.counted_at = Some(now);

        let backlog = state.backlog(&self.region);
        self.entry.status.outbox_rows = backlog.records;
        self.entry.status.oldest_dirty = backlog.oldest;
        self.entry.status.pending_since = self.lag.update(state, &self.region);

        let clock = (self.shared.clock)();
        if clock.0.abs_diff(state.log_time().0) > LOG_TIME_OFFSET_MS_MAX {
            self.log_time_stopped_at = Some(now);
        }
        self.schedule.is_log_time_stopped = self
            .log_time_stopped_at
            .is_some_and(|at| now < at + RETRIES_AFTER_STOP);
        let retry = backlog.next_retry;
        self.entry.wants_pulse = retry.is_some_and(|at| state.log_time() < at && at <= clock);

        let failures = self.schedule.failures().take(RECORD_FAILURES_MAX);
        let failures = failures.map(|(key, failure)| (*key, failure.clone()));
        self.entry.record_failures = Arc::new(failures.collect());
        PeerMetrics::of(&self.region).outbox_rows(backlog.records);
    }

    fn publish_status(&mut self) {
        self.entry.status.in_flight_keys = self.schedule.in_flight() as u64;
        self.entry.status.endpoint = self.connections.current().map(|c| c.endpoint.clone());
        self.shared.board.set(self.entry.clone());
    }
}

/// Returns a jitter between 0 and 1. It need not be unique or unpredictable.
#[expect(clippy::disallowed_methods, reason = "it may repeat")]
fn jitter() -> f64 {
    rand::random()
}
