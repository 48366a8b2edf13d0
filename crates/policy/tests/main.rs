//! Checks the policy engine against AWS's documentation and against two other evaluators.
//!
//! - `decisions/*.json` lists decisions that AWS's documentation states. The engine must agree with each.
//! - `reference_evaluator` is a simple, slow evaluator written from the same documentation. It must agree
//!   with the tables too.
//! - `random` generates policies and requests that nearly match, and requires both evaluators to agree.
//! - `iam-simulate` is a third-party evaluator that gets the same random queries. Its README explains the
//!   known differences.

#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod query;
mod random;
mod reference_evaluator;
mod table;

use query::{Query, Verdict};
use table::{Decision, Expected};

/// Returns a description of each decision that `answer` gets wrong.
fn wrong(decisions: &[Decision], answer: impl Fn(&Query) -> Result<Verdict, String>) -> Vec<String> {
    let mut wrong = Vec::new();
    for decision in decisions {
        if let Err(difference) = decision.check(&answer) {
            wrong.push(format!(
                "{}\n  {}\n  {difference}",
                decision.location, decision.rule
            ));
        }
    }
    wrong
}

#[test]
fn engine_agrees_with_the_decision_tables() {
    let decisions: Vec<_> = table::decisions()
        .into_iter()
        .filter(|it| it.engine.is_none())
        .collect();
    let wrong = wrong(&decisions, query::evaluate_with_engine);
    assert!(
        wrong.is_empty(),
        "{} of {} decisions are wrong:\n{}",
        wrong.len(),
        decisions.len(),
        wrong.join("\n")
    );
}

/// The reference evaluator does not validate policies, so decisions that expect a rejection are skipped.
#[test]
fn reference_evaluator_agrees_with_the_decision_tables() {
    let decisions: Vec<_> = table::decisions()
        .into_iter()
        .filter(|it| it.engine.is_none() && it.expected != Expected::Malformed)
        .collect();
    let wrong = wrong(&decisions, |query| Ok(reference_evaluator::decide(query)));
    assert!(
        wrong.is_empty(),
        "{} decisions are wrong:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

#[test]
fn every_decision_names_its_rule_and_a_public_page() {
    for decision in table::decisions() {
        assert!(
            decision.rule.ends_with('.'),
            "{}: {:?}",
            decision.location,
            decision.rule
        );
        let public = ["https://docs.aws.amazon.com/", "https://repost.aws/"];
        assert!(
            public.iter().any(|page| decision.source.starts_with(page)),
            "{}: {}",
            decision.location,
            decision.source
        );
    }
}
