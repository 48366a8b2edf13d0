//! Accounts for the items of a batch as for single calls: audit records, the last use of keys, and metrics.

use super::BatchRequest;
use super::items::{Items, Outcome};
use super::rounds::TimeSlice;
use crate::audit::{AuditPayload, ItemGroup, Recording};
use crate::errors::OperationError;
use crate::service::operation_metrics::Measurement;
use crate::service::{Call, Service};
use kms_domain::Operation;
use std::collections::BTreeSet;

impl Service {
    /// Audits and counts a batch that is invalid as a whole as one call. Returns the error for the caller.
    pub(super) async fn record_rejection(
        &self,
        name: &'static str,
        call: &Call,
        parameters: Option<&(dyn AuditPayload + Send + Sync)>,
        error: OperationError,
    ) -> OperationError {
        let parameters = parameters.map(|parameters| parameters as &(dyn AuditPayload + Sync));
        let measurement = Measurement::of_batch(call, name, 1);
        let error = match self.audit.begin(call, parameters).await {
            Ok(Some(recording)) => {
                let written = recording.end(Err(&error));
                written.await.err().unwrap_or(error)
            }
            Ok(None) => error,
            Err(unrecorded) => unrecorded,
        };
        measurement.finish(Some(&error));
        error
    }

    /// Records the last use of the keys, and writes one audit record for each outcome of each group. The
    /// records are durable when this returns.
    pub(super) async fn record_items(
        &self,
        call: &Call,
        recording: Option<Recording<'_, Operation>>,
        request: &dyn BatchRequest,
        items: &Items,
    ) -> Result<(), OperationError> {
        self.record_key_uses(call, items);
        let Some(mut recording) = recording else {
            return Ok(());
        };
        let mut slice = TimeSlice::start();
        for group in &items.groups {
            slice.yield_if_over().await;
            let single = request.single_request(&group.subject);
            for (positions, rulings) in [(&group.admitted, &group.rulings[..]), (&group.rejected, &[][..])] {
                let outcomes = positions.iter().map(|position| &items.outcomes[*position]);
                for (error, count) in tally(outcomes, |one, other| one == other) {
                    recording.add_items(ItemGroup {
                        request: &*single,
                        rulings,
                        error,
                        count,
                    });
                }
            }
        }
        recording.end_items().await
    }

    fn record_key_uses(&self, call: &Call, items: &Items) {
        let used = (items.successful_work()).flat_map(|work| [work.source(), work.destination()]);
        for key in used.flatten().map(|used| used.key).collect::<BTreeSet<_>>() {
            self.record_key_use(call, key);
        }
    }
}

/// Adds the items of a batch to the metrics.
pub(super) fn count_items(mut measurement: Measurement<'_, Operation>, items: &Items) {
    for (error, items) in tally(items.outcomes.iter(), |one, other| {
        one.outcome() == other.outcome()
    }) {
        measurement.count_items(error, items);
    }
}

/// Counts the successes, which have no error, and each kind of error.
fn tally<'a>(
    outcomes: impl Iterator<Item = &'a Outcome>,
    is_same_kind: fn(&OperationError, &OperationError) -> bool,
) -> Vec<(Option<&'a OperationError>, usize)> {
    let mut counts: Vec<(Option<&OperationError>, usize)> = Vec::new();
    for outcome in outcomes.flatten() {
        let error = outcome.as_ref().err();
        let known = counts.iter_mut().find(|(known, _)| match (*known, error) {
            (Some(known), Some(error)) => is_same_kind(known, error),
            (known, error) => known.is_none() && error.is_none(),
        });
        match known {
            Some((_, count)) => *count += 1,
            None => counts.push((error, 1)),
        }
    }
    counts
}
