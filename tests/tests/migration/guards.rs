//! What a node refuses to adopt or to call invalid. These tests need no previous KMS.

use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::pair_as_stand_ins;
use kms_harness::guide::REGIONS;
use kms_harness::names::NodeName;
use kms_harness::ports::PortBlock;
use kms_harness::s3::write_credentials;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_proto::admin::v1::{AdoptKeysRequest, KeyToAdopt};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn production_node_rejects_chosen_material_and_any_credentials() -> anyhow::Result<()> {
    // A production node also needs TLS for AWS clients.
    let cluster = TestCluster::start_with("chosen-material", &REGIONS[..1], 1, |plan| {
        plan.mode = "production".to_owned();
        plan.http_tls = true;
    })
    .await?;
    let credentials = signer(cluster.create_administrator(ACCOUNT).await?);
    let key = KeyToAdopt {
        arn: format!(
            "arn:aws:kms:{}:{ACCOUNT}:key/{}",
            REGIONS[0],
            uuid::Uuid::new_v4()
        ),
        key_spec: "SYMMETRIC_DEFAULT".to_owned(),
        key_usage: "ENCRYPT_DECRYPT".to_owned(),
        origin: "AWS_KMS".to_owned(),
        material: vec![7; 32],
        ..Default::default()
    };
    for development in [false, true] {
        let request = AdoptKeysRequest {
            keys: vec![key.clone()],
            development,
            ..Default::default()
        };
        let mut admin = cluster.admin(&NodeName::new(REGIONS[0], 1))?;
        let error = admin.adopt_keys(request).await.unwrap_err();
        assert!(error.message().contains("a node in development mode"), "{error}");
    }

    let client = AwsClient::new(&cluster, REGIONS[0], 0)?.with_tls(&cluster.client_ca())?;
    assert_eq!(
        client.kms(&credentials, "ListKeys", &json!({})).await?["Keys"],
        json!([])
    );
    let unknown = Credentials::from_keys("test", "test", None);
    let response = client.kms(&unknown, "ListKeys", &json!({})).await?;
    assert_eq!(response["__type"], "UnrecognizedClientException");

    // An emulator's tag is an ordinary tag.
    let chosen = uuid::Uuid::new_v4().to_string();
    let request = json!({ "Tags": [{ "TagKey": "_custom_id_", "TagValue": chosen }] });
    let response = client.kms(&credentials, "CreateKey", &request).await?;
    let key_id = response["KeyMetadata"]["KeyId"].as_str();
    assert!(key_id.is_some_and(|id| id != chosen), "{response}");
    cluster.passed();
    Ok(())
}

/// The partner has no copy of an unprotected account's keys, so it cannot know that the owner has adopted any.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stand_in_without_copies_calls_no_old_ciphertext_invalid() -> anyhow::Result<()> {
    let cluster = TestCluster::make("unprotected-adoption", &REGIONS, 1, |_| ()).await?;
    pair_as_stand_ins(&cluster)?;
    let (unused, file) = (PortBlock::take()?, cluster.folder().join("old.credentials"));
    write_credentials(&file, "old", "old")?;
    let section = format!(
        "[[previous_kms]]\naccount = '{ACCOUNT}'\ncredentials_file = {file:?}\nendpoint = 'http://127.0.0.1:{}'",
        unused.base()
    );
    for node in cluster.nodes() {
        append_config(&cluster, &node, &section)?;
    }
    cluster.bring_up().await?;
    let credentials = signer(cluster.create_administrator(ACCOUNT).await?);

    let request = json!({ "CiphertextBlob": "AQICAHg=" });
    let partner = AwsClient::new(&cluster, REGIONS[1], 0)?;
    until("the partner to know the caller", SETTLED, || async {
        let response = partner.kms(&credentials, "Decrypt", &request).await?;
        anyhow::ensure!(response["__type"] == "InvalidCiphertextException", "{response}");
        Ok(())
    })
    .await?;
    let stand_in = partner.signing_for(REGIONS[0]);
    let response = stand_in.kms(&credentials, "Decrypt", &request).await?;
    assert_eq!(response["__type"], "DependencyTimeoutException");
    cluster.passed();
    Ok(())
}
