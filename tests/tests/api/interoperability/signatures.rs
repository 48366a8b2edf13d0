//! Signatures: all algorithms of all specs, over every type of message.

use super::{Accepted, ClusterKey, Sides, compare};
use anyhow::Context;
use kms_harness::crypto_calls::{Presented, expected_refusal, random_bytes, refusal, sign, verify};
use kms_harness::interop::Peer;
use kms_harness::service_model::{SIGN, SPECS, SigningAlgorithm, can_be_imported, signing_algorithms};
use sha2::{Digest, Sha256, Sha384, Sha512};

/// Longer than a block of any hash function, and within the message size limit.
const MESSAGE_BYTES: usize = 1_000;
/// A PSS salt length that RFC 8017 allows but KMS rejects. KMS requires the digest length.
const OTHER_SALT_BYTES: u32 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_side_accepts_the_signatures_of_the_other() -> anyhow::Result<()> {
    compare("signatures", are_accepted).await
}

async fn are_accepted(sides: &mut Sides) -> anyhow::Result<Accepted> {
    let mut accepted = Accepted::default();
    for (spec, usages) in SPECS {
        if !usages.contains(&SIGN) {
            continue;
        }
        let generated = sides.create_here(spec, SIGN).await?;
        are_accepted_of(sides, spec, &generated, &mut accepted).await?;
        if can_be_imported(spec) {
            let imported = sides.import_here(spec, SIGN).await?;
            are_accepted_of(sides, spec, &imported, &mut accepted).await?;
        }
    }
    Ok(accepted)
}

async fn are_accepted_of(
    sides: &mut Sides,
    spec: &str,
    key: &ClusterKey,
    accepted: &mut Accepted,
) -> anyhow::Result<()> {
    for algorithm in signing_algorithms(spec) {
        for message_type in algorithm.message_types {
            let what = || format!("{spec}, {}, {message_type}", algorithm.name);
            let message = random_bytes(MESSAGE_BYTES);
            let presented = present(&mut sides.there, key, algorithm, message_type, &message).await?;
            // Ed25519ph takes a DIGEST as its message, and hashes it again.
            let message = match (algorithm.name, *message_type) {
                ("ED25519_PH_SHA_512", "DIGEST") => presented.bytes.clone(),
                _ => message,
            };
            check_cluster_signature(sides, key, algorithm, &message, &presented)
                .await
                .with_context(what)?;
            accepted.there += 1;
            if key.imported.is_some() {
                check_reference_signature(sides, key, algorithm, &message, &presented)
                    .await
                    .with_context(what)?;
                accepted.here += 1;
            }
        }
    }
    Ok(())
}

/// Converts a message to the form that Sign and Verify take for `message_type`.
async fn present(
    there: &mut Peer,
    key: &ClusterKey,
    algorithm: &SigningAlgorithm,
    message_type: &'static str,
    message: &[u8],
) -> anyhow::Result<Presented> {
    let bytes = match message_type {
        "RAW" => message.to_vec(),
        "DIGEST" | "PRE_HASH" => digest(algorithm.name, message),
        _ => there.mu(&key.public, message).await?,
    };
    Ok(Presented { message_type, bytes })
}

fn digest(algorithm: &str, message: &[u8]) -> Vec<u8> {
    if algorithm.ends_with("SHA_256") {
        Sha256::digest(message).to_vec()
    } else if algorithm.ends_with("SHA_384") {
        Sha384::digest(message).to_vec()
    } else {
        Sha512::digest(message).to_vec()
    }
}

async fn check_cluster_signature(
    sides: &mut Sides,
    key: &ClusterKey,
    algorithm: &SigningAlgorithm,
    message: &[u8],
    presented: &Presented,
) -> anyhow::Result<()> {
    let name = algorithm.name;
    let signature = sign(&mut sides.here, &key.id, name, presented).await?;
    let there = &mut sides.there;
    anyhow::ensure!(
        there
            .accepts_signature(&key.public, name, message, &signature)
            .await?,
        "the reference rejects the cluster's signature"
    );
    anyhow::ensure!(
        !there
            .accepts_signature(&key.public, name, b"another message", &signature)
            .await?,
        "the reference accepts the signature for another message"
    );
    Ok(())
}

async fn check_reference_signature(
    sides: &mut Sides,
    key: &ClusterKey,
    algorithm: &SigningAlgorithm,
    message: &[u8],
    presented: &Presented,
) -> anyhow::Result<()> {
    let name = algorithm.name;
    let private = &key.imported.as_ref().context("an imported key")?.private;
    let mut signature = sides.there.sign(private, name, message).await?;
    let response = verify(&mut sides.here, &key.id, name, presented, &signature).await?;
    assert!(
        response.signature_valid,
        "a successful response must report a valid signature"
    );
    if name.starts_with("RSASSA_PSS") {
        let salted = sides
            .there
            .sign_with_salt(private, name, message, OTHER_SALT_BYTES)
            .await?;
        let response = verify(&mut sides.here, &key.id, name, presented, &salted).await;
        assert_eq!(
            refusal(response),
            expected_refusal("KMSInvalidSignatureException", ""),
            "another salt"
        );
    }
    let last = signature.last_mut().context("a signature has bytes")?;
    *last ^= 1;
    let response = verify(&mut sides.here, &key.id, name, presented, &signature).await;
    assert_eq!(
        refusal(response),
        expected_refusal("KMSInvalidSignatureException", "")
    );
    Ok(())
}
