//! Finds the conditions under which a request is allowed, by running the real evaluator under different assumptions.
//!
//! A statement is **open** if it matches apart from conditions whose results are not given. Every run assumes that no
//! open Deny applies, and notes those that it meets. A further Allow never takes access away. A request that is denied
//! with all open Allows is therefore never allowed, and one that is allowed with none depends only on the Denies.

use kms_domain::model::grant::Grant;
use kms_policy::{Assumptions, Candidate, Layer, Statement};
use std::cell::RefCell;

/// The most characters that are shown of one statement's conditions.
const CONDITION_CHARS_MAX: usize = 1_000;

/// The conditions that a hypothesis leaves open.
#[derive(Clone, Copy)]
pub(crate) enum Open<'a> {
    /// Those that read a condition key for which the function is true.
    Unknown(&'a dyn Fn(&str) -> bool),
    /// Those of an Allow that the request does not meet.
    Unmet,
}

/// The grants that count.
#[derive(Clone, Copy)]
pub(crate) enum Grants<'a> {
    Stored,
    None,
    /// Only this one, whatever its operations and constraint.
    Only(&'a Grant),
}

/// The inputs that all runs of one search share.
#[derive(Clone, Copy)]
pub(crate) struct Premises<'a> {
    pub(crate) open: Open<'a>,
    pub(crate) grants: Grants<'a>,
    /// Whether the Allow statements of the resource's policy are ignored, to see what a grant alone allows.
    pub(crate) ignores_resource_allows: bool,
}

/// A statement that a run has met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Clause {
    pub(crate) at: Statement,
    pub(crate) sid: Option<String>,
    /// Its open conditions. Empty if it has none.
    pub(crate) condition: String,
}

/// The open Allow statements that apply in a run.
#[derive(Clone, Copy)]
enum Choice<'a> {
    Only(&'a [Clause]),
    Except(&'a [Clause]),
}

/// The statements on which a run has depended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trace {
    /// The Allow statements that have applied, in the order of evaluation.
    pub(crate) allows: Vec<Clause>,
    /// The open Deny statements.
    pub(crate) denies: Vec<Clause>,
    has_skipped_allow: bool,
}

impl Trace {
    /// The Allow statements that have applied only by assumption.
    pub(crate) fn assumed(&self) -> Vec<Clause> {
        let open = self.allows.iter().filter(|clause| !clause.condition.is_empty());
        open.cloned().collect()
    }
}

/// The assumptions of one run, and its trace.
pub(crate) struct Hypothesis<'a> {
    premises: Premises<'a>,
    choice: Choice<'a>,
    trace: RefCell<Trace>,
}

impl<'a> Hypothesis<'a> {
    pub(crate) const fn grants(&self) -> Grants<'a> {
        self.premises.grants
    }
}

impl Assumptions for Hypothesis<'_> {
    fn is_unknown(&self, key: &str) -> bool {
        matches!(self.premises.open, Open::Unknown(is_unknown) if is_unknown(key))
    }

    fn reopens_unmet(&self) -> bool {
        matches!(self.premises.open, Open::Unmet)
    }

    fn applies(&self, candidate: &Candidate<'_>) -> bool {
        if candidate.is_allow
            && candidate.at.layer == Layer::Resource
            && self.premises.ignores_resource_allows
        {
            return false;
        }
        let is_certain = candidate.open.is_empty();
        let clause = Clause {
            at: candidate.at,
            sid: candidate.sid.map(str::to_owned),
            condition: shortened(candidate.open.join(" and ")),
        };

        let mut trace = self.trace.borrow_mut();
        if !candidate.is_allow {
            if !is_certain && !trace.denies.contains(&clause) {
                trace.denies.push(clause);
            }
            return is_certain;
        }

        let applies = is_certain
            || match self.choice {
                Choice::Only(chosen) => chosen.contains(&clause),
                Choice::Except(excluded) => !excluded.contains(&clause),
            };
        trace.has_skipped_allow |= !applies;
        if applies && !trace.allows.contains(&clause) {
            trace.allows.push(clause);
        }
        applies
    }
}

pub(crate) fn shortened(mut condition: String) -> String {
    if let Some((end, _)) = condition.char_indices().nth(CONDITION_CHARS_MAX) {
        condition.replace_range(end.., "...");
    }
    condition
}

/// The ways in which a request can be allowed.
#[derive(Default)]
pub(crate) struct Ways {
    /// Each assumes no statement that it could do without.
    pub(crate) found: Vec<Trace>,
    /// Whether the search has stopped before it knew that there are no others.
    pub(crate) may_have_more: bool,
}

impl Premises<'_> {
    /// Finds ways in which `is_allowed` is true, in up to `attempts_max` attempts. The first attempt finds one if any exists.
    pub(crate) fn search(self, attempts_max: usize, is_allowed: impl Fn(&Hypothesis<'_>) -> bool) -> Ways {
        let mut ways = Ways::default();
        let (is_allowed_anyway, trace) = self.run(Choice::Only(&[]), &is_allowed);
        if is_allowed_anyway {
            ways.found.push(trace);
            return ways;
        }
        if !trace.has_skipped_allow {
            return ways;
        }

        // Any other way lacks one of the statements of a known way, so each of those is excluded in turn.
        let mut exclusions: Vec<Vec<Clause>> = vec![Vec::new()];
        for attempt in 0..attempts_max {
            let Some(excluded) = exclusions.get(attempt).cloned() else {
                break;
            };
            let Some(way) = self.find_way(&excluded, &is_allowed) else {
                continue;
            };

            let assumed = way.assumed();
            for clause in &assumed {
                let next = [&excluded[..], std::slice::from_ref(clause)].concat();
                if !exclusions.iter().any(|known| is_same_set(known, &next)) {
                    exclusions.push(next);
                }
            }
            if !ways
                .found
                .iter()
                .any(|known| is_same_set(&known.assumed(), &assumed))
            {
                ways.found.push(way);
            }
        }
        ways.may_have_more = exclusions.len() > attempts_max;
        ways
    }

    /// Allows the request without the `excluded` statements, and then drops each assumption that this does not need.
    fn find_way(self, excluded: &[Clause], is_allowed: &impl Fn(&Hypothesis<'_>) -> bool) -> Option<Trace> {
        let (true, mut way) = self.run(Choice::Except(excluded), is_allowed) else {
            return None;
        };
        for clause in way.assumed() {
            let mut fewer = way.assumed();
            fewer.retain(|other| *other != clause);
            if let (true, simpler) = self.run(Choice::Only(&fewer), is_allowed) {
                way = simpler;
            }
        }
        Some(way)
    }

    /// Returns the statements that `evaluate` meets with the assumptions of `way`.
    pub(crate) fn retrace(self, way: &Trace, evaluate: impl Fn(&Hypothesis<'_>) -> bool) -> Trace {
        self.run(Choice::Only(&way.assumed()), &evaluate).1
    }

    fn run(self, choice: Choice<'_>, is_allowed: &impl Fn(&Hypothesis<'_>) -> bool) -> (bool, Trace) {
        let hypothesis = Hypothesis {
            premises: self,
            choice,
            trace: RefCell::default(),
        };
        (is_allowed(&hypothesis), hypothesis.trace.into_inner())
    }
}

fn is_same_set(one: &[Clause], other: &[Clause]) -> bool {
    one.len() == other.len() && one.iter().all(|clause| other.contains(clause))
}
