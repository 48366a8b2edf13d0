//! The batch operations: their results, limits and audit records.

mod rates;

use super::{OTHER_REGION, REGION};
use kms_harness::audit::export;
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::batches::{numbered, outcomes, round_trip};
use kms_harness::calls::{CALL, any_kms, create_key, replicate, with_id};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::crypto_calls::{create, key_of, refused_with};
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_proto::kms::v1::*;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn largest_batches_return_their_results_in_order() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batches", &[REGION], 1).await?;
    let kms = &mut any_kms(&cluster, REGION)?;
    let first = create_key(kms, false).await?;
    let second = create_key(kms, true).await?;
    round_trip(kms, &first, &second, 1_000).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_serves_batches_but_no_region_forwards_them() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batches", &[REGION, OTHER_REGION], 1).await?;
    let caller = signer(cluster.create_administrator(ACCOUNT).await?);
    let key = create_key(&mut any_kms(&cluster, REGION)?, true).await?;
    replicate(&cluster, REGION, OTHER_REGION, &key).await?;
    round_trip(&mut any_kms(&cluster, OTHER_REGION)?, &key, &key, 5).await?;

    // A region must not see the plaintexts of another one.
    let request = json!({"KeyId": key, "Items": [{"Plaintext": "AQ=="}]});
    let strayed = AwsClient::new(&cluster, REGION, 0)?.signing_for(OTHER_REGION);
    let refused = strayed.kms(&caller, "BatchEncrypt", &request).await?;
    assert_eq!(refused["__type"], "InvalidSignatureException", "{refused}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_trail_and_metrics_account_for_every_item() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batches", &[REGION], 1).await?;
    let kms = &mut any_kms(&cluster, REGION)?;
    let key = &create_key(kms, false).await?;
    let mut shared = numbered(key, 1_000, 2);
    shared.items[0].plaintext.clear();
    let shared = kms
        .batch_encrypt(with_id(within(shared, CALL), "shared"))
        .await?
        .into_inner();
    assert_eq!(
        outcomes(&shared),
        [("ValidationException", 1), ("ok", 999)].into()
    );
    let salts: BTreeSet<_> = (shared.results[1..].iter())
        .map(|result| &result.ciphertext_blob()[51..67])
        .collect();
    assert_eq!(salts.len(), 999);
    let distinct = within(numbered(key, 1_000, 1_000), CALL);
    kms.batch_encrypt(with_id(distinct, "distinct")).await?;

    let events = export(&cluster, "batches.jsonl", &[])?;
    let records_of = |id: &str| -> anyhow::Result<BTreeSet<(String, bool, u64)>> {
        let events = events
            .iter()
            .filter(|event| event.request_id.as_deref() == Some(id));
        let records = events.map(|event| {
            let event = serde_json::to_value(event)?;
            assert_eq!(event["eventName"], "Encrypt");
            let row = event["requestParameters"]["encryptionContext"]["row"].as_str();
            let count = event["additionalEventData"]["itemCount"].as_u64();
            Ok((
                row.unwrap_or_default().to_owned(),
                event["errorCode"].is_null(),
                count.unwrap_or(0),
            ))
        });
        records.collect()
    };
    let expected = [("0", false, 1), ("0", true, 499), ("1", true, 500)];
    assert_eq!(
        records_of("shared")?,
        expected
            .map(|(row, ok, count)| (row.to_owned(), ok, count))
            .into()
    );
    assert_eq!(
        records_of("distinct")?,
        (0..1_000).map(|row| (row.to_string(), true, 1)).collect()
    );

    let request = GetKeyLastUsageRequest {
        key_id: key.to_owned(),
    };
    let usage = kms
        .get_key_last_usage(request)
        .await?
        .into_inner()
        .key_last_usage
        .unwrap_or_default();
    assert_eq!(
        (usage.operation(), usage.kms_request_id()),
        ("Encrypt", "distinct")
    );

    let port = cluster.port(&NodeName::new(REGION, 1), Endpoint::Metrics);
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
        .await?;
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).await?;
    for (name, labels, value) in [
        (
            "kms_operations_total",
            r#"operation="Encrypt",outcome="ok""#,
            " 1999",
        ),
        (
            "kms_operations_total",
            r#"operation="Encrypt",outcome="refused""#,
            " 1",
        ),
        ("kms_operation_seconds_count", r#"operation="BatchEncrypt""#, " 2"),
    ] {
        let line = metrics
            .lines()
            .find(|line| line.starts_with(name) && line.contains(labels));
        assert!(
            line.is_some_and(|line| line.ends_with(value)),
            "{name} {labels}: {line:?}"
        );
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rsa_items_round_trip() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batches", &[REGION], 1).await?;
    let kms = &mut any_kms(&cluster, REGION)?;
    let key_id = create(kms, key_of("RSA_2048", "ENCRYPT_DECRYPT")).await?.key_id;
    let mut request = numbered(&key_id, 50, 1);
    request.encryption_algorithm = Some("RSAES_OAEP_SHA_256".to_owned());
    request
        .items
        .iter_mut()
        .for_each(|item| item.encryption_context.clear());
    let encrypted = kms
        .batch_encrypt(within(request.clone(), CALL))
        .await?
        .into_inner();
    let items = encrypted.results.into_iter().map(|result| BatchDecryptItem {
        ciphertext_blob: result.ciphertext_blob.unwrap_or_default(),
        ..Default::default()
    });
    let decrypt = BatchDecryptRequest {
        key_id: Some(key_id),
        encryption_algorithm: request.encryption_algorithm,
        items: items.collect(),
        ..Default::default()
    };
    let decrypted = kms
        .batch_decrypt(within(decrypt, CALL))
        .await?
        .into_inner()
        .results;
    assert!(
        (decrypted.iter().map(|result| result.plaintext()))
            .eq(request.items.iter().map(|item| &item.plaintext[..]))
    );
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_apply_to_the_whole_batch() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batches", &[REGION], 1).await?;
    let kms = &mut any_kms(&cluster, REGION)?;
    let key = &create_key(kms, false).await?;
    let one = numbered(key, 1, 1);
    for invalid in [
        numbered(key, 0, 1),
        numbered(key, 1_001, 1),
        numbered(&"k".repeat(2_049), 1, 1),
        BatchEncryptRequest {
            encryption_algorithm: Some("ROT13".to_owned()),
            ..one.clone()
        },
        BatchEncryptRequest {
            encryption_context: [(String::new(), "x".to_owned())].into(),
            ..one.clone()
        },
        BatchEncryptRequest {
            grant_tokens: vec!["token".to_owned(); 11],
            ..one
        },
    ] {
        assert_eq!(
            refused_with(kms.batch_encrypt(within(invalid, CALL)).await),
            "ValidationException"
        );
    }

    // This response is several times as large as a request may be.
    let largest = BatchGenerateDataKeyRequest {
        key_id: key.to_owned(),
        number_of_bytes: Some(1_024),
        items: vec![BatchGenerateDataKeyItem::default(); 1_000],
        ..Default::default()
    };
    let generated = kms
        .batch_generate_data_key(within(largest.clone(), CALL))
        .await?
        .into_inner();
    let complete = generated
        .results
        .iter()
        .filter(|result| result.plaintext().len() == 1_024);
    assert_eq!(complete.count(), 1_000);
    let for_enclave = BatchGenerateDataKeyRequest {
        recipient: Some(RecipientInfo::default()),
        ..largest
    };
    let refused = kms.batch_generate_data_key(within(for_enclave, CALL)).await;
    assert_eq!(refused_with(refused), "UnsupportedOperationException");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_item_fails_alone() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batches", &[REGION], 1).await?;
    let caller = &signer(cluster.create_administrator(ACCOUNT).await?);
    let key = create_key(&mut any_kms(&cluster, REGION)?, false).await?;
    let client = AwsClient::new(&cluster, REGION, 0)?;
    let request = json!({"KeyId": key, "EncryptionContext": {"table": "a"}, "Items": [
        {"Plaintext": "AQ=="},
        {"Plaintext": "not base64!"},
        {"Plaintext": 7},
        "text",
        {},
        {"Plaintext": "AQ==", "KeyId": "alias/other"},
        {"Plaintext": "AQ==", "EncryptionContext": {"row": "1"}},
        {"Plaintext": "Ag=="},
    ]});
    let response = client.kms(caller, "BatchEncrypt", &request).await?;
    let results = response["Results"].as_array().into_iter().flatten();
    let codes: Vec<_> = results
        .map(|result| result["ErrorCode"].as_str().unwrap_or("ok"))
        .collect();
    let (malformed, invalid) = ("SerializationException", "ValidationException");
    assert_eq!(
        codes,
        [
            "ok", malformed, malformed, malformed, invalid, invalid, invalid, "ok"
        ],
        "{response}"
    );
    let last = json!({"CiphertextBlob": response["Results"][7]["CiphertextBlob"], "EncryptionContext": {"table": "a"}});
    assert_eq!(client.kms(caller, "Decrypt", &last).await?["Plaintext"], "Ag==");

    for (invalid, exception) in [
        (json!({"KeyId": key}), invalid),
        (json!({"Items": [{"Plaintext": "AQ=="}]}), invalid),
        (json!({"KeyId": key, "Items": {}}), malformed),
    ] {
        let refused: Value = client.kms(caller, "BatchEncrypt", &invalid).await?;
        assert_eq!(refused["__type"], exception, "{invalid}: {refused}");
    }
    cluster.passed();
    Ok(())
}
