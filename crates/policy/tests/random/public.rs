//! The same random questions for an evaluator that others have written: `../iam-simulate/README.md`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use proptest::strategy::{Strategy, ValueTree};
use serde_json::{Map, Value, json};

use super::differences::DIFFERENCES;
use super::{number, requests, runner, shown};
use crate::question::{Question, Said, ask_engine};

/// Enough for each known difference to show.
const CASES: u64 = 30_000;

/// iam-simulate, in a process that ends with its input.
struct Public {
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Public {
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

    fn ask(&mut self, question: &Question) -> String {
        let facts = question.facts.iter().filter_map(|(key, said)| match said {
            Said::One(value) => Some((key.clone(), json!(value))),
            // A request without tags or a context has no such key.
            Said::Many(values) => (!values.is_empty()).then(|| (key.clone(), json!(values))),
        });
        let asked = json!({
            "caller": question.arn,
            "action": question.action,
            "resource": question.resource,
            "owner": question.owner,
            "facts": facts.collect::<Map<String, Value>>(),
            "key": question.guarded.as_ref().map(|it| &it.policy),
            "identity": question.identity,
            "boundary": question.boundary,
            "session": question.session,
        });
        let line = format!("{asked}\n");
        self.process
            .stdin
            .as_mut()
            .unwrap()
            .write_all(line.as_bytes())
            .unwrap();
        let mut answer = String::new();
        self.answers.read_line(&mut answer).unwrap();
        assert!(!answer.is_empty(), "no response to {asked}");
        answer.trim().to_owned()
    }
}

/// The engine's answer in the other's words.
fn ours(question: &Question) -> &'static str {
    match ask_engine(question).unwrap() {
        answer if answer.allowed => "Allowed",
        answer if answer.is_explicit_denial() => "ExplicitlyDenied",
        _ => "ImplicitlyDenied",
    }
}

#[test]
#[ignore = "needs iam-simulate, which scripts/test --long installs"]
fn a_public_evaluator_gives_the_same_answer_but_for_what_is_explained() {
    let mut public = Public::start();
    let cases = number("CONCORD_POLICY_CASES").unwrap_or(CASES);
    let (mut runner, questions) = (
        runner(number("CONCORD_POLICY_SEED").unwrap_or(0)),
        requests::question(),
    );
    let (mut explained, mut answers) = (BTreeMap::new(), BTreeMap::new());
    for _ in 0..cases {
        let mut question = questions.new_tree(&mut runner).unwrap().current();
        let mut agree = public.ask(&question) == ours(&question);
        for (name, take_out) in DIFFERENCES {
            let before = (!agree).then(|| question.clone());
            take_out(&mut question);
            if before.is_some_and(|before| before != question) && public.ask(&question) == ours(&question) {
                *explained.entry(*name).or_insert(0) += 1;
                agree = true;
            }
        }
        let answer = ours(&question);
        assert_eq!(answer, public.ask(&question), "{}", shown(&question));
        *answers.entry(answer).or_insert(0) += 1;
    }
    assert!(public.process.wait().unwrap().success());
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
fn every_difference_to_the_public_evaluator_is_explained_in_writing() {
    let page = include_str!("../iam-simulate/README.md");
    let rows = page
        .lines()
        .filter_map(|line| line.strip_prefix("| **")?.split("**").next());
    let names: Vec<_> = DIFFERENCES.iter().map(|(name, _)| *name).collect();
    assert_eq!(rows.collect::<Vec<_>>(), names);
}
