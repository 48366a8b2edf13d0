//! Compares the engine with the reference evaluator on random policies and requests.
//!
//! The generators use few callers, actions, resources, condition keys and values, so statements often match
//! or nearly match.
//!
//! `CONCORD_POLICY_CASES` sets the number of queries (default 5,000, with 1,000 per seed).
//! `CONCORD_POLICY_SEED` runs a single seed. A failing query is shrunk; add it to the decision tables under
//! the rule that it broke.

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

use crate::query::{Query, evaluate_with_engine, explicit, implicit};
use crate::reference_evaluator;

const CASES_PER_SEED: u32 = 1000;

#[test]
fn engine_and_reference_agree_on_random_queries() {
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
        match runner.run(&requests::query(), |query| {
            compare(&query).map_err(TestCaseError::fail)
        }) {
            Ok(()) => {}
            Err(TestError::Fail(difference, query)) => {
                panic!("seed {seed}: {difference}\n{}", shown(&query));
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

/// Agreement would mean little if almost all requests were implicitly denied.
#[test]
fn random_queries_reach_every_outcome() {
    let mut runner = runner(0);
    let mut answers = BTreeMap::new();
    for _ in 0..CASES_PER_SEED {
        let query = requests::query().new_tree(&mut runner).unwrap().current();
        let answer = reference_evaluator::decide(&query);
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

/// Fails if the evaluators disagree on the decision or on whether a denial is explicit, or if the statement
/// that the engine cites does not apply to the request.
fn compare(query: &Query) -> Result<(), String> {
    let engine = evaluate_with_engine(query)?;
    let second = reference_evaluator::decide(query);
    if engine.allowed != second.allowed || engine.is_explicit_denial() != second.is_explicit_denial() {
        return Err(format!(
            "the engine returns {engine:?}, but the reference evaluator returns {second:?}"
        ));
    }
    let effect = if engine.allowed { "Allow" } else { "Deny" };
    match engine.statement {
        Some(named) if !reference_evaluator::confirms(query, named, effect) => Err(format!(
            "the engine cites a statement that does not apply: {engine:?}"
        )),
        _ => Ok(()),
    }
}

fn shown(query: &Query) -> String {
    let documents = json!({
        "resource": query.resource_policy.as_ref().map(|it| &it.policy),
        "identity": query.identity,
        "boundary": query.boundary,
        "session": query.session,
    });
    let Query {
        arn,
        caller_type,
        action,
        resource,
        owner,
        facts,
        grant,
        ..
    } = query;
    format!(
        "{arn} ({caller_type:?}) requests {action} on {resource} of {owner}, grant: {grant:?}, facts: {facts:?}\n{documents:#}"
    )
}

#[allow(
    clippy::disallowed_methods,
    reason = "configures the test run and does not affect decisions"
)]
fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}
