//! Describes what allows a call on a key, and which conditions the call must meet.

use crate::evaluator::{Overrides, evaluate_assuming, evaluate_with};
use crate::hypothesis::{Clause, Grants, Hypothesis, Open, Premises, Trace, shortened};
use crate::identity::{policy_at, principal_id};
use crate::unknown_keys::{key_of, varies};
use crate::{Action, Caller, Request, Verdict, grants_to};
use kms_domain::model::grant::Grant;
use kms_domain::{Operation, State};
use kms_policy::Layer;

/// The most attempts to find another set of statements that allows a call.
const ATTEMPTS_MAX: usize = 32;

/// The most statements whose conditions one permission lists.
const CONDITIONS_MAX: usize = 16;

/// The most grants that are examined to explain a denial.
const EXPLAINED_GRANTS_MAX: usize = 100;

/// One way in which a call can be allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    /// The statements or the grant that allow it.
    pub allowed_by: Vec<String>,
    /// The conditions that the call must satisfy. Each begins with "if" or "unless".
    pub conditions: Vec<String>,
}

/// Returns the ways in which the policies allow the request's action on its key, whatever else a call contains. With a
/// `grant` to the caller, it returns those that use the grant instead.
pub fn permissions(state: &State, request: &Request<'_>, grant: Option<&Grant>) -> Vec<Permission> {
    if grant.is_some_and(|grant| !has_operation(grant, request.action)) {
        return Vec::new();
    }
    let premises = Premises {
        open: Open::Unknown(&|name| varies(state, request, name)),
        grants: grant.map_or(Grants::None, Grants::Only),
        // During a dispute, a call may need the grant under one version of a policy and a statement under the other.
        ignores_resource_allows: grant.is_some() && !state.has_disputes(),
    };
    let ways = premises.search(ATTEMPTS_MAX, |hypothesis| {
        evaluate_assuming(state, request, Some(hypothesis)).verdict == Verdict::Allow
    });

    let mut permissions = Vec::new();
    for way in &ways.found {
        // A statement's location can be named only if it is in the current version of its policy.
        let current = state
            .has_disputes()
            .then(|| premises.retrace(way, |hypothesis| is_allowed_now(state, request, hypothesis)));
        permissions.push(describe(
            state,
            request,
            grant,
            way,
            current.as_ref().unwrap_or(way),
        ));
    }
    if ways.may_have_more {
        permissions.push(Permission {
            allowed_by: vec!["further statements".to_owned()],
            conditions: vec!["if the call meets their conditions, which are too many to list".to_owned()],
        });
    }
    permissions
}

fn describe(
    state: &State,
    request: &Request<'_>,
    grant: Option<&Grant>,
    way: &Trace,
    current: &Trace,
) -> Permission {
    let caller = &request.context.caller;

    // Of the key policy's statements, the last that has applied gives the widest access.
    let last_in = |layer| current.allows.iter().rfind(|clause| clause.at.layer == layer);
    let statements = [Layer::Resource, Layer::Identity].into_iter().filter_map(last_in);
    let mut allowed_by = Vec::from_iter(grant.map(|grant| format!("grant {}", grant.id)));
    for clause in statements {
        allowed_by.push(name_of(clause, policy_of(state, caller, clause)));
    }
    if allowed_by.is_empty() {
        allowed_by.push("the default key policy".to_owned());
    }

    let assumed = way.assumed();
    let open = (assumed.iter().map(|clause| ("if", clause)))
        .chain(way.denies.iter().map(|clause| ("unless", clause)));
    let mut conditions = Vec::from_iter(grant.and_then(|grant| grant_condition(grant, request.action)));
    for (word, clause) in open.take(CONDITIONS_MAX) {
        let policy = if current.allows.contains(clause) || current.denies.contains(clause) {
            policy_of(state, caller, clause)
        } else {
            "a disputed version of a policy".to_owned()
        };
        conditions.push([word, " ", &clause.condition, " (", &name_of(clause, policy), ")"].concat());
    }
    if let omitted @ 1.. = (assumed.len() + way.denies.len()).saturating_sub(CONDITIONS_MAX) {
        conditions.push(format!(
            "if the call passes the conditions of {omitted} more statements"
        ));
    }
    Permission {
        allowed_by,
        conditions,
    }
}

