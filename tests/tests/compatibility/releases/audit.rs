//! The audit trails of a released store.

use super::expected::{object, same, text};
use super::{EAST, Store, WEST};
use anyhow::Context;
use kms_harness::cluster::Cluster;
use kms_harness::names::NodeName;
use serde_json::Value;
use std::fs;
use std::path::Path;

/// Checks that a search finds the release's records unchanged, and that this version continues the hash
/// chain.
pub(super) fn check_trail(cluster: &Cluster, region: &str, expected: &Value) -> anyhow::Result<()> {
    check_records(cluster, region, "Decrypt", &expected["records"][region])?;
    cluster
        .kmsctl(&["--context", region, "audit", "verify"])
        .map(drop)
}

/// Checks that a search for an event finds exactly these records.
pub(super) fn check_records(
    cluster: &Cluster,
    region: &str,
    event: &str,
    expected: &Value,
) -> anyhow::Result<()> {
    let lines = cluster.kmsctl(&[
        "--context",
        region,
        "audit",
        "search",
        "--local",
        "--event",
        event,
        "--lines",
    ])?;
    let found: Vec<Value> = lines
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?;
    let records = object(expected)?;
    assert_eq!(found.len(), records.len(), "{event} records in {region}");
    for (id, record) in records {
        let shown = found.iter().find(|shown| shown["eventID"] == *id);
        same(
            id,
            record,
            shown.with_context(|| format!("record {id} is missing"))?,
        )?;
    }
    Ok(())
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

/// The release's node in eu-west-1 was killed, so its journal remains. A power failure would also have
/// discarded the end of the segment, which the test therefore cuts off.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn journal_of_release_583ec436_restores_unsynced_records() -> anyhow::Result<()> {
    let store = Store::read("583ec436")?;
    let cluster = store.cluster(&[EAST, WEST]).await?;
    let trail = cluster.node(&NodeName::new(WEST, 1)).data().join("audit");
    let segment = trail.join("00000000000000000001.jsonl");
    let written = fs::read(&segment)?;
    // The first frame's offset follows its checksum and its segment's number.
    let journal = fs::read(trail.join("active.journal"))?;
    let synced_bytes = usize::try_from(u64::from_be_bytes(journal[12..20].try_into()?))?;
    assert!(synced_bytes < written.len(), "the journal has no lines");
    fs::write(&segment, &written[..synced_bytes])?;

    cluster.bring_up().await?;
    assert!(fs::read(&segment)?.starts_with(&written), "lines were lost");
    check_trail(&cluster, WEST, &store.expected["rights"]["audit"])?;
    cluster.passed();
    Ok(())
}
