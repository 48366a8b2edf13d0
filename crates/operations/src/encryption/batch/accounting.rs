//! Accounts for the items of a batch as for single calls: audit records, the last use of keys, and metrics.

use super::BatchRequest;
use super::items::{Items, Outcome, Subject};
use kms_authz::Ruling;
use kms_platform::errors::OperationError;
use kms_service::audit::AuditPayload;
use kms_service::batch::ItemGroup;
use kms_service::{Call, Service};
use serde_json::value::RawValue;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most invalid or throttled items that are recorded with their own encryption contexts. They take no
/// tokens, so the rate limits would not bound their records.
const DETAILED_REJECTIONS_MAX: usize = 10;

/// The request of the single operation for a subject. It is built only while its record is, because a copy of
/// the shared parameters for each of 1,000 groups could occupy many megabytes.
pub(super) struct SingleRequest {
    pub(super) batch: Arc<dyn BatchRequest>,
    pub(super) subject: Subject,
}

impl AuditPayload for SingleRequest {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        self.batch.single_request(&self.subject).audit_json()
    }
}

/// A batch in which every item has an outcome.
pub(super) struct Finished {
    /// The items, or the error for which the caller receives none of them.
    pub(super) result: Result<Items, OperationError>,
    groups: Vec<ItemGroup>,
}

impl AuditPayload for Finished {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        None
    }

    fn item_groups(&self) -> Option<&[ItemGroup]> {
        Some(&self.groups)
    }
}

impl Finished {
    /// Prepares one audit record for each outcome of each group. Many rejected items share one record for each
    /// exception instead.
    pub(super) fn new(
        request: &Arc<dyn BatchRequest>,
        items: Items,
        outcome: Result<(), OperationError>,
    ) -> Self {
        let mut groups = Vec::new();
        let rejected = items.groups.iter().flat_map(|group| &group.rejected);
        let rejected: Vec<usize> = rejected.copied().collect();
        let is_detailed = rejected.len() <= DETAILED_REJECTIONS_MAX;

        let mut add = |subject: &Subject, positions: &[usize], rulings: &[Arc<Ruling>], is_same: SameKind| {
            let outcomes = positions.iter().map(|position| &items.outcomes[*position]);
            for (error, count) in tally(outcomes, is_same) {
                groups.push(ItemGroup {
                    request: Box::new(SingleRequest {
                        batch: Arc::clone(request),
                        subject: subject.clone(),
                    }),
                    rulings: rulings.to_vec(),
                    error: error.cloned(),
                    foreign: subject.foreign,
                    count,
                });
            }
        };

        for group in &items.groups {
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

        Self {
            result: outcome.map(|()| items),
            groups,
        }
    }
}

/// Records the last use of each key with which an item has succeeded.
pub(super) fn record_key_uses(service: &Service, call: &Call, items: &Items) {
    let used = items
        .successful_work()
        .flat_map(|work| [work.source(), work.destination()]);
    for key in used.flatten().map(|used| used.key).collect::<BTreeSet<_>>() {
        service.record_key_use(call, key);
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
