//! Deleting and reimporting material, and rotating a symmetric key between imported materials.

use super::{Fixture, REGION, state_of};
use anyhow::Context;
use kms_harness::batches::round_trip;
use kms_harness::calls::{CALL, describe};
use kms_harness::client::Kms;
use kms_harness::crypto_calls::{
    Presented, create, decrypt_with, encrypt_with, expected_refusal, external, mac, random_bytes, refusal,
    refused_with, sign,
};
use kms_harness::imports::{
    EXISTING, NEW, delete_material, import, import_as, import_material, import_request, materials, rotate_now,
};
use kms_harness::ledger::within;
use kms_harness::service_model::{ENCRYPT, MAC, SIGN, SYMMETRIC};
use kms_proto::kms::v1::*;

const INCORRECT: &str = "IncorrectKeyMaterialException";
const INVALID_STATE: &str = "KMSInvalidStateException";

/// Returns the id, material state and import state of each of a key's materials.
pub(super) async fn material_states(
    kms: &mut Kms,
    key_id: &str,
) -> anyhow::Result<Vec<(String, String, String)>> {
    let entry = |material: RotationsListEntry| {
        let of = |text: Option<String>| text.unwrap_or_default();
        (
            of(material.key_material_id),
            of(material.key_material_state),
            of(material.import_state),
        )
    };
    Ok(materials(kms, key_id).await?.into_iter().map(entry).collect())
}

/// Builds an expected result of [`material_states`].
pub(super) fn expected_states(materials: &[(&str, &str, &str)]) -> Vec<(String, String, String)> {
    let own = |(id, state, import): &(&str, &str, &str)| {
        ((*id).to_owned(), (*state).to_owned(), (*import).to_owned())
    };
    materials.iter().map(own).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_material_is_restored_only_by_the_same_bytes() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let peer = &mut fixture.peer;
    let key = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?;
    let id = &key.key_id;
    let pending = || expected_refusal(INVALID_STATE, format!("{} is pending import.", key.arn));
    assert_eq!((key.key_state.as_str(), key.enabled), ("PendingImport", false));
    assert_eq!((key.current_key_material_id, key.expiration_model), (None, None));
    assert_eq!(
        refusal(encrypt_with(&mut kms, id, SYMMETRIC, b"x").await),
        pending()
    );
    let nothing = delete_material(&mut kms, id, None).await?;
    assert_eq!(nothing.key_material_id, None, "there was no material to delete");

    let material = peer.generate(SYMMETRIC).await?.private;
    let other = peer.generate(SYMMETRIC).await?.private;
    let material_id = import_material(&mut kms, peer, id, &material).await?;
    let named = material_id
        .clone()
        .context("a symmetric key has no material id")?;
    let now = describe(&mut kms, id).await?;
    assert_eq!((now.key_state.as_str(), now.enabled), ("Enabled", true));
    assert_eq!(now.current_key_material_id, material_id);
    let ciphertext = encrypt_with(&mut kms, id, SYMMETRIC, b"attack at dawn").await?;

    let response = import_as(&mut kms, peer, id, &other, EXISTING).await?;
    assert_eq!(
        refused_with(response),
        INCORRECT,
        "different bytes as existing material"
    );
    let response = import_as(&mut kms, peer, id, &material, NEW).await?;
    assert_eq!(
        refused_with(response),
        INCORRECT,
        "the same bytes as new material"
    );
    let other_id = ImportKeyMaterialRequest {
        key_material_id: Some("0".repeat(64)),
        ..import_request(&mut kms, peer, id, &material).await?
    };
    assert_eq!(
        refused_with(import(&mut kms, other_id.clone()).await),
        INCORRECT,
        "another id"
    );
    let new_with_id = ImportKeyMaterialRequest {
        import_type: Some(NEW.to_owned()),
        ..other_id.clone()
    };
    let response = import(&mut kms, new_with_id).await;
    assert_eq!(
        refused_with(response),
        "ValidationException",
        "an id for new material"
    );

    for _ in 0..2 {
        let deleted = delete_material(&mut kms, id, None).await?;
        assert_eq!(deleted.key_material_id, material_id);
        let now = describe(&mut kms, id).await?;
        assert_eq!((now.key_state.as_str(), now.enabled), ("PendingImport", false));
        assert_eq!(now.current_key_material_id, material_id, "the id is kept");
        assert_eq!(now.expiration_model, None);
    }
    let awaited = expected_states(&[(&named, "CURRENT", "PENDING_IMPORT")]);
    assert_eq!(material_states(&mut kms, id).await?, awaited);
    assert_eq!(
        refusal(encrypt_with(&mut kms, id, SYMMETRIC, b"x").await),
        pending()
    );
    let response = decrypt_with(&mut kms, id, SYMMETRIC, &ciphertext).await;
    assert_eq!(refusal(response), pending());
    let request = import_request(&mut kms, peer, id, &other).await?;
    let response = import(&mut kms, request).await;
    assert_eq!(
        refused_with(response),
        INCORRECT,
        "different bytes for deleted material"
    );
    let with_id = ImportKeyMaterialRequest {
        key_material_id: material_id.clone(),
        import_type: Some(EXISTING.to_owned()),
        ..import_request(&mut kms, peer, id, &material).await?
    };
    assert_eq!(import(&mut kms, with_id).await?.key_material_id, material_id);
    assert_eq!(state_of(&mut kms, id).await?, "Enabled");
    let decrypted = decrypt_with(&mut kms, id, SYMMETRIC, &ciphertext).await?;
    assert_eq!(decrypted.plaintext, b"attack at dawn");
    fixture.cluster.passed();
    Ok(())
}

