//! The service's support for batch operations: rate limits for many items, and one decision at a time on a
//! shared view.

use crate::audit::AuditPayload;
use crate::authorization::Authorizer;
use crate::fairness::Turn;
use crate::{Call, Service, TimedView, rates};
use kms_authz::Ruling;
use kms_platform::errors::OperationError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The most items in one batch.
pub const ITEMS_MAX: usize = 1_000;

/// An upper bound for an encoded gRPC response: [`ITEMS_MAX`] of the longest ciphertext, with a key ARN each.
pub const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// The batch operation of a call.
#[derive(Debug, Clone, Copy)]
pub struct Batch {
    /// The name under which its duration is measured.
    pub name: &'static str,
    /// The number of items, unless the batch is invalid as a whole.
    pub items: Option<usize>,
}

/// Items of a batch that share one audit record, because their key, context and outcome are the same.
pub struct ItemGroup {
    /// The request of the single operation that each item stands for.
    pub request: Box<dyn AuditPayload + Send + Sync>,
    /// The authorization decisions about the items.
    pub rulings: Vec<Arc<Ruling>>,
    /// The error of the items, if they have failed.
    pub error: Option<OperationError>,
    /// The number of items.
    pub count: usize,
    /// The position of the only item, if its ciphertext may come from a previous KMS.
    pub foreign: Option<usize>,
}

/// How long a batch computes before it lets the other tasks of its thread run.
pub const TIME_SLICE: Duration = Duration::from_micros(500);

/// The time for which a batch may keep its thread.
pub struct TimeSlice {
    ends_at: Instant,
}

impl TimeSlice {
    /// Starts the first slice.
    pub fn start() -> Self {
        Self {
            ends_at: Instant::now() + TIME_SLICE,
        }
    }

    /// Yields to other tasks if the slice is used up. Returns the time.
    pub async fn yield_if_over(&mut self) -> Instant {
        let mut now = Instant::now();
        if now >= self.ends_at {
            tokio::task::yield_now().await;
            now = Instant::now();
            self.ends_at = now + TIME_SLICE;
        }
        now
    }
}

impl Service {
    /// Waits for one of the account's turns to compute a batch. The batch must drop the turn before it waits
    /// for a key store or the RSA threads.
    ///
    /// # Errors
    /// [`OperationError::Throttled`] if too many of the account's batches are waiting, or a timeout at the
    /// call's deadline.
    pub async fn batch_turn(&self, call: &Call) -> Result<Option<Turn>, OperationError> {
        self.scheduler.batch_turn(call).await
    }

    /// Counts a call that is no batch against the rate limits, unless it has been counted.
    pub fn admit(&self, call: &Call) -> Result<(), OperationError> {
        self.rates.count(call)
    }

    /// Counts `items` against the rate limits of the call. If not all are within the limits, returns how many
    /// are, and the error for the others.
    pub fn admit_items(&self, call: &Call, items: usize) -> Result<(), (usize, OperationError)> {
        match self.rates.admit(call, items) {
            admitted if admitted == items => Ok(()),
            admitted => Err((admitted, OperationError::Throttled(rates::EXCEEDED.to_owned()))),
        }
    }
}

impl TimedView {
    /// Runs one of a call's decisions on this view. Returns its result and its own rulings.
    pub fn decide<T>(&self, call: &Call, decide: impl FnOnce(&Authorizer<'_>) -> T) -> (T, Vec<Arc<Ruling>>) {
        let decided = decide(&Authorizer::new(call, &self.view.state));
        (decided, std::mem::take(&mut *call.rulings()))
    }
}