/// Whether an allowed request could be denied if a lower-case condition key had another value.
pub fn depends_on_condition_key(state: &State, request: &Request<'_>, condition_key: &str) -> bool {
    let premises = Premises {
        open: Open::Unknown(&|name| name == condition_key),
        grants: Grants::Stored,
        ignores_resource_allows: false,
    };
    let ways = premises.search(1, |hypothesis| {
        evaluate_assuming(state, request, Some(hypothesis)).verdict == Verdict::Allow
    });
    ways.found
        .iter()
        .any(|way| !way.denies.is_empty() || !way.assumed().is_empty())
}

/// Explains a request that no statement allows, by conditions under which one would. Returns `None` if there are none.
/// With `names_grants`, a grant's constraint counts as such a condition.
pub fn unmet_conditions(state: &State, request: &Request<'_>, names_grants: bool) -> Option<String> {
    let caller = &request.context.caller;
    let find = |grants| {
        let premises = Premises {
            open: Open::Unmet,
            grants,
            ignores_resource_allows: false,
        };
        let mut ways = premises.search(1, |hypothesis| is_allowed_now(state, request, hypothesis));
        let way = ways.found.pop()?;
        Some(unmet_in(&way, |clause| policy_of(state, caller, clause)))
    };

    let unmet = find(Grants::Stored).or_else(|| {
        let key = key_of(request).filter(|_| names_grants)?;
        let mut grants = grants_to(state, caller, key.name, None, EXPLAINED_GRANTS_MAX);
        grants.retain(|grant| has_operation(grant, request.action));
        grants.into_iter().find_map(|grant| {
            let condition = grant_condition(grant, request.action)?;
            let mut unmet = find(Grants::Only(grant))?;
            unmet.insert(0, format!("grant {} allows it only {condition}", grant.id));
            Some(unmet)
        })
    })?;
    (!unmet.is_empty()).then(|| unmet.join(", and "))
}

/// Returns a sentence for each statement that `way` assumes.
pub(crate) fn unmet_in(way: &Trace, policy_of: impl Fn(&Clause) -> String) -> Vec<String> {
    let sentence = |clause: &Clause| {
        format!(
            "{} allows it only if {}",
            name_of(clause, policy_of(clause)),
            clause.condition
        )
    };
    way.assumed().iter().map(sentence).collect()
}

/// Whether the current versions of the policies allow the request.
fn is_allowed_now(state: &State, request: &Request<'_>, hypothesis: &Hypothesis<'_>) -> bool {
    let overrides = Overrides {
        hypothesis: Some(hypothesis),
        ..Overrides::default()
    };
    evaluate_with(state, request, overrides).verdict == Verdict::Allow
}

fn has_operation(grant: &Grant, action: Action) -> bool {
    action
        .grant_operation()
        .is_some_and(|operation| grant.operations.contains(&operation))
}

/// The condition that a grant puts on one of its operations.
fn grant_condition(grant: &Grant, action: Action) -> Option<String> {
    if action == Action::Kms(Operation::CreateGrant) {
        return Some("if the new grant allows no more than this one".to_owned());
    }
    let constraint = grant
        .constraint
        .as_ref()
        .filter(|_| action.has_encryption_context())?;
    let verb = if constraint.is_subset { "includes" } else { "is" };
    Some(shortened(format!(
        "if the encryption context {verb} {:?}",
        constraint.context
    )))
}

/// Names a statement, counting from 1.
fn name_of(clause: &Clause, policy: String) -> String {
    let number = clause.at.statement + 1;
    match clause.sid.as_deref() {
        None | Some("") => ["statement ", &number.to_string(), " of ", &policy].concat(),
        Some(sid) => format!("statement {number} {:?} of {policy}", shortened(sid.to_owned())),
    }
}

/// Names the policy that contains a statement.
fn policy_of(state: &State, caller: &Caller, clause: &Clause) -> String {
    match clause.at.layer {
        Layer::Resource => "the key policy".to_owned(),
        Layer::Boundary => "the permissions boundary".to_owned(),
        Layer::Session => "a session policy".to_owned(),
        Layer::Identity => {
            let row = principal_id(state, caller).and_then(|id| state.iam_resource(&id));
            match row.and_then(|row| policy_at(state, row, clause.at.document)) {
                Some((name, holder)) => {
                    ["policy ", name, " of ", holder.kind().as_str(), " ", &holder.name].concat()
                }
                // A caller without a user or role is an administrator.
                None => "policy AdministratorAccess".to_owned(),
            }
        }
    }
}
