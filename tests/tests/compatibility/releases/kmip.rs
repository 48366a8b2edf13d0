//! The KMIP objects of a released store.

use super::expected::{array, assert_same_entries, keyed_by, same, text, time};
use super::{EAST, Store};
use anyhow::Context;
use kms_domain::vocabulary::KmipOperation;
use kms_harness::calls::kmsctl_json;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::kmip::{Client, issue, payload_of};
use kms_kmip::ttlv::{HEADER_BYTES, Item};
use kms_kmip::{Reason, requests, tag};
use serde_json::{Value, json};

fn list(cluster: &Cluster, region: &str) -> anyhow::Result<Value> {
    Ok(keyed_by(
        "Id",
        &kmsctl_json(cluster, region, &["kmip", "list"])?["Objects"],
    ))
}

/// Sends a request as the client of `scope`. Returns the items of the payload in hexadecimal, or the reason for
/// the failure.
async fn call(
    cluster: &Cluster,
    region: &str,
    expected: &Value,
    scope: &str,
    request: Item,
) -> anyhow::Result<Value> {
    let uri = text(&expected["uris"][format!("kmip-{scope}")]);
    let (_, user_id) = uri.rsplit_once('/').context("the scope has no client")?;
    let files = issue(cluster, ACCOUNT, scope, user_id)?;
    let mut client = Client::connect(cluster, &cluster.nodes_of(region)[0], &files).await?;
    let result = client.send(request).await?;
    let Ok(payload) = payload_of(&result) else {
        return Ok(result.field(tag::RESULT_REASON)?.enumeration()?.into());
    };
    Ok(payload
        .fields()?
        .iter()
        .map(|item| base16ct::lower::encode_string(&item.encode()))
        .collect())
}

fn request_of(exchange: &Value) -> anyhow::Result<Item> {
    let operation: KmipOperation = format!("Kmip{}", text(&exchange["operation"])).parse()?;
    let content = base16ct::lower::decode_vec(text(&exchange["request"]))?;
    let length = u32::try_from(content.len())?.to_be_bytes();
    let empty = tag::REQUEST_PAYLOAD.structure([]).encode();
    let payload = Item::decode(&[&empty[..HEADER_BYTES - length.len()], &length, &content].concat())?;
    Ok(requests::item(operation, payload.fields()?.to_vec()))
}

/// Checks that a region lists the release's objects, and responds to requests for them as the release did.
pub(super) async fn check_objects(cluster: &Cluster, store: &Store, region: &str) -> anyhow::Result<()> {
    let expected = &store.expected["level_12"];
    let mut shown = list(cluster, region)?;

    // Release 0.4.0 did not warn of its one object without replicas.
    if store.expected.get("level_13").is_none() {
        let mut objects = shown.as_object_mut().into_iter().flatten();
        if let Some((_, object)) = objects.find(|(_, object)| object["Problems"] == json!(["TooFewCopies"])) {
            object["Problems"] = json!([]);
        }
    }

    assert_same_entries("objects", &expected["objects"][region], &shown)?;
    check_exchanges(cluster, region, expected, &expected["exchanges"]).await
}

/// Checks that a region repeats the release's responses byte for byte, to the clients that `expected` names.
pub(super) async fn check_exchanges(
    cluster: &Cluster,
    region: &str,
    expected: &Value,
    exchanges: &Value,
) -> anyhow::Result<()> {
    for exchange in array(exchanges)?
        .iter()
        .filter(|exchange| exchange["region"] == region)
    {
        let response = call(
            cluster,
            region,
            expected,
            &text(&exchange["scope"]),
            request_of(exchange)?,
        )
        .await?;
        let what = format!("{} of {} in {region}", exchange["operation"], exchange["object"]);
        same(&what, &exchange["response"], &response)?;
    }
    Ok(())
}

/// Checks that the object which the release destroyed can still be recovered.
pub(super) async fn check_recovery(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    let id = text(&expected["ids"]["destroyed"]);
    cluster.kmsctl(&["--context", EAST, "kmip", "recover", &id])?;
    let response = call(
        cluster,
        EAST,
        expected,
        "orders",
        requests::on(&id, KmipOperation::Get, []),
    )
    .await?;
    same("the recovered value", &expected["destroyed_value"], &response)
}

/// Adjusts the expectations for a region that was restored without its peer. The restore must have postponed the
/// erasure of destroyed objects, and the region cannot confirm that an object does not exist.
pub(super) fn expect_restored_alone(cluster: &Cluster, expected: &mut Value) -> anyhow::Result<()> {
    let Some(Value::Object(objects)) = expected.pointer_mut(&format!("/level_12/objects/{EAST}")) else {
        return Ok(());
    };
    let shown = list(cluster, EAST)?;
    for (id, object) in objects {
        if let Some(due) = object.get_mut("DeletionDate") {
            assert!(time(&shown[id]["DeletionDate"]) > time(due), "{}", shown[id]);
            *due = shown[id]["DeletionDate"].clone();
        }
    }
    for exchange in expected["level_12"]["exchanges"]
        .as_array_mut()
        .into_iter()
        .flatten()
    {
        if exchange["response"] == Reason::ItemNotFound as u32 {
            exchange["response"] = (Reason::GeneralFailure as u32).into();
        }
    }
    Ok(())
}
