//! `kmsctl seal status`.

use serde_json::{Value, json};

use super::nodes::Nodes;
use crate::failure::Failure;
use crate::output::{self, Column};
use crate::session::Session;
use crate::{json as message, pages};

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
    let nodes = nodes.iter().map(|node| {
        let mut value = message::of(&node.seals);
        value["NodeId"] = json!(node.id);
        if node.seals.sealed {
            value["Reason"] = json!(node.status.not_serving_reason);
        }
        value
    });
    let nodes: Vec<Value> = nodes.collect();
    output::print(
        session.format(),
        &json!({ "Nodes": nodes, "Missing": missing }),
        || tables(&nodes, &missing),
    )
}

fn tables(nodes: &[Value], missing: &[String]) -> String {
    let mut node_rows = Vec::new();
    let mut seal_rows = Vec::new();
    let mut notes = Vec::new();
    for node in nodes {
        let id = &node["NodeId"];
        let seals = pages::rows(node, "Seals");
        let mut row = node.clone();
        row["State"] = json!(if node["Sealed"] == true {
            "SEALED"
        } else {
            "unsealed"
        });
        node_rows.push(row);

        let has_several_keys = seals
            .iter()
            .any(|seal| seal["RootKeyId"] != seals[0]["RootKeyId"]);
        seal_rows.extend(seals.iter().map(|seal| seal_row(id, seal, has_several_keys)));

        // The reason of a sealed node includes its other problems.
        match node["Reason"].as_str().or(node["Problem"].as_str()) {
            Some(reason) => notes.push(format!("node {id}: {reason}")),
            None => notes.extend(seals.iter().filter_map(|seal| {
                Some(format!(
                    "node {id}: seal {} does not open: {}",
                    seal["Name"],
                    seal["Problem"].as_str()?
                ))
            })),
        }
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

fn seal_row(node_id: &Value, seal: &Value, shows_root_key: bool) -> Value {
    let text = |member: &str| seal[member].as_str().unwrap_or_default();
    let mut row = seal.clone();
    row["NodeId"] = node_id.clone();
    row["State"] = json!(match text("TestedAt").split_once('T') {
        _ if seal["Problem"].is_string() => "FAILING".to_owned(),
        _ if seal["Reinstated"].is_string() => "REINSTATED".to_owned(),
        Some((date, _)) => format!("tested {date}"),
        None => "NEVER TESTED".to_owned(),
    });
    if shows_root_key {
        row["Detail"] = json!(format!("root key {:.8}: {}", text("RootKeyId"), text("Detail")));
    }
    row
}
