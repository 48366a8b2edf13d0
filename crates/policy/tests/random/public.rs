//! Compares the engine with iam-simulate, a third-party evaluator. See `../iam-simulate/README.md`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use proptest::strategy::{Strategy, ValueTree};
use serde_json::{Map, Value, json};

use super::differences::DIFFERENCES;
use super::{number, requests, runner, shown};
use crate::query::{FactValue, Query, evaluate_with_engine};

/// Enough queries to hit every known difference.
const CASES: u64 = 30_000;

/// An iam-simulate child process, which exits when its input is closed.
struct IamSimulate {
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl IamSimulate {
    #[allow(
        clippy::disallowed_methods,
        reason = "locates a test tool and does not affect decisions"
    )]
    fn start() -> Self {
        let modules = std::env::var_os("CONCORD_IAM_SIMULATE")
            .unwrap_or_else(|| panic!("set CONCORD_IAM_SIMULATE to a node_modules folder with iam-simulate"));
        let mut process = Command::new("node")
            .arg(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/tests/iam-simulate/answer.mjs"
            ))
            .arg(modules)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        Self { process, answers }
    }

    fn evaluate(&mut self, query: &Query) -> String {
        let facts = query.facts.iter().filter_map(|(key, actual)| match actual {
            FactValue::One(value) => Some((key.clone(), json!(value))),
            // A request without tags or an encryption context lacks the key entirely.
            FactValue::Many(values) => (!values.is_empty()).then(|| (key.clone(), json!(values))),
        });
        let request = json!({
            "caller": query.arn,
            "action": query.action,
            "resource": query.resource,
            "owner": query.owner,
            "facts": facts.collect::<Map<String, Value>>(),
            "key": query.resource_policy.as_ref().map(|it| &it.policy),
            "identity": query.identity,
            "boundary": query.boundary,
            "session": query.session,
        });
        let line = format!("{request}\n");
        self.process
            .stdin
            .as_mut()
            .unwrap()
            .write_all(line.as_bytes())
            .unwrap();
        let mut answer = String::new();
        self.answers.read_line(&mut answer).unwrap();
        assert!(!answer.is_empty(), "no response to {request}");
        answer.trim().to_owned()
    }
}

/// The engine's decision, in iam-simulate's terms.
fn engine_result(query: &Query) -> &'static str {
    match evaluate_with_engine(query).unwrap() {
        answer if answer.allowed => "Allowed",
        answer if answer.is_explicit_denial() => "ExplicitlyDenied",
        _ => "ImplicitlyDenied",
    }
}

#[test]
#[ignore = "needs iam-simulate, which scripts/test --long installs"]
fn iam_simulate_agrees_except_for_documented_differences() {
    let mut simulator = IamSimulate::start();
    let cases = number("CONCORD_POLICY_CASES").unwrap_or(CASES);
    let (mut runner, queries) = (
        runner(number("CONCORD_POLICY_SEED").unwrap_or(0)),
        requests::query(),
    );
    let (mut explained, mut answers) = (BTreeMap::new(), BTreeMap::new());
    for _ in 0..cases {
        let mut query = queries.new_tree(&mut runner).unwrap().current();
        let mut agree = simulator.evaluate(&query) == engine_result(&query);
        for (name, remove) in DIFFERENCES {
            let before = (!agree).then(|| query.clone());
            remove(&mut query);
            if before.is_some_and(|before| before != query)
                && simulator.evaluate(&query) == engine_result(&query)
            {
                *explained.entry(*name).or_insert(0) += 1;
                agree = true;
            }
        }
        let answer = engine_result(&query);
        assert_eq!(answer, simulator.evaluate(&query), "{}", shown(&query));
        *answers.entry(answer).or_insert(0) += 1;
    }
    assert!(simulator.process.wait().unwrap().success());
    let differing: u64 = explained.values().sum();
    eprintln!(
        "iam-simulate: {cases} queries, {differing} differences, all explained\n{explained:#?}\n{answers:?}"
    );
    assert!(answers.len() == 3 && answers.values().all(|count| *count > cases / 10));
    for (name, _) in DIFFERENCES {
        assert!(
            cases < CASES || explained.contains_key(name),
            "{name:?} explains nothing"
        );
    }
}

#[test]
fn every_iam_simulate_difference_is_documented() {
    let page = include_str!("../iam-simulate/README.md");
    let rows = page
        .lines()
        .filter_map(|line| line.strip_prefix("| **")?.split("**").next());
    let names: Vec<_> = DIFFERENCES.iter().map(|(name, _)| *name).collect();
    assert_eq!(rows.collect::<Vec<_>>(), names);
}
