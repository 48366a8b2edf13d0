//! Enforces disputed settings. After a failover, a key or an IAM resource can also have the values that a
//! returning region gave it, and a request must then be allowed with those too.

use crate::evaluator::{Overrides, evaluate_with};
use crate::key_policy::find_iam_resource;
use crate::{Caller, Decision, Reason, Request, Resource, Verdict};
use kms_domain::model::identity::IdentityId;
use kms_domain::model::multi_region::RecordId;
use kms_domain::vocabulary::Incarnation;
use kms_domain::{Guard, State};
use std::sync::Arc;

/// Turns `decision` into a denial unless the request is also allowed as each returning region had the rows.
pub(crate) fn enforce_disputes(
    state: &State,
    request: &Request<'_>,
    overrides: Overrides<'_>,
    decision: &mut Decision,
) {
    let mut evaluated: Vec<Incarnation> = Vec::new();
    while decision.verdict == Verdict::Allow {
        let records = disputed_records(state, request, decision);
        let Some(author) = next_author(state, &records, &evaluated) else {
            return;
        };
        evaluated.push(author);

        let returned = evaluate_as_returned(state, request, overrides, author, records);
        decision.verdict = returned.verdict;
        for (reason, other) in decision.reasons.iter_mut().zip(returned.reasons) {
            if !other.allows() {
                *reason = Reason::Disputed;
            }
        }
        for row in returned.iam_rows {
            if !decision.iam_rows.contains(&row) {
                decision.iam_rows.push(row);
            }
        }
    }
}

/// Evaluates the request with the values of one author. Those can lead to further rows, such as a group that
/// it added, so this repeats until the evaluation reads no row with disputes.
fn evaluate_as_returned(
    state: &State,
    request: &Request<'_>,
    overrides: Overrides<'_>,
    author: Incarnation,
    mut records: Vec<RecordId>,
) -> Decision {
    let mut request = request.clone();
    loop {
        let view = state.with_returned_values(author, &records);
        for resource in &mut request.resources {
            if let Resource::Key(resolved) = resource
                && let Some(key) = view.key(&resolved.key.name)
            {
                resolved.key = Arc::clone(key);
            }
        }

        // The returning region may know the caller by another name.
        let mut context = request.context.clone();
        match &mut context.caller {
            Caller::AccessKey { principal, id } if let Some(row) = view.access_key(id) => {
                *principal = view.principal_of(row);
            }
            Caller::KmipClient { principal, user }
                if let Some(renamed) = view.iam_resource(user).and_then(|row| row.arn().parse().ok()) =>
            {
                *principal = renamed;
            }
            // The name of a session's user is read from the state.
            _ => {}
        }
        let request = Request {
            context: &context,
            ..request.clone()
        };

        let decision = evaluate_with(&view, &request, overrides);
        let further = disputed_records(&view, &request, &decision);
        if further.is_empty() {
            return decision;
        }
        records.extend(further);
    }
}

/// The rows with disputes on which a decision depends.
fn disputed_records(state: &State, request: &Request<'_>, decision: &Decision) -> Vec<RecordId> {
    let iam = |id| RecordId::from(IdentityId::IamResource(id));
    let targets = request.resources.iter().filter_map(|resource| match resource {
        Resource::Key(resolved) => Some(resolved.key.name.into()),
        Resource::Iam(_, arn) | Resource::Role(_, arn) => {
            find_iam_resource(state, arn).map(|row| iam(row.id))
        }
        _ => None,
    });

    let read = decision.iam_rows.iter().map(|(id, _)| iam(*id));
    targets
        .chain(read)
        .filter(|record| !state.disputes_of(*record).is_empty())
        .collect()
}

/// Returns the state as each returning region had the rows that `read` lists. The result is empty if none of
/// them has an enforced dispute.
pub(crate) fn returned_states(state: &State, read: impl Fn(&State) -> Vec<RecordId>) -> Vec<State> {
    if !state.has_disputes() {
        return Vec::new();
    }

    let mut records = read(state);
    let mut authors = Vec::new();
    let mut views = Vec::new();
    while let Some(author) = next_author(state, &records, &authors) {
        let view = state.with_returned_values(author, &records);
        let mut further = read(&view);
        further.retain(|record| !records.contains(record));

        if further.is_empty() {
            authors.push(author);
            views.push(view);
        }
        records.extend(further);
    }
    views
}

/// The IAM resources that were read into `guard`.
pub(crate) fn iam_records(guard: &Guard) -> Vec<RecordId> {
    guard
        .iam
        .iter()
        .map(|(id, _)| IdentityId::IamResource(*id).into())
        .collect()
}

/// Finds an author of an enforced value in `records` that is not among `done`.
fn next_author(state: &State, records: &[RecordId], done: &[Incarnation]) -> Option<Incarnation> {
    let disputes = records.iter().flat_map(|record| state.disputes_of(*record));
    disputes
        .filter(|dispute| dispute.is_enforced())
        .map(|dispute| dispute.edit.author)
        .find(|author| !done.contains(author))
}
