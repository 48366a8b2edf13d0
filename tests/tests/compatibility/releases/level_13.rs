//! What a store of release 0.5.0 adds: protected accounts, blocks in all regions, adopted keys, KMIP devices,
//! further kinds of KMIP object, and the histories in a backup store.

use super::access::credentials_of;
use super::expected::{
    array, assert_contains, assert_same_entries, decrypt_outcome, keyed_by, object, same, text,
};
use super::{EAST, Store, WEST, admissions, audit, kmip};
use anyhow::Context;
use kms_harness::aws_client::AwsClient;
use kms_harness::calls::{SETTLED, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::wait::until;
use serde_json::{Value, json};

/// Checks what a backup of the region also contains.
pub(super) async fn check_contents(cluster: &Cluster, store: &Store, region: &str) -> anyhow::Result<()> {
    let expected = &store.expected["level_13"];

    let migration = kmsctl_json(cluster, region, &["migrate", "status"])?;
    let adoptions = keyed_by("Arn", &migration["Keys"]);
    assert_same_entries("adoptions", &expected["adoptions"][region], &adoptions)?;

    let devices = kmsctl_json(cluster, region, &["kmip", "devices", "list"])?;
    assert_contains("devices", &expected["devices"], &devices["Devices"])?;

    kmip::check_exchanges(
        cluster,
        region,
        &store.expected["level_12"],
        &expected["exchanges"],
    )
    .await?;
    admissions::check(cluster, store, region).await?;

    for call in array(&expected["calls"])? {
        if call["at"] == region && call["region"] == region {
            check_call(cluster, store, call).await?;
        }
    }
    Ok(())
}

/// Checks what needs both regions, the audit trail or the backup store.
pub(super) async fn check(cluster: &Cluster, store: &Store, expected: &Value) -> anyhow::Result<()> {
    for (event, records) in object(&expected["records"])? {
        audit::check_records(cluster, EAST, event, records)?;
    }

    for call in array(&expected["calls"])? {
        if call["at"] != call["region"] {
            check_call(cluster, store, call).await?;
        }
    }

    check_converted_grant(cluster, store, expected).await?;

    check_protections(cluster, &expected["protections"])?;

    let listed = kmsctl_json(cluster, EAST, &["backup", "list"])?;
    let relations = array(&listed["Histories"])?
        .iter()
        .map(|history| (text(&history["Incarnation"]), history["Relation"].clone()));
    same("histories", &expected["histories"], &relations.collect())
}

pub(super) fn check_protections(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    for (key, protection) in object(expected)? {
        let shown = kmsctl_json(cluster, EAST, &["keys", "describe", key])?;
        same(key, protection, &shown["KeyMetadata"]["OutageProtection"])?;
    }
    Ok(())
}

/// The release kept a protected key's grant in its owner. The partner serves the grantee after the upgrade.
async fn check_converted_grant(cluster: &Cluster, store: &Store, expected: &Value) -> anyhow::Result<()> {
    let calls = array(&expected["calls"])?;
    let of_grantee = calls.iter().find(|call| call["who"] == "grantee");
    let mut call = of_grantee.context("the store has no call of a grantee")?.clone();
    call["at"] = WEST.into();

    until("the copy of the grant", SETTLED, || async {
        let shown = kmsctl_json(cluster, EAST, &["keys", "describe", &text(&call["key"])])?;
        let protection = &shown["KeyMetadata"]["OutageProtection"];
        anyhow::ensure!(protection == "protected", "{protection}");
        Ok(())
    })
    .await?;
    check_call(cluster, store, &call).await
}

/// Repeats a Decrypt that is signed for one region, and sent to that region or to its stand-in.
pub(super) async fn check_call(cluster: &Cluster, store: &Store, call: &Value) -> anyhow::Result<()> {
    let client = AwsClient::new(cluster, &text(&call["at"]), store.clock_offset_ms)?
        .signing_for(&text(&call["region"]));
    let caller = credentials_of(&client, &store.expected["rights"], &text(&call["who"])).await?;

    let request = json!({ "KeyId": call["key"], "CiphertextBlob": call["blob"] });
    let response = client.kms(&caller, "Decrypt", &request).await?;
    anyhow::ensure!(
        call["expected"] == *decrypt_outcome(&response),
        "{call}: {response}"
    );
    Ok(())
}
