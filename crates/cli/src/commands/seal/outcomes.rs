//! Prints what a seal command did on each node.

use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::sites::seals::incomplete;

/// Prints what a command did on each node. Fails if it failed on any node, or if any is `missing`.
pub(super) fn report(
    session: &Session,
    mut outcomes: Vec<(u64, Result<String, Failure>)>,
    missing: &[String],
) -> Result<(), Failure> {
    outcomes.sort_by_key(|(id, _)| *id);
    let mut rows = Vec::<Value>::new();
    let mut lines = Vec::new();
    let mut failures = Vec::new();
    for (id, outcome) in outcomes {
        match outcome {
            Ok(text) => {
                lines.push(format!("node {id}: {text}"));
                rows.push(json!({ "NodeId": id, "Outcome": text }));
            }
            Err(failure) => {
                rows.push(json!({ "NodeId": id, "Error": failure.to_string() }));
                failures.push((id, failure));
            }
        }
    }

    if !lines.is_empty() {
        output::print(
            session.format(),
            &json!({ "Nodes": rows, "Missing": missing }),
            || lines.join("\n"),
        )?;
    }

    let is_one_error = failures
        .windows(2)
        .all(|pair| pair[0].1.to_string() == pair[1].1.to_string());
    if lines.is_empty() && is_one_error {
        let last = failures.pop();
        if let Some((_, failure)) = last {
            return Err(failure);
        }
    }

    let failed = failures
        .iter()
        .map(|(id, failure)| format!("node {id}: {failure}"));
    let problems: Vec<String> = failed.chain(missing.iter().cloned()).collect();
    if problems.is_empty() {
        Ok(())
    } else {
        Err(incomplete(
            "the command did not succeed on every node",
            &problems,
            REPEAT,
        ))
    }
}

const REPEAT: &str = "Fix this, and run the same command again.";
