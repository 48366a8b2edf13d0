//! `kmsctl seal status`.

use std::rc::Rc;

use kms_proto::admin::v1::SealStatus;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::json as message;
use crate::output::{self, Column};
use crate::session::Session;
use crate::sites::seals::{Node, Nodes};

const NODES: &[Column] = &[
    ("NODE", "/NodeId"),
    ("STATE", "/State"),
    ("ROOT KEY", "/RootKeyId"),
];

const SEALS: &[Column] = &[
    ("NODE", "/NodeId"),
    ("SEAL", "/Name"),
    ("PROVIDER", "/Provider"),
    ("STATE", "/State"),
    ("DETAIL", "/Detail"),
];

/// Prints the seals of every node. Fails only if no node responds.
pub(super) async fn run(session: &Session) -> Result<(), Failure> {
    let Nodes { nodes, missing } = Nodes::survey(session).await?;
    let described = Vec::from_iter(nodes.iter().map(|node| to_json(node)));
    output::print(
        session.format(),
        &json!({ "Nodes": described, "Missing": missing }),
        || tables(&nodes, &missing),
    )
}

fn to_json(node: &Node) -> Value {
    let mut value = message::of(&node.seals);
    value["NodeId"] = json!(node.id);
    if node.seals.sealed {
        value["Reason"] = json!(node.status.not_serving_reason);
    }
    value
}

fn tables(nodes: &[Rc<Node>], missing: &[String]) -> String {
    let mut node_rows = Vec::new();
    let mut seal_rows = Vec::new();
    let mut notes = Vec::new();
    for node in nodes {
        let mut row = to_json(node);
        row["State"] = json!(if node.seals.sealed { "SEALED" } else { "unsealed" });
        node_rows.push(row);

        let seals = &node.seals.seals;
        let has_several_keys = seals.iter().any(|seal| seal.root_key_id != seals[0].root_key_id);
        seal_rows.extend(seals.iter().map(|seal| seal_row(node.id, seal, has_several_keys)));

        notes.extend(
            problems(node)
                .iter()
                .map(|problem| format!("node {}: {problem}", node.id)),
        );
    }

    let notes = notes.iter().chain(missing);
    let notes: Vec<String> = notes.map(|note| note.replace(char::is_control, " ")).collect();
    [
        output::list(&node_rows, NODES),
        output::list(&seal_rows, SEALS),
        notes.join("\n"),
    ]
    .join("\n\n")
}

fn problems(node: &Node) -> Vec<String> {
    // The reason of a sealed node includes its other problems.
    let sealed_reason = node
        .status
        .not_serving_reason
        .as_ref()
        .filter(|_| node.seals.sealed);
    if let Some(reason) = sealed_reason.or(node.seals.problem.as_ref()) {
        return vec![reason.clone()];
    }

    node.seals
        .seals
        .iter()
        .filter_map(|seal| {
            Some(format!(
                "seal \"{}\" does not open: {}",
                seal.name,
                seal.problem.as_ref()?
            ))
        })
        .collect()
}

fn seal_row(node_id: u64, seal: &SealStatus, shows_root_key: bool) -> Value {
    let mut row = message::of(seal);
    row["NodeId"] = json!(node_id);
    row["State"] = json!(state(seal));
    if shows_root_key {
        row["Detail"] = json!(format!("root key {:.8}: {}", seal.root_key_id, seal.detail));
    }
    row
}

fn state(seal: &SealStatus) -> String {
    let tested_at = seal
        .tested_at
        .and_then(|at| jiff::Timestamp::from_second(at.seconds).ok());
    match tested_at {
        _ if seal.problem.is_some() => "FAILING".to_owned(),
        _ if seal.reinstated.is_some() => "REINSTATED".to_owned(),
        Some(time) => format!("tested {}", time.strftime("%Y-%m-%d")),
        None => "NEVER TESTED".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{SealStatus, state};

    #[test]
    fn state_of_a_seal_is_its_most_urgent_fact() {
        let mut seal = SealStatus::default();
        assert_eq!(state(&seal), "NEVER TESTED");

        seal.tested_at.get_or_insert_default().seconds = 1_764_000_000;
        assert_eq!(state(&seal), "tested 2025-11-24");

        seal.reinstated = Some("it had been removed".to_owned());
        assert_eq!(state(&seal), "REINSTATED");

        seal.problem = Some("no token".to_owned());
        assert_eq!(state(&seal), "FAILING");
    }
}
