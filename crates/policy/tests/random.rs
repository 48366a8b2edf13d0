//! Random policies and requests, made so that statements often nearly match: few callers, actions, resources, condition keys and
//! values, which collide all the time. The engine and the second opinion have to give one answer.
//!
//! `CONCORD_POLICY_CASES` sets how many are asked (5,000 when unset), a thousand for each seed; `CONCORD_POLICY_SEED` runs one
//! seed alone. What fails is made small and becomes a decision in the tables, under the rule that was broken.

mod conditions;
mod differences;
mod documents;
mod public;
mod requests;

use std::collections::BTreeMap;

use kms_policy::Layer;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};
use serde_json::json;

use crate::question::{Question, ask_engine, explicit, implicit};
use crate::second_opinion;

const CASES_PER_SEED: u32 = 1000;

#[test]
fn both_evaluators_give_one_answer() {
    let seeds = match number("CONCORD_POLICY_SEED") {
        Some(seed) => seed..seed + 1,
        None => {
            0..number("CONCORD_POLICY_CASES")
                .unwrap_or(5_000)
                .div_ceil(CASES_PER_SEED.into())
        }
    };
    for seed in seeds {
        let mut runner = runner(seed);
        match runner.run(&requests::question(), |question| {
            compare(&question).map_err(TestCaseError::fail)
        }) {
            Ok(()) => {}
            Err(TestError::Fail(difference, question)) => {
                panic!("seed {seed}: {difference}\n{}", shown(&question));
            }
            Err(TestError::Abort(reason)) => panic!("seed {seed}: {reason}"),
        }
    }
}

fn runner(seed: u64) -> TestRunner {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let config = Config {
        cases: CASES_PER_SEED,
        failure_persistence: None,
        max_shrink_iters: 100_000,
        ..Config::default()
    };
    TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &bytes))
}

/// If almost all requests were denied for want of an Allow, agreement would mean little.
#[test]
fn random_requests_reach_every_answer() {
    let mut runner = runner(0);
    let mut answers = BTreeMap::new();
    for _ in 0..CASES_PER_SEED {
        let question = requests::question().new_tree(&mut runner).unwrap().current();
        let answer = second_opinion::decide(&question);
        *answers.entry(answer.message).or_insert(0) += 1;
    }
    let layers = [Layer::Resource, Layer::Identity, Layer::Boundary, Layer::Session];
    let denials = layers
        .iter()
        .flat_map(|layer| [explicit(*layer), implicit(*layer)]);
    for (answer, at_least) in denials.map(|message| (message, 5)).chain([("", 200)]) {
        assert!(
            answers.get(answer).is_some_and(|count| *count >= at_least),
            "{answer:?} in {answers:?}"
        );
    }
}

/// Says what the evaluators disagree about: the answer, whether a statement denies it, or whether the statement that the engine
/// names fits the request at all.
fn compare(question: &Question) -> Result<(), String> {
    let engine = ask_engine(question)?;
    let second = second_opinion::decide(question);
    if engine.allowed != second.allowed || engine.is_explicit_denial() != second.is_explicit_denial() {
        return Err(format!(
            "the engine returns {engine:?}, but the reference evaluator returns {second:?}"
        ));
    }
    let effect = if engine.allowed { "Allow" } else { "Deny" };
    match engine.statement {
        Some(named) if !second_opinion::confirms(question, named, effect) => Err(format!(
            "the engine cites a statement that does not apply: {engine:?}"
        )),
        _ => Ok(()),
    }
}

fn shown(question: &Question) -> String {
    let documents = json!({
        "resource": question.guarded.as_ref().map(|it| &it.policy),
        "identity": question.identity,
        "boundary": question.boundary,
        "session": question.session,
    });
    let Question {
        arn,
        who,
        action,
        resource,
        owner,
        facts,
        grant,
        ..
    } = question;
    format!(
        "{arn} ({who:?}) requests {action} on {resource} of {owner}, grant: {grant:?}, facts: {facts:?}\n{documents:#}"
    )
}

#[allow(
    clippy::disallowed_methods,
    reason = "configures the test run and does not affect decisions"
)]
fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}
