//! Imported multi-Region keys. Material is never replicated: the owner imports the same bytes in each region,
//! and a rotation waits until every region has them.

use super::materials::{expected_states, material_states};
use super::{Fixture, OTHER_REGION, REGION, state_of};
use anyhow::Context;
use kms_harness::calls::{SETTLED, any_kms, create_replica, describe};
use kms_harness::crypto_calls::{
    create, decrypt_with, encrypt_with, expected_refusal, external, mac, refusal, refused_with, verify_mac,
};
use kms_harness::imports::{
    EXISTING, NEW, delete_material, import, import_as, import_material, import_request, rotate_now,
};
use kms_harness::service_model::{ENCRYPT, MAC, SYMMETRIC};
use kms_harness::wait::until;
use kms_proto::kms::v1::*;

const INVALID_STATE: &str = "KMSInvalidStateException";

/// Creates an imported multi-Region key with a replica in PendingImport. Returns the key and its material id.
async fn replicated(
    fixture: &mut Fixture,
    spec: &str,
    usage: &str,
    material: &[u8],
) -> anyhow::Result<(KeyMetadata, Option<String>)> {
    let mut kms = fixture.kms()?;
    let request = CreateKeyRequest {
        multi_region: Some(true),
        ..external(spec, usage)
    };
    let key = create(&mut kms, request).await?;
    let material_id = import_material(&mut kms, &mut fixture.peer, &key.key_id, material).await?;
    create_replica(&fixture.cluster, REGION, OTHER_REGION, &key.key_id).await?;
    wait_for_state(fixture, OTHER_REGION, &key.key_id, "PendingImport").await?;
    Ok((key, material_id))
}

async fn wait_for_state(fixture: &Fixture, region: &str, key_id: &str, state: &str) -> anyhow::Result<()> {
    until(
        &format!("{key_id} to be {state} in {region}"),
        SETTLED,
        || async {
            let is = describe(&mut any_kms(&fixture.cluster, region)?, key_id)
                .await?
                .key_state;
            anyhow::ensure!(is == state, "it is {is}");
            Ok(())
        },
    )
    .await
}

