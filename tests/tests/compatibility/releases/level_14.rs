//! What a store of release 0.6.0 adds: a snapshot, deleted keys, the grants and imported material of protected
//! keys, the creators of access keys, and a restored node that is still fenced.

use super::access::credentials_of;
use super::expected::{array, assert_contains, bytes, decrypt_outcome, keyed_by, object, same, text};
use super::level_13::{check_call, check_protections};
use super::{EAST, Store, WEST, audit};
use anyhow::Context;
use kms_harness::aws_client::AwsClient;
use kms_harness::calls::{CALL, SETTLED, any_kms, enabled, kmsctl_json, status};
use kms_harness::cluster::Cluster;
use kms_harness::hsm_region::refusal;
use kms_harness::imports::{EXISTING, import, import_request_for};
use kms_harness::ledger::{decrypt, within};
use kms_harness::names::NodeName;
use kms_harness::operators::{add_operator, two_operators};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::GetPublicKeyRequest;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Checks what a backup of the region also contains.
pub(super) async fn check_contents(cluster: &Cluster, store: &Store, region: &str) -> anyhow::Result<()> {
    let expected = &store.expected["level_14"];

    for call in array(&expected["calls"])? {
        if call["at"] == region && call["region"] == region {
            check_call(cluster, store, call).await?;
        }
    }

    let listed = kmsctl_json(cluster, region, &["access-keys", "list"])?;
    let access_keys = keyed_by("AccessKeyId", &listed["AccessKeys"]);
    assert_contains("creators", &expected["creators"], &access_keys)?;

    let deleted = &expected["deleted"];
    if region == WEST {
        let not_found = json!("NotFoundException");
        return check_ciphertexts(cluster, store, WEST, "other", &deleted["protected"], &not_found).await;
    }
    for (key, outcome) in [
        (&deleted["recovered"], &deleted["recovered"]["key"]),
        (&deleted["recoverable"], &json!("NotFoundException")),
    ] {
        check_ciphertexts(cluster, store, EAST, "administrator", key, outcome).await?;
    }
    check_seals(cluster, &expected["seals"])
}

/// Checks what needs both regions, the audit trail or the backup store. Call it after the other checks of the
/// store's contents, because it changes them.
pub(super) async fn check(cluster: &Cluster, store: &Store, expected: &Value) -> anyhow::Result<()> {
    for (event, records) in object(&expected["records"])? {
        audit::check_records(cluster, EAST, event, records)?;
    }
    check_copies(cluster, store).await?;

    check_pause(cluster, &text(&expected["paused"]))?;
    check_materials(cluster, expected).await?;
    check_signing_key(cluster, &expected["signing"]).await?;
    check_recovery(cluster, store, &expected["deleted"]["recoverable"]).await
}

/// Checks that eu-west-1 allows and refuses what it did with its copies of the protected keys.
pub(super) async fn check_copies(cluster: &Cluster, store: &Store) -> anyhow::Result<()> {
    let expected = &store.expected["level_14"];
    for call in array(&expected["calls"])? {
        if call["at"] != call["region"] {
            check_call(cluster, store, call).await?;
        }
    }
    check_protections(cluster, &expected["protections"])?;

    let token = &expected["token"];
    let client = AwsClient::new(cluster, WEST, store.clock_offset_ms)?.signing_for(EAST);
    let grantee = credentials_of(&client, &store.expected["rights"], &text(&token["who"])).await?;
    let request = json!({ "CiphertextBlob": token["blob"], "GrantTokens": [token["token"]] });
    let response = client.kms(&grantee, "Decrypt", &request).await?;
    anyhow::ensure!(
        text(decrypt_outcome(&response)).starts_with("arn:"),
        "the grant token is refused: {response}"
    );
    Ok(())
}

/// Checks that the node has the release's snapshot, and lacks the log before it.
pub(super) async fn check_snapshot(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    let shown = status(cluster, &NodeName::new(&text(&expected["region"]), 1)).await?;
    same("the snapshot", &expected["index"], &shown.snapshot_index.into())?;
    same("the purged log", &expected["purged"], &shown.purged_index.into())
}

/// Decrypts a deleted key's ciphertexts from before and after its rotation.
async fn check_ciphertexts(
    cluster: &Cluster,
    store: &Store,
    region: &str,
    who: &str,
    deleted: &Value,
    outcome: &Value,
) -> anyhow::Result<()> {
    for blob in array(&deleted["blobs"])? {
        let call = json!({
            "at": region, "region": region, "who": who, "key": deleted["key"], "blob": blob, "expected": outcome,
        });
        check_call(cluster, store, &call).await?;
    }
    Ok(())
}

fn check_seals(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    let status = kmsctl_json(cluster, EAST, &["seal", "status"])?;
    let seals = array(&status["Nodes"][0]["Seals"])?.iter();
    let shown: BTreeSet<String> = seals.map(|seal| text(&seal["Name"])).collect();
    assert_eq!(shown, array(expected)?.iter().map(text).collect());
    Ok(())
}

