//! GetKeyLastUsage.

use super::{Keys, REGION};
use anyhow::Context;
use kms_harness::attempts::{Attempt, REPRESENTATIVES, Subject, attempt};
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, with_id};
use kms_harness::client::Kms;
use kms_harness::crypto_calls::{create, key_of, public_key};
use kms_harness::ledger::within;
use kms_harness::service_model::{AGREE, ENCRYPT, SYMMETRIC};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::*;
use prost_types::Timestamp;
use std::time::SystemTime;

const REQUEST_ID: &str = "the-last-use";

async fn last_usage(kms: &mut Kms, key_id: &str) -> anyhow::Result<GetKeyLastUsageResponse> {
    let request = GetKeyLastUsageRequest {
        key_id: key_id.to_owned(),
    };
    Ok(kms.get_key_last_usage(within(request, CALL)).await?.into_inner())
}

async fn last_operation(kms: &mut Kms, key_id: &str) -> anyhow::Result<Option<String>> {
    let usage = last_usage(kms, key_id).await?.key_last_usage;
    Ok(usage.context("KeyLastUsage is missing")?.operation)
}

async fn encrypt_with_request_id(kms: &mut Kms, key_id: &str) -> anyhow::Result<()> {
    let request = EncryptRequest {
        key_id: key_id.to_owned(),
        plaintext: vec![7],
        ..Default::default()
    };
    kms.encrypt(with_id(within(request, CALL), REQUEST_ID)).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn serving_node_reports_a_use_immediately() -> anyhow::Result<()> {
    let keys = Keys::of(&[]).await?;
    let mut kms = keys.kms()?;
    let key = create(&mut kms, key_of(SYMMETRIC, ENCRYPT)).await?;
    let unused = last_usage(&mut kms, &key.key_id).await?;
    assert_eq!(
        unused.key_last_usage,
        Some(KeyLastUsageData::default()),
        "never used"
    );
    assert_eq!(unused.key_id, key.arn);
    assert_eq!(unused.key_creation_date, key.creation_date);
    assert_eq!(unused.tracking_start_date, key.creation_date);

    let before = Timestamp::from(SystemTime::now()).seconds;
    encrypt_with_request_id(&mut kms, &key.key_id).await?;
    let used = last_usage(&mut kms, &key.key_id)
        .await?
        .key_last_usage
        .context("KeyLastUsage is missing")?;
    assert_eq!(used.operation.as_deref(), Some("Encrypt"));
    assert_eq!(used.kms_request_id.as_deref(), Some(REQUEST_ID));
    assert_eq!(used.cloud_trail_event_id, None);
    let at = used.timestamp.context("the use has no timestamp")?.seconds;
    let now = Timestamp::from(SystemTime::now()).seconds;
    assert!(
        (before..=now).contains(&at),
        "{at} is not within {before} and {now}"
    );
    keys.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_tracked_operation_is_recorded() -> anyhow::Result<()> {
    let keys = Keys::of(&REPRESENTATIVES.map(|(spec, _)| spec)).await?;
    let mut kms = keys.kms()?;
    let destination = create(&mut kms, key_of(SYMMETRIC, ENCRYPT)).await?;
    let destination = Subject::of(&mut kms, destination).await?;
    for operation in Attempt::ALL {
        let name = operation.operation();
        let subject = keys
            .with_usage(operation.usage())
            .next()
            .context("no key has this usage")?;
        attempt(&mut kms, *operation, subject, &destination, None).await?;
        assert_eq!(
            last_operation(&mut kms, subject.id()).await?.as_deref(),
            Some(name)
        );
        if name == "ReEncrypt" {
            let other = last_operation(&mut kms, destination.id()).await?;
            assert_eq!(other.as_deref(), Some(name), "the other key");
        }
    }
    keys.cluster.passed();
    Ok(())
}

/// Refused calls, dry runs and non-cryptographic operations do not count as uses.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_calls_are_not_recorded() -> anyhow::Result<()> {
    let keys = Keys::of(&["ECC_NIST_P256"]).await?;
    let kms = &mut keys.kms()?;
    let symmetric = keys.with_spec(SYMMETRIC, ENCRYPT)?;
    attempt(kms, Attempt::Encrypt, symmetric, symmetric, None).await?;
    let wrong = Subject::unused(symmetric.key.clone());
    for (operation, subject, dry_run) in [
        (Attempt::Decrypt, &wrong, None),
        (Attempt::GenerateDataKey, symmetric, Some(true)),
        (Attempt::Sign, symmetric, None),
    ] {
        let response = attempt(kms, operation, subject, symmetric, dry_run).await;
        assert!(response.is_err(), "{operation:?}");
        let last = last_operation(kms, symmetric.id()).await?;
        assert_eq!(last.as_deref(), Some("Encrypt"), "after {operation:?}");
    }
    let agreeing = keys.with_spec("ECC_NIST_P256", AGREE)?;
    let before = last_operation(kms, agreeing.id()).await?;
    public_key(kms, agreeing.id()).await?;
    assert_eq!(last_operation(kms, agreeing.id()).await?, before, "GetPublicKey");
    keys.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reports_a_use() -> anyhow::Result<()> {
    let cluster = TestCluster::start("last-usage", &[REGION], 3).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let used = create_key(&mut kms, false).await?;
    encrypt_with_request_id(&mut kms, &used).await?;
    for node in cluster.nodes_of(REGION) {
        until(&format!("{node} to report the last use"), SETTLED, || async {
            let usage = last_usage(&mut cluster.kms(&node)?, &used).await?;
            let usage = usage.key_last_usage.unwrap_or_default();
            let known = (usage.operation.as_deref(), usage.kms_request_id.as_deref());
            anyhow::ensure!(
                known == (Some("Encrypt"), Some(REQUEST_ID)),
                "it reports {known:?}"
            );
            Ok(())
        })
        .await?;
    }
    cluster.passed();
    Ok(())
}
