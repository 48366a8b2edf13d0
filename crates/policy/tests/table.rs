//! Loads the decision tables. `decisions/README.md` describes their format.

mod facts;
mod grants;
mod setup;

use serde_json::{Map, Value};

use crate::query::{Query, Verdict};

/// One decision from the tables, ready to evaluate.
#[derive(Debug)]
pub(crate) struct Decision {
    /// File, scene and decision, counted from 1.
    pub(crate) location: String,
    pub(crate) rule: String,
    pub(crate) source: String,
    pub(crate) expected: Expected,
    /// The expected cause of the denial, as AWS's error message words it.
    message: Option<String>,
    /// If set, the reason why the engine skips this decision.
    pub(crate) engine: Option<String>,
    /// One query per permission that the operation needs. The first denial decides the result.
    queries: Vec<Query>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Expected {
    Allow,
    Deny,
    Malformed,
}

impl Decision {
    /// Evaluates the queries with `answer`, and describes any difference from the table.
    pub(crate) fn check(&self, answer: &impl Fn(&Query) -> Result<Verdict, String>) -> Result<(), String> {
        let mut denied = None;
        for query in &self.queries {
            match answer(query) {
                Err(_) if self.expected == Expected::Malformed => return Ok(()),
                Err(error) => return Err(format!("rejected: {error}")),
                Ok(answer) if !answer.allowed && denied.is_none() => denied = Some((query, answer)),
                Ok(_) => {}
            }
        }
        match (self.expected, denied) {
            (Expected::Allow, None) => Ok(()),
            (Expected::Allow, Some((query, answer))) => Err(format!(
                "should be allowed; {} on {}: {}",
                query.action, query.resource, answer.message
            )),
            (Expected::Deny, None) => Err("should be denied".to_owned()),
            (Expected::Deny, Some((_, answer))) => match &self.message {
                Some(message) if message != answer.message => Err(format!(
                    "denied for the wrong reason: expected {message:?}, got {:?}",
                    answer.message
                )),
                _ => Ok(()),
            },
            (Expected::Malformed, _) => Err("a document should be rejected".to_owned()),
        }
    }
}

/// All decisions of all tables.
#[allow(
    clippy::disallowed_methods,
    reason = "the test reads table files; the code under test does no IO"
)]
pub(crate) fn decisions() -> Vec<Decision> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/decisions");
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    files.sort();
    let mut decisions = Vec::new();
    for path in files {
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let table: Value = serde_json::from_str(&std::fs::read_to_string(&path).unwrap()).unwrap();
        for (scene, number) in table["scenes"].as_array().unwrap().iter().zip(1..) {
            for (decision, line) in scene["decisions"].as_array().unwrap().iter().zip(1..) {
                decisions.push(read(
                    format!("{name}, scene {number}, decision {line}"),
                    scene,
                    decision,
                ));
            }
        }
    }
    decisions
}

fn read(location: String, scene: &Value, decision: &Value) -> Decision {
    let mut all = scene.as_object().unwrap().clone();
    all.remove("decisions");
    for (name, value) in decision.as_object().unwrap() {
        overlay(&mut all, name, value);
    }
    let text = |name: &str| all.get(name).map(|it| it.as_str().unwrap().to_owned());
    Decision {
        rule: text("rule").unwrap(),
        source: text("source").unwrap(),
        expected: match all["expect"].as_str().unwrap() {
            "allow" => Expected::Allow,
            "deny" => Expected::Deny,
            "malformed" => Expected::Malformed,
            other => panic!("{location}: {other}"),
        },
        message: text("message"),
        engine: text("engine"),
        queries: setup::queries(&all),
        location,
    }
}

/// Overrides a scene's member with a decision's. Objects are merged member by member, and null removes a
/// member.
fn overlay(all: &mut Map<String, Value>, name: &str, value: &Value) {
    match (all.get_mut(name), value) {
        (Some(Value::Object(below)), Value::Object(above)) => {
            for (name, value) in above {
                if value.is_null() {
                    below.remove(name);
                } else {
                    below.insert(name.clone(), value.clone());
                }
            }
        }
        (_, Value::Null) => {
            all.remove(name);
        }
        (_, Value::Object(above)) => {
            let given = above.iter().filter(|(_, value)| !value.is_null());
            all.insert(
                name.to_owned(),
                given.map(|(name, value)| (name.clone(), value.clone())).collect(),
            );
        }
        _ => {
            all.insert(name.to_owned(), value.clone());
        }
    }
}
