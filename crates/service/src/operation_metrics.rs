//! Counts and times the calls of all protocols. Operators' calls are left out, because tools poll the admin
//! API and some of its calls take minutes.

use crate::batch::ItemGroup;
use crate::{Call, CallAction};
use kms_authz::Action;
use kms_domain::Operation;
use kms_platform::errors::OperationError;
use metrics::{Counter, Histogram, SharedString};
use std::sync::OnceLock;

/// Measures one call. If it is dropped unfinished, it counts the call as timed out or cancelled.
pub(crate) struct Measurement<'a, A: CallAction> {
    call: &'a Call<A>,
    /// The number of items that have no outcome yet. A single call is one item.
    uncounted: usize,
}

impl<'a, A: CallAction> Measurement<'a, A> {
    /// Starts measuring a call. The items of a batch count as single calls.
    pub(crate) fn of(call: &'a Call<A>) -> Self {
        Self {
            call,
            uncounted: call.batch.and_then(|batch| batch.items).unwrap_or(1),
        }
    }

    /// Counts the items of a batch, each with its own outcome.
    pub(crate) fn finish_items(mut self, groups: &[ItemGroup]) {
        for group in groups {
            self.count_items(group.error.as_ref(), group.count);
        }
    }

    fn count_items(&mut self, error: Option<&OperationError>, items: usize) {
        self.uncounted = self.uncounted.saturating_sub(items);
        count(self.call.action.into(), error, items);
    }

    /// Counts the whole call with one outcome.
    pub(crate) fn finish(mut self, error: Option<&OperationError>) {
        self.count_items(error, self.uncounted);
    }
}

impl<A: CallAction> Drop for Measurement<'_, A> {
    fn drop(&mut self) {
        let action = self.call.action.into();
        if self.uncounted > 0 {
            count(action, Some(&self.call.interruption()), self.uncounted);
        }
        let seconds = self.call.began.elapsed().as_secs_f64();
        if let Some(batch) = self.call.batch {
            histogram(batch.name.into()).record(seconds);
        } else if let Some(handles) = Handles::of(action) {
            handles.seconds.record(seconds);
        } else if let Some(operation) = label(action) {
            histogram(operation).record(seconds);
        }
    }
}

/// Counts a request that failed before it could become a [`Call`].
pub fn count_rejection(action: impl Into<Action>, error: &OperationError) {
    count(action.into(), Some(error), 1);
}

fn count(action: Action, error: Option<&OperationError>, items: usize) {
    if error.is_none()
        && let Some(handles) = Handles::of(action)
    {
        return handles.succeeded.increment(items as u64);
    }
    let Some(operation) = label(action) else {
        return;
    };
    let outcome = error.map_or("ok", OperationError::outcome);
    if let Some(error) = error {
        tracing::debug!(operation = &*operation, outcome, items, %error, "request failed");
    }
    counter(operation, outcome).increment(items as u64);
}

/// Returns the `operation` label, or `None` if the action is not measured.
fn label(action: Action) -> Option<SharedString> {
    match action {
        Action::Operate(_) => None,
        Action::Kms(operation) => Some(operation.as_str().into()),
        Action::Kmip(_) | Action::KmipUnknown => Some(action.name().into()),
        _ => Some(action.to_string().into()),
    }
}

/// The metrics that every successful KMS call updates. They are looked up only once for each operation.
struct Handles {
    succeeded: Counter,
    seconds: Histogram,
}

impl Handles {
    fn of(action: Action) -> Option<&'static Self> {
        static ALL: [OnceLock<Handles>; Operation::ALL.len()] = [const { OnceLock::new() }; _];
        let Action::Kms(operation) = action else {
            return None;
        };
        Some(ALL.get(operation as usize)?.get_or_init(|| Self {
            succeeded: counter(operation.as_str().into(), "ok"),
            seconds: histogram(operation.as_str().into()),
        }))
    }
}

fn counter(operation: SharedString, outcome: &'static str) -> Counter {
    metrics::counter!("kms_operations_total", "operation" => operation, "outcome" => outcome)
}

fn histogram(operation: SharedString) -> Histogram {
    metrics::histogram!("kms_operation_seconds", "operation" => operation)
}
