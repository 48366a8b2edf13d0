//! Describes the changes to a key that a failover has rolled back.

use kms_text::count;
use serde_json::{Value, json};

use crate::pages;

/// Adds the member `Undone` to a row: a short description of each rolled-back change.
pub(crate) fn describe_changes(row: &Value) -> Value {
    let mut undone = Vec::new();
    match row["RotationPeriodDays"].as_u64() {
        Some(0) => undone.push("automatic rotation turned off".to_owned()),
        Some(days) => undone.push(format!("automatic rotation every {days} days")),
        None => {}
    }
    match row["OnDemandRotations"].as_u64() {
        None | Some(0) => {}
        Some(rotations) => undone.push(count(rotations, "on-demand rotation")),
    }
    for region in pages::rows(row, "ReplicaRegions")
        .iter()
        .filter_map(Value::as_str)
    {
        undone.push(format!("a replica in {region}"));
    }
    if let Some(region) = row["MovedTo"].as_str() {
        undone.push(format!("the move to {region}"));
    }
    if let Some(id) = row["ImportedMaterialId"].as_str() {
        undone.push(format!("the import of material {id}"));
    }
    for setting in pages::rows(row, "Settings").iter().filter_map(Value::as_str) {
        undone.push(format!("the {setting}"));
    }
    let mut row = row.clone();
    row["Undone"] = json!(undone.join(", "));
    row
}
