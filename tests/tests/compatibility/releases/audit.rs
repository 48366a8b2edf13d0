//! The audit trails of a released store.

use super::expected::{object, same, text};
use anyhow::Context;
use kms_tests::cluster::Cluster;
use serde_json::Value;
use std::path::Path;

/// Checks that a search finds the release's records unchanged, and that this version continues the hash
/// chain.
pub(super) fn check_trail(cluster: &Cluster, region: &str, expected: &Value) -> anyhow::Result<()> {
    let audit = |arguments: &[&str]| cluster.kmsctl(&[&["--context", region, "audit"], arguments].concat());
    let lines = audit(&["search", "--event", "Decrypt", "--lines"])?;
    let found: Vec<Value> = lines
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?;
    let records = object(&expected["records"][region])?;
    assert_eq!(found.len(), records.len(), "Decrypt records in {region}");
    for (id, record) in records {
        let shown = found.iter().find(|shown| shown["eventID"] == *id);
        same(
            id,
            record,
            shown.with_context(|| format!("record {id} is missing"))?,
        )?;
    }
    audit(&["verify"]).map(drop)
}

/// Checks that an export written by the release verifies under its signing key, and under no other key.
pub(super) fn check_export(cluster: &Cluster, store: &Path, expected: &Value) -> anyhow::Result<()> {
    let file = store.join(text(&expected["file"])).display().to_string();
    let verify = |key: &str| cluster.kmsctl(&["audit", "verify", &file, "--signed-by", key]);
    verify(&text(&expected["signed_by"]))?;
    let refused = verify(&"0".repeat(64)).unwrap_err().to_string();
    assert!(refused.contains("exit status: 8"), "{refused}");
    Ok(())
}
