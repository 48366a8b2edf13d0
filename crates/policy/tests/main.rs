//! Who may do what: the engine's answers against AWS's documentation.
//!
//! - `decisions/*.json` are decisions that AWS's pages state; every one is asked of the engine.
//! - `second_opinion` is an evaluator of its own, written from the same pages, plain and slow. It has to answer the tables, too.
//! - `random` gives both evaluators policies and requests that nearly match, and wants one answer.
//! - `iam-simulate` is a public evaluator, which gets the same; its README explains where it answers otherwise.

#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod question;
mod random;
mod second_opinion;
mod table;

use question::{Answer, Question};
use table::{Decision, Expected};

/// One line for each decision that `answer` gets wrong.
fn wrong(decisions: &[Decision], answer: impl Fn(&Question) -> Result<Answer, String>) -> Vec<String> {
    let mut wrong = Vec::new();
    for decision in decisions {
        if let Err(difference) = decision.check(&answer) {
            wrong.push(format!("{}\n  {}\n  {difference}", decision.place, decision.rule));
        }
    }
    wrong
}

#[test]
fn the_engine_decides_as_awss_pages_say() {
    let decisions: Vec<_> = table::decisions()
        .into_iter()
        .filter(|it| it.engine.is_none())
        .collect();
    let wrong = wrong(&decisions, question::ask_engine);
    assert!(
        wrong.is_empty(),
        "{} of {} decisions are wrong:\n{}",
        wrong.len(),
        decisions.len(),
        wrong.join("\n")
    );
}

/// The second opinion reads no policy critically, so that refusals are not asked of it.
#[test]
fn the_second_opinion_agrees_with_the_tables() {
    let decisions: Vec<_> = table::decisions()
        .into_iter()
        .filter(|it| it.engine.is_none() && it.expected != Expected::Malformed)
        .collect();
    let wrong = wrong(&decisions, |question| Ok(second_opinion::decide(question)));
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
            decision.place,
            decision.rule
        );
        let public = ["https://docs.aws.amazon.com/", "https://repost.aws/"];
        assert!(
            public.iter().any(|page| decision.source.starts_with(page)),
            "{}: {}",
            decision.place,
            decision.source
        );
    }
}
