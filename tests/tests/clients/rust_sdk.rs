//! The unmodified AWS SDK for Rust, without its default features, works against two regions.

use anyhow::Context;
use aws_sdk_kms::Client;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::operation::RequestId;
use aws_sdk_kms::primitives::Blob;
use aws_sdk_kms::types::{
    DataKeySpec, DryRunModifierType, KeySpec, KeyState, KeyUsageType, SigningAlgorithmSpec,
};
use kms_harness::aws_sdk::client;
use kms_harness::cluster::ACCOUNT;
use kms_harness::summary::figure;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::time::Duration;

const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];
const REPLICATED_WITHIN: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn unmodified_rust_sdk_works_against_two_regions() -> anyhow::Result<()> {
    let cluster = TestCluster::start("aws_rust", &REGIONS, 1).await?;
    let credentials = cluster.create_administrator(ACCOUNT).await?;
    let here = client(&cluster, REGIONS[0], &credentials)?;
    let there = client(&cluster, REGIONS[1], &credentials)?;
    one_region_encrypts_another_decrypts(&here, &there).await?;
    data_key_generated_by_alias_decrypts(&here).await?;
    last_usage_has_the_request_id_of_the_response(&here).await?;
    signatures_verify(&here).await?;
    errors_have_the_modelled_types(&here).await?;
    figure("AWS clients, Rust", "aws-sdk-kms: 5 checks passed");
    cluster.passed();
    Ok(())
}

async fn last_usage_has_the_request_id_of_the_response(kms: &Client) -> anyhow::Result<()> {
    let created = kms.create_key().send().await?;
    let key = created.key_metadata().context("metadata")?.key_id();
    let request = kms.encrypt().key_id(key).plaintext(Blob::new("noted"));
    let encrypted = request.send().await?;
    let used = kms.get_key_last_usage().key_id(key).send().await?;
    let recorded = used.key_last_usage().and_then(|usage| usage.kms_request_id());
    assert!(
        recorded.is_some() && recorded == encrypted.request_id(),
        "{recorded:?}"
    );
    Ok(())
}

async fn one_region_encrypts_another_decrypts(here: &Client, there: &Client) -> anyhow::Result<()> {
    let created = here.create_key().multi_region(true).send().await?;
    let key = created.key_metadata().context("metadata")?.key_id();
    here.replicate_key()
        .key_id(key)
        .replica_region(REGIONS[1])
        .send()
        .await?;
    until("the replica to be enabled", REPLICATED_WITHIN, || async {
        let described = there.describe_key().key_id(key).send().await?;
        let state = described.key_metadata().and_then(|m| m.key_state());
        anyhow::ensure!(state == Some(&KeyState::Enabled), "it is {state:?}");
        Ok(())
    })
    .await?;
    let request = there
        .update_primary_region()
        .key_id(key)
        .primary_region(REGIONS[0]);
    let refused = request
        .send()
        .await
        .err()
        .context("a replica accepted UpdatePrimaryRegion")?;
    assert_eq!(refused.code(), Some("KMSInvalidStateException"), "{refused:?}");
    let encrypted = here
        .encrypt()
        .key_id(key)
        .plaintext(Blob::new("attack at dawn"))
        .encryption_context("purpose", "test")
        .send()
        .await?;
    let ciphertext = encrypted.ciphertext_blob().context("a ciphertext")?.clone();
    // A dry run can check the permission to decrypt without a ciphertext.
    let only = there.decrypt().key_id(key).dry_run(true);
    let refused = only
        .dry_run_modifiers(DryRunModifierType::IgnoreCiphertext)
        .send()
        .await;
    let refused = refused.err().context("the dry run succeeded")?;
    assert_eq!(refused.code(), Some("DryRunOperationException"), "{refused:?}");
    let decrypted = there
        .decrypt()
        .ciphertext_blob(ciphertext)
        .encryption_context("purpose", "test")
        .send()
        .await?;
    anyhow::ensure!(decrypted.plaintext() == Some(&Blob::new("attack at dawn")));
    Ok(())
}

async fn data_key_generated_by_alias_decrypts(kms: &Client) -> anyhow::Result<()> {
    let created = kms.create_key().description("Rust ü").send().await?;
    let key = created.key_metadata().context("metadata")?;
    anyhow::ensure!(key.aws_account_id() == Some(ACCOUNT), "{key:?}");
    kms.create_alias()
        .alias_name("alias/rust")
        .target_key_id(key.key_id())
        .send()
        .await?;
    let data_key = kms
        .generate_data_key()
        .key_id("alias/rust")
        .key_spec(DataKeySpec::Aes256)
        .send()
        .await?;
    let wrapped = data_key.ciphertext_blob().context("a ciphertext")?.clone();
    let decrypted = kms.decrypt().ciphertext_blob(wrapped).send().await?;
    anyhow::ensure!(decrypted.plaintext() == data_key.plaintext() && decrypted.key_id() == key.arn());
    let mut pages = kms.list_keys().limit(1).into_paginator().items().send();
    let mut listed = Vec::new();
    while let Some(entry) = pages.next().await {
        listed.extend(entry?.key_id);
    }
    anyhow::ensure!(listed.iter().any(|id| id == key.key_id()), "{listed:?}");
    Ok(())
}

async fn signatures_verify(kms: &Client) -> anyhow::Result<()> {
    let created = kms
        .create_key()
        .key_spec(KeySpec::EccNistP256)
        .key_usage(KeyUsageType::SignVerify)
        .send()
        .await?;
    let key = created.key_metadata().context("metadata")?.key_id();
    let algorithm = SigningAlgorithmSpec::EcdsaSha256;
    let signed = kms
        .sign()
        .key_id(key)
        .message(Blob::new("m"))
        .signing_algorithm(algorithm.clone())
        .send()
        .await?;
    let signature = signed.signature().context("a signature")?.clone();
    let verify = |message| {
        kms.verify()
            .key_id(key)
            .message(Blob::new(message))
            .signature(signature.clone())
            .signing_algorithm(algorithm.clone())
            .send()
    };
    anyhow::ensure!(verify("m").await?.signature_valid());
    let refused = verify("n")
        .await
        .expect_err("another message verifies")
        .into_service_error();
    anyhow::ensure!(refused.is_kms_invalid_signature_exception(), "{refused:?}");
    Ok(())
}

async fn errors_have_the_modelled_types(kms: &Client) -> anyhow::Result<()> {
    let refused = kms.describe_key().key_id("x").send().await;
    let refused = refused.expect_err("a key named x").into_service_error();
    anyhow::ensure!(refused.is_not_found_exception(), "{refused:?}");
    anyhow::ensure!(refused.message() == Some("Invalid keyId 'x'"), "{refused:?}");
    let refused = kms.decrypt().ciphertext_blob(Blob::new([7; 200])).send().await;
    let refused = refused
        .expect_err("arbitrary bytes were decrypted")
        .into_service_error();
    anyhow::ensure!(refused.is_invalid_ciphertext_exception(), "{refused:?}");
    Ok(())
}
