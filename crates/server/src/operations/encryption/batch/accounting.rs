//! Accounts for the items of a batch as for single calls: audit records, the last use of keys, and metrics.

use super::BatchRequest;
use super::items::{Items, Outcome, Subject};
use super::rounds::TimeSlice;
use crate::audit::{AuditPayload, ItemGroup, Recording};
use crate::errors::OperationError;
use crate::service::operation_metrics::Measurement;
use crate::service::{Call, Service};
use kms_authz::Ruling;
use kms_domain::Operation;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most invalid or throttled items that are recorded with their own encryption contexts. They take no
/// tokens, so the rate limits would not bound their records.
const DETAILED_REJECTIONS_MAX: usize = 10;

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

    /// Records the last use of the keys, and writes one audit record for each outcome of each group. Many
    /// rejected items share one record for each exception instead. The records are durable when this returns.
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
        let rejected = items.groups.iter().flat_map(|group| &group.rejected);
        let rejected: Vec<usize> = rejected.copied().collect();
        let is_detailed = rejected.len() <= DETAILED_REJECTIONS_MAX;
        let mut add = |subject: &Subject, positions: &[usize], rulings: &[Arc<Ruling>], is_same: SameKind| {
            let outcomes = positions.iter().map(|position| &items.outcomes[*position]);
            for (error, count) in tally(outcomes, is_same) {
                recording.add_items(ItemGroup {
                    request: &*request.single_request(subject),
                    rulings,
                    error,
                    count,
                });
            }
        };
        let mut slice = TimeSlice::start();
        for group in &items.groups {
            slice.yield_if_over().await;
            add(
                &group.subject,
                &group.admitted,
                &group.rulings,
                OperationError::eq,
            );
            if is_detailed {
                add(&group.subject, &group.rejected, &[], OperationError::eq);
            }
        }
        if !is_detailed {
            add(&Subject::default(), &rejected, &[], |one, other| {
                one.exception() == other.exception()
            });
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

/// Decides whether two errors are counted together.
type SameKind = fn(&OperationError, &OperationError) -> bool;

/// Counts the successes, which have no error, and each kind of error.
fn tally<'a>(
    outcomes: impl Iterator<Item = &'a Outcome>,
    is_same_kind: SameKind,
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