/// Asymmetric and HMAC keys follow the same rules, but have no material ids and accept no new material.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn asymmetric_and_hmac_material_cannot_be_replaced() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let peer = &mut fixture.peer;
    for (spec, usage) in [("ECC_NIST_P256", SIGN), ("HMAC_256", MAC)] {
        let id = create(&mut kms, external(spec, usage)).await?.key_id;
        let (material, other) = (
            peer.generate(spec).await?.private,
            peer.generate(spec).await?.private,
        );
        let response = import_as(&mut kms, peer, &id, &material, NEW).await?;
        assert_eq!(refused_with(response), "UnsupportedOperationException", "{spec}");
        import_material(&mut kms, peer, &id, &material).await?;
        let before = use_once(&mut kms, spec, &id).await?;
        let request = import_request(&mut kms, peer, &id, &other).await?;
        assert_eq!(
            refused_with(import(&mut kms, request).await),
            INCORRECT,
            "{spec}: other bytes"
        );
        delete_material(&mut kms, &id, None).await?;
        assert_eq!(state_of(&mut kms, &id).await?, "PendingImport", "{spec}");
        let request = import_request(&mut kms, peer, &id, &other).await?;
        assert_eq!(
            refused_with(import(&mut kms, request).await),
            INCORRECT,
            "{spec}: other bytes"
        );
        import_material(&mut kms, peer, &id, &material).await?;
        assert_eq!(state_of(&mut kms, &id).await?, "Enabled", "{spec}");
        let after = use_once(&mut kms, spec, &id).await?;
        // Equal MACs prove that the key is unchanged. ECDSA signatures are randomized and cannot be compared.
        assert!(spec != "HMAC_256" || before == after, "{spec}: the key changed");
    }
    fixture.cluster.passed();
    Ok(())
}