async fn wait_for_materials(
    fixture: &Fixture,
    region: &str,
    key_id: &str,
    materials: &[(&str, &str, &str)],
) -> anyhow::Result<()> {
    let wanted = expected_states(materials);
    until(
        &format!("the materials of {key_id} in {region}"),
        SETTLED,
        || async {
            let is = material_states(&mut any_kms(&fixture.cluster, region)?, key_id).await?;
            anyhow::ensure!(is == wanted, "they are {is:?}, not {wanted:?}");
            Ok(())
        },
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_region_imports_the_same_bytes() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION, OTHER_REGION], 1).await? else {
        return Ok(());
    };
    let (mut here, mut there) = (fixture.kms()?, fixture.other()?);
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let (key, material_id) = replicated(&mut fixture, SYMMETRIC, ENCRYPT, &material).await?;
    let id = &key.key_id;
    let named = material_id
        .clone()
        .context("a symmetric key has no material id")?;
    let ciphertext = encrypt_with(&mut here, id, SYMMETRIC, b"attack at dawn").await?;
    let pending = format!("{} is pending import.", key.arn.replace(REGION, OTHER_REGION));
    let response = decrypt_with(&mut there, id, SYMMETRIC, &ciphertext).await;
    assert_eq!(refusal(response), expected_refusal(INVALID_STATE, pending));
    wait_for_materials(
        &fixture,
        OTHER_REGION,
        id,
        &[(&named, "CURRENT", "PENDING_IMPORT")],
    )
    .await?;

    let peer = &mut fixture.peer;
    let other = peer.generate(SYMMETRIC).await?.private;
    let response = import_as(&mut there, peer, id, &other, EXISTING).await?;
    assert_eq!(refused_with(response), "IncorrectKeyMaterialException");
    let response = import_as(&mut there, peer, id, &other, NEW).await?;
    assert_eq!(
        refused_with(response),
        "UnsupportedOperationException",
        "only the primary accepts new material"
    );
    // The replica knows the primary's material id, so the import type defaults to existing material.
    assert_eq!(
        import_material(&mut there, peer, id, &material).await?,
        material_id
    );
    assert_eq!(state_of(&mut there, id).await?, "Enabled");
    let decrypted = decrypt_with(&mut there, id, SYMMETRIC, &ciphertext).await?;
    assert_eq!(decrypted.plaintext, b"attack at dawn");
    let back = encrypt_with(&mut there, id, SYMMETRIC, b"at dusk").await?;
    assert_eq!(
        decrypt_with(&mut here, id, SYMMETRIC, &back).await?.plaintext,
        b"at dusk"
    );

    delete_material(&mut there, id, None).await?;
    assert_eq!(state_of(&mut there, id).await?, "PendingImport");
    assert_eq!(
        state_of(&mut here, id).await?,
        "Enabled",
        "deletion affects only one region"
    );
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_region_imports_the_same_hmac_key() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION, OTHER_REGION], 1).await? else {
        return Ok(());
    };
    let (mut here, mut there) = (fixture.kms()?, fixture.other()?);
    let material = fixture.peer.generate("HMAC_384").await?.private;
    let (key, _) = replicated(&mut fixture, "HMAC_384", MAC, &material).await?;
    let id = &key.key_id;
    let other = fixture.peer.generate("HMAC_384").await?.private;
    let request = import_request(&mut there, &mut fixture.peer, id, &other).await?;
    assert_eq!(
        refused_with(import(&mut there, request).await),
        "IncorrectKeyMaterialException"
    );
    import_material(&mut there, &mut fixture.peer, id, &material).await?;
    let tag = mac(&mut here, id, "HMAC_SHA_384", b"attack at dawn").await?;
    let response = verify_mac(&mut there, id, "HMAC_SHA_384", b"attack at dawn", &tag).await?;
    assert!(response.mac_valid);
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotation_waits_until_every_region_has_the_new_material() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION, OTHER_REGION], 1).await? else {
        return Ok(());
    };
    let (mut here, mut there) = (fixture.kms()?, fixture.other()?);
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let (key, first) = replicated(&mut fixture, SYMMETRIC, ENCRYPT, &material).await?;
    let first = first.context("an id")?;
    let id = &key.key_id;
    import_material(&mut there, &mut fixture.peer, id, &material).await?;
    let old = encrypt_with(&mut here, id, SYMMETRIC, b"old").await?;

    let newer = fixture.peer.generate(SYMMETRIC).await?.private;
    let second = import_as(&mut here, &mut fixture.peer, id, &newer, NEW).await??;
    let second = second.key_material_id.context("an id")?;
    let waits = "PENDING_MULTI_REGION_IMPORT_AND_ROTATION";
    let current = (first.as_str(), "CURRENT", "IMPORTED");
    wait_for_materials(&fixture, REGION, id, &[current, (&second, waits, "IMPORTED")]).await?;
    wait_for_materials(
        &fixture,
        OTHER_REGION,
        id,
        &[current, (&second, waits, "PENDING_IMPORT")],
    )
    .await?;
    assert_eq!(
        state_of(&mut there, id).await?,
        "Enabled",
        "pending material is not required"
    );
    let nothing = format!(
        "No available key material pending rotation for the key: {}.",
        key.arn
    );
    assert_eq!(
        refusal(rotate_now(&mut here, id).await),
        expected_refusal(INVALID_STATE, nothing)
    );

    let response = import_as(&mut there, &mut fixture.peer, id, &newer, EXISTING).await??;
    assert_eq!(response.key_material_id.as_deref(), Some(second.as_str()));
    let ready = (second.as_str(), "PENDING_ROTATION", "IMPORTED");
    wait_for_materials(&fixture, REGION, id, &[current, ready]).await?;
    rotate_now(&mut here, id).await?;
    let rotated = [
        (first.as_str(), "NON_CURRENT", "IMPORTED"),
        (second.as_str(), "CURRENT", "IMPORTED"),
    ];
    wait_for_materials(&fixture, REGION, id, &rotated).await?;
    wait_for_materials(&fixture, OTHER_REGION, id, &rotated).await?;
    let new = encrypt_with(&mut here, id, SYMMETRIC, b"new").await?;
    for (ciphertext, plaintext) in [(&old, &b"old"[..]), (&new, b"new")] {
        assert_eq!(
            decrypt_with(&mut there, id, SYMMETRIC, ciphertext)
                .await?
                .plaintext,
            plaintext
        );
    }
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_pending_material_on_the_primary_reaches_replicas() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION, OTHER_REGION], 1).await? else {
        return Ok(());
    };
    let (mut here, mut there) = (fixture.kms()?, fixture.other()?);
    let original = fixture.peer.generate(SYMMETRIC).await?.private;
    let (key, first) = replicated(&mut fixture, SYMMETRIC, ENCRYPT, &original).await?;
    let id = &key.key_id;
    import_material(&mut there, &mut fixture.peer, id, &original).await?;
    let current = (first.as_deref().context("an id")?, "CURRENT", "IMPORTED");

    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let pending = import_as(&mut here, &mut fixture.peer, id, &material, NEW).await??;
    let pending = pending.key_material_id.context("an id")?;
    let waits = "PENDING_MULTI_REGION_IMPORT_AND_ROTATION";
    wait_for_materials(
        &fixture,
        OTHER_REGION,
        id,
        &[current, (&pending, waits, "PENDING_IMPORT")],
    )
    .await?;
    import_as(&mut there, &mut fixture.peer, id, &material, EXISTING).await??;
    delete_material(&mut here, id, Some(&pending)).await?;
    wait_for_materials(&fixture, REGION, id, &[current]).await?;
    wait_for_materials(&fixture, OTHER_REGION, id, &[current]).await?;
    for kms in [&mut here, &mut there] {
        assert_eq!(state_of(kms, id).await?, "Enabled");
    }
    fixture.cluster.passed();
    Ok(())
}
