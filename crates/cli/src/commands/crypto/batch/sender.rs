//! Sends a batch, and retries its throttled items and its failed calls until every item has a final outcome.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::entry::{Entry, Item, Outcome};
use super::operation::Operation;
use super::reader::BATCH_ITEMS_MAX;
use crate::connection::Connection;
use crate::exit_code::ExitCode;
use crate::failure::Failure;

/// The pause before a retry. It doubles while nothing succeeds, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The fewest items that a retry sends, if that many are left.
const RETRY_ITEMS_MIN: usize = 10;

/// How often a run that uses a stand-in tries the region's own nodes again.
const RETURN_EVERY: Duration = Duration::from_secs(60);

/// The state that all calls of one run share.
pub(super) struct Sender {
    /// The region's nodes, and then those of its stand-ins.
    nodes: Vec<Connection>,
    /// The index of the node that responded last. Calls start there, so that a failed node delays a run only
    /// once. `None` until a node has responded.
    last_node: Cell<Option<usize>>,
    /// When [`Sender::leave_stand_in`] last ran.
    returned_at: Cell<Instant>,
    operation: Operation,
    retry_for: Duration,
    /// The time since which no item has received a final outcome. It covers all batches, so that a lasting
    /// failure is waited for once, and not once for each batch.
    stalled_since: Cell<Option<Instant>>,
    /// The error that caused the latest retry, until a call needs none.
    retry_cause: RefCell<Option<String>>,
}

impl Sender {
    pub(super) fn new(connection: Connection, operation: Operation, retry_for: Duration) -> Self {
        Self {
            nodes: connection.split().into_iter().map(|(_, node)| node).collect(),
            last_node: Cell::new(None),
            returned_at: Cell::new(Instant::now()),
            operation,
            retry_for,
            stalled_since: Cell::new(None),
            retry_cause: RefCell::new(None),
        }
    }

    /// Returns the error that calls are being retried for, if any.
    pub(super) fn retry_cause(&self) -> Option<String> {
        self.retry_cause.borrow().clone()
    }

    /// Sets the outcome of every entry that has not already failed. When the retries end, an item keeps its
    /// last error, and a call that still fails as a whole is returned as the failure.
    pub(super) async fn complete(&self, entries: &mut [Entry]) -> Result<(), Failure> {
        let mut pending: VecDeque<&mut Entry> =
            entries.iter_mut().filter(|entry| entry.outcome.is_ok()).collect();
        let mut items_max = BATCH_ITEMS_MAX;
        let mut pause = FIRST_PAUSE;

        while !pending.is_empty() {
            let items: Vec<&Item> = pending.iter().take(items_max).map(|entry| &entry.item).collect();
            let outcomes = match self.call_any_node(&items).await {
                Ok(outcomes) => outcomes,
                Err(failure) if self.is_transient(&failure) && self.may_retry() => {
                    self.retry_cause.replace(Some(match failure {
                        Failure::Service { exception, .. } => exception,
                        _ => "no response".to_owned(),
                    }));
                    back_off(&mut pause).await;
                    continue;
                }
                Err(failure) => return Err(failure),
            };

            let mut finished = 0;
            let mut cause = None;
            for outcome in outcomes {
                let Some(entry) = pending.pop_front() else { break };
                entry.outcome = outcome;
                match &entry.outcome {
                    Err(error) if is_transient_exception(&error.code) => {
                        cause = Some(error.code.clone());
                        pending.push_back(entry);
                    }
                    _ => finished += 1,
                }
            }

            if finished > 0 {
                self.stalled_since.set(None);
                pause = FIRST_PAUSE;
            } else if !self.may_retry() {
                return Ok(());
            }

            // Every throttled item is audited, so a retry sends little more than the service has accepted.
            items_max = RETRY_ITEMS_MIN.max(2 * finished);
            let needs_pause = cause.is_some();
            self.retry_cause.replace(cause);
            if needs_pause {
                self.leave_stand_in();
                back_off(&mut pause).await;
            }
        }
        Ok(())
    }

    /// Starts the next call at the region's own nodes again, which may serve what a stand-in could not.
    fn leave_stand_in(&self) {
        self.returned_at.set(Instant::now());
        if self
            .last_node
            .get()
            .is_some_and(|index| self.nodes[index].is_stand_in())
        {
            self.last_node.set(Some(0));
        }
    }

    /// Calls the nodes in turn, until one is available.
    async fn call_any_node(&self, items: &[&Item]) -> Result<Vec<Outcome>, Failure> {
        if self.returned_at.get().elapsed() >= RETURN_EVERY {
            self.leave_stand_in();
        }

        let first = self.last_node.get().unwrap_or(0);
        let mut failures = Vec::new();
        for index in (first..self.nodes.len()).chain(0..first) {
            match self.operation.call(&self.nodes[index], items).await {
                Ok(outcomes) => {
                    self.last_node.set(Some(index));
                    return Ok(outcomes);
                }
                Err(failure) if failure.exit_code() == ExitCode::Unavailable => failures.push(failure),
                // The region's own nodes may return before the retries end.
                Err(failure) if self.nodes[index].is_stand_in() => failures.push(failure),
                Err(failure) => return Err(failure),
            }
        }

        let failure = failures
            .into_iter()
            .max_by_key(|failure| self.is_transient(failure));
        Err(failure.unwrap_or_else(|| Failure::Usage("the context has no endpoints".to_owned())))
    }

    /// Whether a call that failed as a whole may succeed later.
    fn is_transient(&self, failure: &Failure) -> bool {
        match failure {
            // Before any response, this is more likely a wrong configuration than an outage.
            Failure::Unreachable { .. } if self.last_node.get().is_none() => false,
            Failure::Service { exception, .. } if is_transient_exception(exception) => true,
            _ => failure.exit_code() == ExitCode::Unavailable,
        }
    }

    /// Records a call in which no item finished, and returns whether `--retry-for` allows another.
    fn may_retry(&self) -> bool {
        let since = self.stalled_since.get().unwrap_or_else(Instant::now);
        self.stalled_since.set(Some(since));
        since.elapsed() < self.retry_for
    }
}

async fn back_off(pause: &mut Duration) {
    sleep(*pause).await;
    *pause = (*pause * 2).min(LONGEST_PAUSE);
}

fn is_transient_exception(name: &str) -> bool {
    name == "ThrottlingException" || ExitCode::from_exception(name) == Some(ExitCode::Unavailable)
}
