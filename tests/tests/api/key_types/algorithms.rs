//! The algorithms and message types that each key spec supports.

use super::{Keys, quick_specs};
use kms_harness::attempts::{MESSAGE, presented};
use kms_harness::calls::CALL;
use kms_harness::client::Kms;
use kms_harness::crypto_calls::{
    Presented, Refusal, decrypt_with, encrypt_with, expected_refusal, mac, refusal, sign, verify, verify_mac,
};
use kms_harness::ledger::within;
use kms_harness::service_model::{ENCRYPT, ENCRYPTION, MAC, MACS, MESSAGE_TYPES, SIGN, SIGNING, SYMMETRIC};
use kms_proto::kms::v1::*;
use tonic::Status;

fn incompatible(algorithm: &str, spec: &str) -> Refusal {
    let text = format!("Algorithm {algorithm} is incompatible with key spec {spec}.");
    expected_refusal("InvalidKeyUsageException", text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_pair_of_spec_and_signing_algorithm_signs_or_is_refused() -> anyhow::Result<()> {
    let keys = Keys::of(&quick_specs()).await?;
    check_signing_algorithms(&keys).await?;
    keys.cluster.passed();
    Ok(())
}

pub(super) async fn check_signing_algorithms(keys: &Keys) -> anyhow::Result<()> {
    let mut kms = keys.kms()?;
    for subject in keys.with_usage(SIGN) {
        let (spec, id) = (subject.spec(), subject.id());
        for algorithm in SIGNING {
            let name = algorithm.name;
            let message = presented();
            let signed = sign(&mut kms, id, name, &message).await;
            if algorithm.specs.contains(&spec) {
                let response = verify(&mut kms, id, name, &message, &signed?).await?;
                assert_eq!(response.signing_algorithm, name);
            } else {
                assert_eq!(refusal(signed), incompatible(name, spec), "Sign");
                let verified = verify(&mut kms, id, name, &message, &subject.signature).await;
                assert_eq!(refusal(verified), incompatible(name, spec), "Verify");
            }
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_pair_of_spec_and_other_algorithm_works_or_is_refused() -> anyhow::Result<()> {
    let keys = Keys::of(&quick_specs()).await?;
    check_other_algorithms(&keys).await?;
    keys.cluster.passed();
    Ok(())
}

/// Key agreement and encapsulation are omitted: each has one algorithm, which all keys of that usage support.
pub(super) async fn check_other_algorithms(keys: &Keys) -> anyhow::Result<()> {
    let mut kms = keys.kms()?;
    for subject in keys.with_usage(ENCRYPT) {
        let (spec, id) = (subject.spec(), subject.id());
        for algorithm in ENCRYPTION {
            let name = algorithm.name;
            let encrypted = encrypt_with(&mut kms, id, name, MESSAGE).await;
            if algorithm.specs.contains(&spec) {
                let decrypted = decrypt_with(&mut kms, id, name, &encrypted?).await?;
                assert_eq!(
                    (
                        decrypted.plaintext.as_slice(),
                        decrypted.encryption_algorithm.as_str()
                    ),
                    (MESSAGE, name)
                );
                continue;
            }
            let refused = incompatible(name, spec);
            assert_eq!(refusal(encrypted), refused, "Encrypt");
            let decrypted = decrypt_with(&mut kms, id, name, &[7; 256]).await;
            // With the symmetric algorithm, the ciphertext is parsed first. Bytes that are not a symmetric
            // ciphertext, such as an RSA ciphertext sent without its algorithm, are reported as invalid.
            let unreadable = expected_refusal("InvalidCiphertextException", "");
            let expected = if name == SYMMETRIC { &unreadable } else { &refused };
            assert_eq!(refusal(decrypted), *expected, "Decrypt");
            assert_eq!(
                refusal(re_encrypt_to(&mut kms, keys, id, name).await?),
                refused,
                "ReEncrypt"
            );
        }
    }
    for subject in keys.with_usage(MAC) {
        let (spec, id) = (subject.spec(), subject.id());
        for algorithm in MACS {
            let name = algorithm.name;
            let generated = mac(&mut kms, id, name, MESSAGE).await;
            if algorithm.specs.contains(&spec) {
                let response = verify_mac(&mut kms, id, name, MESSAGE, &generated?).await?;
                assert_eq!(response.mac_algorithm, name);
            } else {
                assert_eq!(refusal(generated), incompatible(name, spec), "GenerateMac");
                let checked = verify_mac(&mut kms, id, name, MESSAGE, &subject.mac).await;
                assert_eq!(refusal(checked), incompatible(name, spec), "VerifyMac");
            }
        }
    }
    Ok(())
}

async fn re_encrypt_to(
    kms: &mut Kms,
    keys: &Keys,
    key_id: &str,
    algorithm: &str,
) -> anyhow::Result<Result<(), Status>> {
    let request = ReEncryptRequest {
        ciphertext_blob: Some(keys.with_spec(SYMMETRIC, ENCRYPT)?.ciphertext.clone()),
        destination_key_id: key_id.to_owned(),
        destination_encryption_algorithm: Some(algorithm.to_owned()),
        ..Default::default()
    };
    Ok(kms.re_encrypt(within(request, CALL)).await.map(drop))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_pair_of_algorithm_and_message_type_signs_or_is_refused() -> anyhow::Result<()> {
    let keys = Keys::of(&quick_specs()).await?;
    check_message_types(&keys).await?;
    keys.cluster.passed();
    Ok(())
}

pub(super) async fn check_message_types(keys: &Keys) -> anyhow::Result<()> {
    let mut kms = keys.kms()?;
    for algorithm in SIGNING {
        let name = algorithm.name;
        let subjects = keys.with_usage(SIGN);
        for subject in subjects.filter(|subject| algorithm.specs.contains(&subject.spec())) {
            let spec = subject.spec();
            for message_type in MESSAGE_TYPES {
                // 64 bytes are valid both as an EXTERNAL_MU representative and as a RAW message.
                let length = algorithm
                    .digest_bytes
                    .filter(|_| *message_type == "DIGEST")
                    .unwrap_or(64);
                let message = Presented {
                    message_type,
                    bytes: vec![7; length],
                };
                let signed = sign(&mut kms, subject.id(), name, &message).await;
                if algorithm.message_types.contains(message_type) {
                    verify(&mut kms, subject.id(), name, &message, &signed?).await?;
                    continue;
                }
                let text = format!("MessageType {message_type} is not supported for algorithm {name}.");
                let refused = expected_refusal("ValidationException", text);
                assert_eq!(refusal(signed), refused, "Sign with {spec}");
                let verified = verify(&mut kms, subject.id(), name, &message, &subject.signature).await;
                assert_eq!(refusal(verified), refused, "Verify with {spec}");
            }
        }
    }
    Ok(())
}
