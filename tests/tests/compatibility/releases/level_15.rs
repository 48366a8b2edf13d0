//! What a store of release 0.7.0 adds: cancelled deletions, deactivations, protection by default, a stand-in's records
//! of unlinked keys, further kinds of deleted key, the origins of sessions, and rehearsals.

use super::expected::{array, assert_contains, bytes, keyed_by, same, text};
use super::level_13::check_call;
use super::{EAST, Store};
use kms_harness::calls::{SETTLED, any_kms, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::imports::{import, import_request_for};
use kms_harness::ledger::decrypt;
use kms_harness::wait::until;
use serde_json::{Value, json};

/// The material of the imported key that was deleted.
const IMPORTED: [u8; 32] = [b'd'; 32];

/// Checks what a backup of the region also contains.
pub(super) async fn check_contents(cluster: &Cluster, store: &Store, region: &str) -> anyhow::Result<()> {
    let expected = &store.expected["level_15"];
    for call in array(&expected["calls"])? {
        if call["at"] == region && call["region"] == region {
            check_call(cluster, store, call).await?;
        }
    }
    if region != EAST {
        return Ok(());
    }

    let deleted = &expected["deleted"];
    let (recovered, not_found) = (&deleted["multi-Region, recovered"], json!("NotFoundException"));
    for (key, outcome) in [
        (recovered, &recovered["key"]),
        (&deleted["multi-Region"], &not_found),
        (&deleted["imported"], &not_found),
    ] {
        let call = json!({
            "at": EAST, "region": EAST, "who": "administrator", "key": key["key"], "blob": key["blob"], "expected": outcome,
        });
        check_call(cluster, store, &call).await?;
    }
    Ok(())
}

/// Checks the release's audit records. Call it before the session is used again.
pub(super) fn check_records(cluster: &Cluster, store: &Store, expected: &Value) -> anyhow::Result<()> {
    let access_key = text(&store.expected["rights"]["callers"]["session-origin"][0]);
    let search = ["--context", EAST, "audit", "search", "--local", "--lines"];
    let filter = ["--event", "Decrypt", "--access-key", &access_key];
    let lines = cluster.kmsctl(&[&search[..], &filter].concat())?;
    let found: Value = lines
        .lines()
        .map(serde_json::from_str::<Value>)
        .collect::<Result<_, _>>()?;
    same(
        "the session's calls",
        &expected["origin"],
        &keyed_by("eventID", &found),
    )?;

    // This version may have added a rehearsal of its own.
    let listed = kmsctl_json(cluster, EAST, &["backup", "rehearsals"])?;
    assert_contains(
        "rehearsals",
        &expected["rehearsals"],
        &keyed_by("EventId", &listed["Rehearsals"]),
    )
}

/// Checks what eu-west-1 allows and refuses for the callers of us-east-1.
pub(super) async fn check_copies(cluster: &Cluster, store: &Store, expected: &Value) -> anyhow::Result<()> {
    for call in array(&expected["calls"])? {
        if call["at"] != call["region"] {
            check_call(cluster, store, call).await?;
        }
    }
    Ok(())
}

/// Recovers the deleted keys from the release's backups. Call it after the other checks of the store's contents.
pub(super) async fn check_recovery(cluster: &Cluster, deleted: &Value) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, EAST)?;
    for kind in ["multi-Region", "imported"] {
        let arn = text(&deleted[kind]["key"]);
        cluster.kmsctl(&[
            "--context",
            EAST,
            "backup",
            "recover-key",
            &arn,
            "--reason",
            "test",
        ])?;
        if kind == "imported" {
            let request = import_request_for(&mut kms, &arn, &IMPORTED).await?;
            import(&mut kms, request).await?;
        }

        let ciphertext = bytes(&deleted[kind]["blob"])?;
        let plaintext = until("the recovered key", SETTLED, || async {
            cluster.kmsctl(&["--context", EAST, "keys", "enable", &arn])?;
            decrypt(&mut kms.clone(), &ciphertext).await
        });
        assert_eq!(plaintext.await?, b"kept", "{kind}");
    }
    Ok(())
}
