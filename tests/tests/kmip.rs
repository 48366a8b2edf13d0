//! The KMIP listener.

mod absence;
mod attributes;
mod clients;
mod devices;
mod import;
mod isolation;
mod lifecycle;
mod limits;
mod outages;
mod profiles;
mod regions;
mod sequences;
mod survival;

use kms_domain::vocabulary::KmipOperation::{
    Activate, AddAttribute, Check, Decrypt, DeleteAttribute, Destroy, DiscoverVersions, Encrypt, Get,
    GetAttributeList, GetAttributes, Locate, ModifyAttribute, Query, ReKey, Revoke,
};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::kmip::{Client, add_client, add_user, enable, issue, payload_of, wait_for_coverage};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_kmip::requests::{
    attribute, cbc, create, item, message, name, on, register_key, register_opaque, register_secret,
    revocation_reason, text_attribute,
};
use kms_kmip::ttlv::{Item, Value};
use kms_kmip::{Reason, Version, tag};

const REGION: &str = "us-east-1";
const UNUSED_ID: &str = "mrk-00000000000000000000000000000000";

async fn start(test: &str, regions: &[&str], nodes: u64) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make(test, regions, nodes, |_| ()).await?;
    for node in cluster.nodes() {
        enable(&cluster, &node)?;
    }
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    Ok(cluster)
}

/// Connects to the first node as a new user, in a scope of the same name.
async fn new_client(cluster: &Cluster, scope: &str) -> anyhow::Result<Client> {
    Client::connect(
        cluster,
        &cluster.nodes_of(REGION)[0],
        &add_client(cluster, scope, scope)?,
    )
    .await
}

/// Checks that a Batch Item is a failure with this reason, whose message contains `words`.
fn failed(result: &Item, reason: Reason, words: &str) -> anyhow::Result<()> {
    anyhow::ensure!(
        result
            .fields()?
            .contains(&tag::RESULT_REASON.enumeration(reason as u32))
            && result.field(tag::RESULT_MESSAGE)?.text()?.contains(words),
        "expected {reason:?} with {words:?}, but received {result:?}"
    );
    Ok(())
}

async fn refused(client: &mut Client, request: Item, reason: Reason, words: &str) -> anyhow::Result<()> {
    failed(&client.send(request).await?, reason, words)
}

/// Returns the values of these attributes, in the order of the response.
async fn values(client: &mut Client, id: &str, names: &[&str]) -> anyhow::Result<Vec<Value>> {
    let payload = client
        .call(on(
            id,
            GetAttributes,
            names.iter().map(|name| tag::ATTRIBUTE_NAME.text(*name)),
        ))
        .await?;
    payload
        .all(tag::ATTRIBUTE)
        .map(|attribute| Ok(attribute.field(tag::ATTRIBUTE_VALUE)?.value.clone()))
        .collect()
}

/// Sends items with Unique Batch Item IDs, checks that the results repeat them, and returns the payloads.
async fn numbered_batch(client: &mut Client, options: &[Item], items: &[Item]) -> anyhow::Result<Vec<Item>> {
    let number = |index: usize| tag::UNIQUE_BATCH_ITEM_ID.bytes(&index.to_be_bytes());
    let mut items = items.to_vec();
    for (index, item) in items.iter_mut().enumerate() {
        if let Value::Structure(fields) = &mut item.value {
            fields.insert(1, number(index));
        }
    }
    let results = client.batch(options, &items).await?;
    assert_eq!(results.len(), items.len(), "{results:?}");
    results
        .iter()
        .enumerate()
        .map(|(index, result)| {
            assert_eq!(result.fields()?[1], number(index));
            payload_of(result).cloned()
        })
        .collect()
}

fn of_type(code: u32) -> Item {
    attribute("Object Type", Value::Enumeration(code))
}