async fn use_once(kms: &mut Kms, spec: &str, id: &str) -> anyhow::Result<Vec<u8>> {
    const MESSAGE: &[u8] = b"attack at dawn";
    if spec == "HMAC_256" {
        return Ok(mac(kms, id, "HMAC_SHA_256", MESSAGE).await?);
    }
    let message = Presented {
        message_type: "RAW",
        bytes: MESSAGE.to_vec(),
    };
    Ok(sign(kms, id, "ECDSA_SHA_256", &message).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn symmetric_key_rotates_to_imported_material() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let peer = &mut fixture.peer;
    let key = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?;
    let id = &key.key_id;
    let mut generated = Vec::new();
    for _ in 0..3 {
        generated.push(peer.generate(SYMMETRIC).await?.private);
    }
    let first = import_material(&mut kms, peer, id, &generated[0])
        .await?
        .context("an id")?;
    let old = encrypt_with(&mut kms, id, SYMMETRIC, b"old").await?;
    let nothing = format!(
        "No available key material pending rotation for the key: {}.",
        key.arn
    );
    assert_eq!(
        refusal(rotate_now(&mut kms, id).await),
        expected_refusal(INVALID_STATE, nothing)
    );

    let described = ImportKeyMaterialRequest {
        import_type: Some(NEW.to_owned()),
        key_material_description: Some("the second".to_owned()),
        ..import_request(&mut kms, peer, id, &generated[1]).await?
    };
    let second = import(&mut kms, described)
        .await?
        .key_material_id
        .context("an id")?;
    let waiting = [
        (first.as_str(), "CURRENT", "IMPORTED"),
        (second.as_str(), "PENDING_ROTATION", "IMPORTED"),
    ];
    assert_eq!(material_states(&mut kms, id).await?, expected_states(&waiting));
    let response = import_as(&mut kms, peer, id, &generated[2], NEW).await?;
    assert_eq!(
        refused_with(response),
        INVALID_STATE,
        "only one material can be pending rotation"
    );
    let still = encrypt_with(&mut kms, id, SYMMETRIC, b"still").await?;
    let decrypted = decrypt_with(&mut kms, id, SYMMETRIC, &still).await?;
    assert_eq!(
        decrypted.key_material_id.as_deref(),
        Some(first.as_str()),
        "pending material must not encrypt"
    );

    rotate_now(&mut kms, id).await?;
    let rotated = [
        (first.as_str(), "NON_CURRENT", "IMPORTED"),
        (second.as_str(), "CURRENT", "IMPORTED"),
    ];
    assert_eq!(material_states(&mut kms, id).await?, expected_states(&rotated));
    let second_shown = materials(&mut kms, id).await?.pop().context("two materials")?;
    assert_eq!(
        second_shown.key_material_description.as_deref(),
        Some("the second")
    );
    assert_eq!(second_shown.rotation_type.as_deref(), Some("ON_DEMAND"));
    assert!(second_shown.rotation_date.is_some());
    let new = encrypt_with(&mut kms, id, SYMMETRIC, b"new").await?;
    for (ciphertext, plaintext, material) in [(&old, &b"old"[..], &first), (&new, b"new", &second)] {
        let decrypted = decrypt_with(&mut kms, id, SYMMETRIC, ciphertext).await?;
        assert_eq!(decrypted.plaintext, plaintext);
        assert_eq!(decrypted.key_material_id.as_ref(), Some(material));
    }
    Box::pin(round_trip(&mut kms, id, id, 20)).await?;
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_material_blocks_the_key_unless_it_is_pending() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let peer = &mut fixture.peer;
    let key = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?;
    let id = &key.key_id;
    let generated = [(); 3].map(|()| random_bytes(32));
    let first = import_material(&mut kms, peer, id, &generated[0]).await?;
    let first = first.as_deref().context("an id")?;
    let old = encrypt_with(&mut kms, id, SYMMETRIC, b"old").await?;
    let second = import_as(&mut kms, peer, id, &generated[1], NEW).await??;
    let second = second.key_material_id.as_deref().context("an id")?;
    rotate_now(&mut kms, id).await?;

    delete_material(&mut kms, id, Some(first)).await?;
    assert_eq!(state_of(&mut kms, id).await?, "PendingImport");
    let response = encrypt_with(&mut kms, id, SYMMETRIC, b"x").await;
    let pending = format!("{} is pending import.", key.arn);
    assert_eq!(refusal(response), expected_refusal(INVALID_STATE, pending));
    import_material(&mut kms, peer, id, &generated[0]).await?;
    assert_eq!(state_of(&mut kms, id).await?, "Enabled");

    let third = import_as(&mut kms, peer, id, &generated[2], NEW)
        .await??
        .key_material_id;
    delete_material(&mut kms, id, third.as_deref()).await?;
    assert_eq!(
        state_of(&mut kms, id).await?,
        "Enabled",
        "material that was never current is not required"
    );
    let left = [
        (first, "NON_CURRENT", "IMPORTED"),
        (second, "CURRENT", "IMPORTED"),
    ];
    assert_eq!(
        material_states(&mut kms, id).await?,
        expected_states(&left),
        "the entry is removed"
    );
    let unknown = delete_material(&mut kms, id, third.as_deref()).await;
    assert_eq!(
        refused_with(unknown),
        "ValidationException",
        "an unknown material id"
    );
    let again = import_as(&mut kms, peer, id, &generated[2], NEW)
        .await??
        .key_material_id;
    assert_eq!(again, third, "removed material gets its id again");
    let decrypted = decrypt_with(&mut kms, id, SYMMETRIC, &old).await?;
    assert_eq!(decrypted.plaintext, b"old");
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn automatic_rotation_is_refused() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let key = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    import_material(&mut kms, &mut fixture.peer, &key.key_id, &material).await?;
    let request = EnableKeyRotationRequest {
        key_id: key.key_id.clone(),
        ..Default::default()
    };
    let response = kms.enable_key_rotation(within(request, CALL)).await;
    let origin = format!(
        "{} origin is EXTERNAL which is not valid for this operation.",
        key.arn
    );
    assert_eq!(
        refusal(response),
        expected_refusal("UnsupportedOperationException", origin)
    );
    fixture.cluster.passed();
    Ok(())
}
