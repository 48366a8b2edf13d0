//! Wrapping algorithms and wrapping keys for imported material.

use super::{Fixture, REGION, state_of};
use kms_harness::calls::{any_kms, describe};
use kms_harness::crypto_calls::{
    create, decrypt_with, encrypt_with, expected_refusal, external, key_of, refusal, refused_with,
};
use kms_harness::imports::{
    NEVER_EXPIRES, USUAL_ALGORITHM, USUAL_WRAPPING_KEY, WRAPPING_ALGORITHMS, delete_material, get_parameters,
    import, import_material, usual_parameters,
};
use kms_harness::service_model::{AGREE, ENCRYPT, MAC, RSA, SIGN, SYMMETRIC};
use kms_harness::test_cluster::TestCluster;

/// Returns the DER length of the SubjectPublicKeyInfo of an RSA key with e = 65537.
fn public_key_bytes(wrapping_key: &str) -> usize {
    match wrapping_key {
        "RSA_2048" => 294,
        "RSA_3072" => 422,
        _ => 550,
    }
}

/// Reimports the same bytes with each option. An unchanged material id proves that they were unwrapped
/// intact.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn symmetric_material_imports_with_every_wrapping_option() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let first = import_material(&mut kms, &mut fixture.peer, &id, &material).await?;
    assert!(first.is_some(), "a symmetric key has no material id");
    let ciphertext = encrypt_with(&mut kms, &id, SYMMETRIC, b"attack at dawn").await?;
    for wrapping_key in RSA {
        for algorithm in WRAPPING_ALGORITHMS {
            delete_material(&mut kms, &id, None).await?;
            let parameters = get_parameters(&mut kms, &id, algorithm, wrapping_key).await?;
            assert_eq!(parameters.public_key.len(), public_key_bytes(wrapping_key));
            let request = parameters.request(&mut fixture.peer, &material).await?;
            let again = import(&mut kms, request).await?.key_material_id;
            assert_eq!(again, first, "{algorithm} under {wrapping_key}");
            let decrypted = decrypt_with(&mut kms, &id, SYMMETRIC, &ciphertext).await?;
            assert_eq!(
                decrypted.plaintext, b"attack at dawn",
                "{algorithm} under {wrapping_key}"
            );
        }
    }
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn other_specs_import_with_a_compatible_algorithm() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let cases = [
        ("RSA_2048", SIGN, "RSA_AES_KEY_WRAP_SHA_1", "RSA_2048"),
        ("RSA_3072", ENCRYPT, "RSA_AES_KEY_WRAP_SHA_256", "RSA_2048"),
        ("RSA_4096", SIGN, "RSA_AES_KEY_WRAP_SHA_256", "RSA_3072"),
        ("ECC_NIST_P256", SIGN, "RSAES_OAEP_SHA_1", "RSA_2048"),
        ("ECC_NIST_P384", AGREE, "RSAES_OAEP_SHA_256", "RSA_2048"),
        ("ECC_NIST_P521", SIGN, "RSAES_OAEP_SHA_256", "RSA_3072"),
        ("ECC_NIST_P521", AGREE, "RSA_AES_KEY_WRAP_SHA_256", "RSA_2048"),
        ("ECC_SECG_P256K1", SIGN, "RSAES_OAEP_SHA_256", "RSA_2048"),
        ("ECC_NIST_EDWARDS25519", SIGN, "RSAES_OAEP_SHA_256", "RSA_2048"),
        ("HMAC_224", MAC, "RSAES_OAEP_SHA_1", "RSA_2048"),
        ("HMAC_256", MAC, "RSAES_OAEP_SHA_256", "RSA_2048"),
        ("HMAC_384", MAC, "RSA_AES_KEY_WRAP_SHA_1", "RSA_2048"),
        ("HMAC_512", MAC, "RSAES_OAEP_SHA_256", "RSA_2048"),
    ];
    for (spec, usage, algorithm, wrapping_key) in cases {
        let id = create(&mut kms, external(spec, usage)).await?.key_id;
        assert_eq!(state_of(&mut kms, &id).await?, "PendingImport", "{spec}");
        let material = fixture.peer.generate(spec).await?.private;
        let parameters = get_parameters(&mut kms, &id, algorithm, wrapping_key).await?;
        let request = parameters.request(&mut fixture.peer, &material).await?;
        let response = import(&mut kms, request).await?;
        assert_eq!(
            response.key_material_id, None,
            "{spec}: only symmetric keys have a material id"
        );
        let key = describe(&mut kms, &id).await?;
        assert_eq!(
            (key.key_state.as_str(), key.expiration_model.as_deref()),
            ("Enabled", Some(NEVER_EXPIRES)),
            "{spec}"
        );
    }
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incompatible_algorithms_are_refused() -> anyhow::Result<()> {
    let cluster = TestCluster::start("importing", &[REGION], 1).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let unsupported = "UnsupportedOperationException";
    let too_long = RSA
        .iter()
        .map(|spec| (*spec, RSA))
        .chain([("ECC_NIST_P521", &["RSA_2048"][..])]);
    for (spec, too_long_for) in too_long {
        let id = create(&mut kms, external(spec, SIGN)).await?.key_id;
        for wrapping_key in too_long_for {
            for algorithm in ["RSAES_OAEP_SHA_1", "RSAES_OAEP_SHA_256"] {
                let response = get_parameters(&mut kms, &id, algorithm, wrapping_key).await;
                let text = format!(
                    "Key material of KeySpec {spec} cannot be imported with WrappingAlgorithm {algorithm} and \
                     WrappingKeySpec {wrapping_key}."
                );
                assert_eq!(refusal(response), expected_refusal(unsupported, text));
            }
        }
    }
    let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    for (algorithm, wrapping_key, exception) in [
        ("RSAES_PKCS1_V1_5", "RSA_2048", unsupported),
        ("SM2PKE", "SM2", unsupported),
        ("RSAES_OAEP_SHA_256", "SM2", unsupported),
        ("RSAES_OAEP_SHA_384", "RSA_2048", "ValidationException"),
        ("RSAES_OAEP_SHA_256", "RSA_1024", "ValidationException"),
    ] {
        let response = get_parameters(&mut kms, &id, algorithm, wrapping_key).await;
        assert_eq!(
            refused_with(response),
            exception,
            "{algorithm} under {wrapping_key}"
        );
    }
    let generated_key = create(&mut kms, key_of(SYMMETRIC, ENCRYPT)).await?;
    let response = get_parameters(
        &mut kms,
        &generated_key.key_id,
        USUAL_ALGORITHM,
        USUAL_WRAPPING_KEY,
    )
    .await;
    let text = format!(
        "{} origin is AWS_KMS which is not valid for this operation.",
        generated_key.arn
    );
    assert_eq!(refusal(response), expected_refusal(unsupported, text));
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_wrapping_gives_invalid_ciphertext_without_details() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let parameters = usual_parameters(&mut kms, &id).await?;
    let others = usual_parameters(&mut kms, &id).await?;
    let peer = &mut fixture.peer;
    let right = parameters.request(peer, &material).await?;
    let wrapped = &right.encrypted_key_material;
    let altered = |at: usize| {
        let mut altered = wrapped.clone();
        altered[at] ^= 1;
        altered
    };
    let key = &parameters.public_key;
    let wrong = [
        (
            "to another wrapping key",
            peer.wrap(&others.public_key, USUAL_ALGORITHM, &material).await?,
        ),
        (
            "with another digest",
            peer.wrap(key, "RSA_AES_KEY_WRAP_SHA_1", &material).await?,
        ),
        (
            "without the AES key",
            peer.wrap(key, "RSAES_OAEP_SHA_256", &material).await?,
        ),
        ("with its AES key altered", altered(17)),
        ("altered", altered(wrapped.len() - 1)),
        ("cut short", wrapped[..wrapped.len() - 1].to_vec()),
        ("cut to its AES key", wrapped[..256].to_vec()),
        ("followed by a byte", [wrapped.as_slice(), &[0]].concat()),
        ("not wrapped", material.clone()),
    ];
    for (how, encrypted) in wrong {
        let response = import(&mut kms, parameters.request_of(encrypted)).await;
        assert_eq!(
            refusal(response),
            expected_refusal("InvalidCiphertextException", ""),
            "{how}"
        );
    }
    import(&mut kms, right).await?;
    assert_eq!(
        state_of(&mut kms, &id).await?,
        "Enabled",
        "the token is still valid"
    );
    fixture.cluster.passed();
    Ok(())
}
