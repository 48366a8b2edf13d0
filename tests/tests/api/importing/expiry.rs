//! Expiry of imported material and import tokens. The tests move the nodes' clocks with the `faults` feature.

use super::{Fixture, REGION, state_of};
use anyhow::Context;
use kms_harness::calls::{SETTLED, any_kms, describe};
use kms_harness::crypto_calls::{
    create, decrypt_with, encrypt_with, expected_refusal, external, mac, refusal, refused_with,
};
use kms_harness::faults::{DAY_MS, jump_clock, move_clock};
use kms_harness::imports::{
    NEVER_EXPIRES, import, import_material, import_request, materials, usual_parameters,
};
use kms_harness::service_model::{ENCRYPT, MAC, SYMMETRIC};
use kms_harness::wait::until;
use kms_proto::kms::v1::*;
use prost_types::Timestamp;
use std::time::{Duration, SystemTime};

const HOUR: Duration = Duration::from_secs(3_600);
const HOUR_MS: i64 = 3_600_000;
const YEAR: Duration = Duration::from_secs(365 * 86_400);
const EXPIRES: &str = "KEY_MATERIAL_EXPIRES";

fn from_now(duration: Duration) -> Timestamp {
    Timestamp::from(SystemTime::now() + duration)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_to_and_the_expiration_model_must_agree() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let right = import_request(&mut kms, &mut fixture.peer, &id, &material).await?;
    let with = |model: Option<&str>, valid_to: Option<Timestamp>| ImportKeyMaterialRequest {
        expiration_model: model.map(str::to_owned),
        valid_to,
        ..right.clone()
    };
    let long_ago = Timestamp { seconds: 1, nanos: 0 };
    for (how, request) in [
        (
            "a date for material that never expires",
            with(Some(NEVER_EXPIRES), Some(from_now(HOUR))),
        ),
        ("no date", with(Some(EXPIRES), None)),
        ("no date, by default", with(None, None)),
        ("a date in the past", with(Some(EXPIRES), Some(long_ago))),
        (
            "more than a year",
            with(Some(EXPIRES), Some(from_now(YEAR + HOUR))),
        ),
        ("an unknown model", with(Some("SOMETIMES"), Some(from_now(HOUR)))),
    ] {
        let response = import(&mut kms, request).await;
        assert_eq!(refused_with(response), "ValidationException", "{how}");
    }
    let valid_to = from_now(YEAR - HOUR);
    import(&mut kms, with(None, Some(valid_to))).await?;
    let key = describe(&mut kms, &id).await?;
    assert_eq!(
        key.expiration_model.as_deref(),
        Some(EXPIRES),
        "the default expiration model"
    );
    let shown = key.valid_to.context("ValidTo is missing")?;
    let whole_ms = valid_to.nanos / 1_000_000 * 1_000_000;
    assert_eq!((shown.seconds, shown.nanos), (valid_to.seconds, whole_ms));
    // Reimporting the material replaces its expiration model.
    import_material(&mut kms, &mut fixture.peer, &id, &material).await?;
    let key = describe(&mut kms, &id).await?;
    assert_eq!(
        (key.expiration_model.as_deref(), key.valid_to),
        (Some(NEVER_EXPIRES), None)
    );
    fixture.cluster.passed();
    Ok(())
}

/// A key with expiring material, and a copy of that material.
struct Expiring {
    key: KeyMetadata,
    material: Vec<u8>,
}

impl Expiring {
    async fn within(fixture: &mut Fixture, lasts: Duration, spec: &str, usage: &str) -> anyhow::Result<Self> {
        let mut kms = fixture.kms()?;
        let key = create(&mut kms, external(spec, usage)).await?;
        let material = fixture.peer.generate(spec).await?.private;
        let request = ImportKeyMaterialRequest {
            expiration_model: Some(EXPIRES.to_owned()),
            valid_to: Some(from_now(lasts)),
            ..import_request(&mut kms, &mut fixture.peer, &key.key_id, &material).await?
        };
        import(&mut kms, request).await?;
        Ok(Self { key, material })
    }

    fn is_pending_import(&self) -> kms_harness::crypto_calls::Refusal {
        let text = format!("{} is pending import.", self.key.arn);
        expected_refusal("KMSInvalidStateException", text)
    }
}