/// Checks that the release's pause of an adopted key holds until an operator ends it.
fn check_pause(cluster: &Cluster, arn: &str) -> anyhow::Result<()> {
    let is_paused = || {
        let migration = kmsctl_json(cluster, EAST, &["migrate", "status"])?;
        anyhow::Ok(keyed_by("Arn", &migration["Keys"])[arn]["PausedAt"].is_string())
    };

    assert!(is_paused()?, "{arn} is not paused");
    cluster.kmsctl(&["--context", EAST, "migrate", "resume", &cluster.plan().account])?;
    assert!(!is_paused()?, "{arn} is still paused");
    Ok(())
}

/// Checks that each imported key recognizes its materials, and that the key without material works again.
async fn check_materials(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    let erased = &expected["erased"];
    let mut kms = any_kms(cluster, EAST)?;

    for (key, materials) in object(&expected["materials"])? {
        for material in array(materials)? {
            let mut request = import_request_for(&mut kms, key, &bytes(material)?).await?;
            request.import_type = Some(EXISTING.to_owned());
            let imported = import(&mut kms, request).await.context(key.clone())?;
            if erased["key"] == *key {
                same(key, &erased["material_id"], &imported.key_material_id.into())?;
            }
        }
    }

    // The material is usable only once the backup store has it.
    let ciphertext = bytes(&erased["blob"])?;
    let plaintext = until("the imported material", SETTLED, || async {
        decrypt(&mut kms.clone(), &ciphertext).await
    });
    assert_eq!(plaintext.await?, b"kept");
    Ok(())
}

/// Checks that the adopted key accepts only the private key that matches the public key of its plan.
async fn check_signing_key(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    let key_id = text(&expected["key"]);
    let mut kms = any_kms(cluster, EAST)?;

    let other = rcgen::KeyPair::generate()?.serialize_der();
    let request = import_request_for(&mut kms, &key_id, &other).await?;
    assert_eq!(
        refusal(import(&mut kms, request).await),
        "IncorrectKeyMaterialException"
    );

    let request = import_request_for(&mut kms, &key_id, &bytes(&expected["private"])?).await?;
    import(&mut kms, request).await?;
    enabled(cluster, EAST, &key_id).await?;

    let request = GetPublicKeyRequest {
        key_id,
        ..Default::default()
    };
    let shown = kms.get_public_key(within(request, CALL)).await?.into_inner();
    assert_eq!(shown.public_key, bytes(&expected["public"])?);
    Ok(())
}

/// Recovers a deleted key from the release's oldest backups and their segments.
async fn check_recovery(cluster: &Cluster, store: &Store, deleted: &Value) -> anyhow::Result<()> {
    let arn = text(&deleted["key"]);
    cluster.kmsctl(&[
        "--context",
        EAST,
        "backup",
        "recover-key",
        &arn,
        "--reason",
        "test",
    ])?;
    cluster.kmsctl(&["--context", EAST, "keys", "enable", &arn])?;

    until("the recovered key", SETTLED, || {
        check_ciphertexts(cluster, store, EAST, "administrator", deleted, &deleted["key"])
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_node_of_release_cede5b97_keeps_its_lost_revocations() -> anyhow::Result<()> {
    open_fenced_node(Store::read("cede5b97")?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_node_of_release_162629fc_keeps_its_lost_revocations() -> anyhow::Result<()> {
    open_fenced_node(Store::read("162629fc")?).await
}

/// The release restored this node to a point before four revocations, and listed them as lost.
async fn open_fenced_node(store: Store) -> anyhow::Result<()> {
    let expected = &store.expected["level_14"]["restored"];
    let node = NodeName::new(EAST, expected["node"].as_u64().context("no node id")?);
    let mut cluster = TestCluster::from_release_with(&store.folder, &[EAST], |plan| {
        plan.regions.insert(EAST.to_owned(), [node.id].into());
    })
    .await?;
    store.configure(&mut cluster, &node)?;
    cluster.start(&node)?;
    cluster.region_ready(EAST).await?;

    let shown = status(&cluster, &node).await?;
    assert!(shown.fenced_reason.is_some(), "{node} is not fenced");
    same(
        "the restored index",
        &expected["index"],
        &shown.snapshot_index.into(),
    )?;
    let listed = kmsctl_json(&cluster, EAST, &["disaster", "revocations", "list"])?;
    assert_contains(
        "lost revocations",
        &expected["revocations"],
        &listed["Revocations"],
    )?;

    cluster.kmsctl(&["disaster", "revocations", "apply", "--all"])?;
    add_operator(&cluster)?;
    two_operators(&cluster, EAST, &["region", "unfence"])?;
    for call in array(&expected["calls"])? {
        check_call(&cluster, &store, call).await?;
    }

    // The refusals are those of the revocations: a grant that was never revoked still works.
    let calls = array(&store.expected["level_14"]["calls"])?;
    let allowed = calls
        .iter()
        .find(|call| call["who"] == "grant-kept" && call["at"] == EAST);
    check_call(
        &cluster,
        &store,
        allowed.context("no call uses the remaining grant")?,
    )
    .await?;
    cluster.passed();
    Ok(())
}