/// Expiry must take effect without waiting for a pulse. After a jump of the clocks, there is none for an hour.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn material_is_unusable_as_soon_as_it_expires() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let expiring = Expiring::within(&mut fixture, HOUR, SYMMETRIC, ENCRYPT).await?;
    let (cluster, kms) = (&fixture.cluster, fixture.kms()?);
    let encrypt = || async { encrypt_with(&mut kms.clone(), &expiring.key.key_id, SYMMETRIC, b"x").await };
    encrypt().await?;

    jump_clock(cluster, &cluster.nodes()[0], 2 * HOUR_MS)?;
    until("the material to expire", SETTLED, || async {
        encrypt().await.err().context("it still encrypts")
    })
    .await?;
    assert_eq!(refusal(encrypt().await), expiring.is_pending_import());
    // No pulse has deleted the material.
    jump_clock(cluster, &cluster.nodes()[0], 0)?;
    until("the material to be valid again", SETTLED, || async {
        Ok(encrypt().await?)
    })
    .await?;
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_material_is_refused_until_it_is_reimported() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let symmetric = Expiring::within(&mut fixture, HOUR, SYMMETRIC, ENCRYPT).await?;
    let hmac = Expiring::within(&mut fixture, HOUR, "HMAC_256", MAC).await?;
    let id = &symmetric.key.key_id;
    let ciphertext = encrypt_with(&mut kms, id, SYMMETRIC, b"attack at dawn").await?;

    move_all_clocks(&fixture, 2 * HOUR_MS).await?;
    for expiring in [&symmetric, &hmac] {
        becomes_pending_import(&fixture, &expiring.key.key_id).await?;
    }
    let response = encrypt_with(&mut kms, id, SYMMETRIC, b"x").await;
    assert_eq!(refusal(response), symmetric.is_pending_import());
    let response = mac(&mut kms, &hmac.key.key_id, "HMAC_SHA_256", b"x").await;
    assert_eq!(refusal(response), hmac.is_pending_import());
    let entry = materials(&mut kms, id)
        .await?
        .pop()
        .context("the expired material is not listed")?;
    assert_eq!(entry.import_state.as_deref(), Some("PENDING_IMPORT"));
    assert_eq!((entry.expiration_model, entry.valid_to), (None, None));

    import_material(&mut kms, &mut fixture.peer, id, &symmetric.material).await?;
    let decrypted = decrypt_with(&mut kms, id, SYMMETRIC, &ciphertext).await?;
    assert_eq!(
        decrypted.plaintext, b"attack at dawn",
        "reimporting restores the key"
    );
    fixture.cluster.passed();
    Ok(())
}

/// All nodes evaluate expiry in cluster time, including the node whose own clock is past the expiry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_fast_clock_expires_nothing() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 3).await? else {
        return Ok(());
    };
    let expiring = Expiring::within(&mut fixture, HOUR, SYMMETRIC, ENCRYPT).await?;
    let id = &expiring.key.key_id;
    let ciphertext = encrypt_with(&mut fixture.kms()?, id, SYMMETRIC, b"x").await?;
    // A new node must first learn the region's time.
    move_all_clocks(&fixture, 0).await?;
    let nodes = fixture.cluster.nodes_of(REGION);
    move_clock(&fixture.cluster, &nodes[0], 2 * HOUR_MS)?;
    for node in &nodes {
        let mut kms = fixture.cluster.kms(node)?;
        assert_eq!(state_of(&mut kms, id).await?, "Enabled", "{node}");
        encrypt_with(&mut kms, id, SYMMETRIC, b"x").await?;
        decrypt_with(&mut kms, id, SYMMETRIC, &ciphertext).await?;
    }
    fixture.cluster.passed();
    Ok(())
}

/// Moves every clock, and waits until each node sees that cluster time has followed.
async fn move_all_clocks(fixture: &Fixture, offset_ms: i64) -> anyhow::Result<()> {
    let nodes = fixture.cluster.nodes_of(REGION);
    for node in &nodes {
        move_clock(&fixture.cluster, node, offset_ms)?;
    }
    until("the nodes to agree on the time", SETTLED, || async {
        for node in &nodes {
            let offset_ms = fixture.cluster.status(node).await?.clock_offset_ms;
            let agrees = offset_ms.is_some_and(|offset_ms| offset_ms.abs() < 1_000);
            anyhow::ensure!(agrees, "{node} is off by {offset_ms:?} ms");
        }
        Ok(())
    })
    .await
}

async fn becomes_pending_import(fixture: &Fixture, key_id: &str) -> anyhow::Result<()> {
    until(
        &format!("the material of {key_id} to expire"),
        SETTLED,
        || async {
            let mut kms = any_kms(&fixture.cluster, REGION)?;
            let state = state_of(&mut kms, key_id).await?;
            anyhow::ensure!(state == "PendingImport", "it is {state}");
            Ok(())
        },
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_expires_after_a_day() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let parameters = usual_parameters(&mut kms, &id).await?;
    let request = parameters.request(&mut fixture.peer, &material).await?;
    move_all_clocks(&fixture, DAY_MS + 3 * HOUR_MS).await?;
    let expired = expected_refusal("ExpiredImportTokenException", "The import token has expired.");
    let response = import(&mut kms, request.clone()).await;
    assert_eq!(refusal(response), expired);
    // The error stays the same after the token's row is deleted, because the token itself holds its expiry.
    until("log time to pass the token's expiry", SETTLED, || async {
        let leader = fixture.cluster.leader(REGION).await?;
        let log_time = fixture
            .cluster
            .status(&leader)
            .await?
            .log_time
            .unwrap_or_default();
        let passed = from_now(Duration::from_secs(26 * 3_600)).seconds;
        anyhow::ensure!(log_time.seconds > passed, "it is {}", log_time.seconds);
        Ok(())
    })
    .await?;
    let response = import(&mut kms, request).await;
    assert_eq!(refusal(response), expired);
    import_material(&mut kms, &mut fixture.peer, &id, &material).await?;
    assert_eq!(state_of(&mut kms, &id).await?, "Enabled");
    fixture.cluster.passed();
    Ok(())
}
