//! Short wrappers for the cryptographic operations, and helpers that compare their errors.

use crate::calls::CALL;
use crate::client::{Kms, exception};
use crate::ledger::within;
use anyhow::Context;
use kms_proto::kms::v1::*;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Code, Status};

const RSA_KEY_WITHIN: Duration = Duration::from_secs(90);

/// The exception name and message of a failed call.
#[derive(Debug, PartialEq, Eq)]
pub struct Refusal {
    pub exception: String,
    pub message: String,
}

/// Builds the value to compare with the result of [`refusal`].
pub fn expected_refusal(exception: &str, message: impl Into<String>) -> Refusal {
    Refusal {
        exception: exception.to_owned(),
        message: message.into(),
    }
}

/// Returns the error of a call. Panics if the call succeeded.
#[track_caller]
pub fn refusal<T>(response: Result<T, Status>) -> Refusal {
    match response {
        Ok(_) => panic!("a call that must be refused has succeeded"),
        Err(status) => expected_refusal(&exception(&status), status.message()),
    }
}

/// Returns the exception name of a call. Panics if the call succeeded.
#[track_caller]
pub fn refused_with<T>(response: Result<T, Status>) -> String {
    refusal(response).exception
}

/// A message and its type, as Sign and Verify take them.
pub struct Presented {
    pub message_type: &'static str,
    pub bytes: Vec<u8>,
}

/// Builds a request for a key with generated material.
pub fn key_of(spec: &str, usage: &str) -> CreateKeyRequest {
    CreateKeyRequest {
        key_spec: Some(spec.to_owned()),
        key_usage: Some(usage.to_owned()),
        ..Default::default()
    }
}

/// Builds a request for a key with imported material.
pub fn external(spec: &str, usage: &str) -> CreateKeyRequest {
    CreateKeyRequest {
        origin: Some("EXTERNAL".to_owned()),
        ..key_of(spec, usage)
    }
}

pub async fn create(kms: &mut Kms, request: CreateKeyRequest) -> anyhow::Result<KeyMetadata> {
    let created = retry_slow_rsa(async || kms.create_key(within(request.clone(), CALL)).await).await;
    let response = created.context("CreateKey")?.into_inner();
    response.key_metadata.context("CreateKey returned no metadata")
}

/// Retries a call that generates an RSA key while it times out or is throttled. The prime search is random,
/// and on a slow machine it can exceed the call's deadline. A timeout in the client is `Cancelled`.
pub async fn retry_slow_rsa<T>(mut call: impl AsyncFnMut() -> Result<T, Status>) -> Result<T, Status> {
    let deadline = Instant::now() + RSA_KEY_WITHIN;
    loop {
        let response = call().await;
        let slow = response.as_ref().is_err_and(|status| {
            matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled)
                || exception(status) == "ThrottlingException"
        });
        if !slow || Instant::now() > deadline {
            return response;
        }
    }
}

pub async fn public_key(kms: &mut Kms, key_id: &str) -> Result<Vec<u8>, Status> {
    let request = GetPublicKeyRequest {
        key_id: key_id.to_owned(),
        ..Default::default()
    };
    let response = kms.get_public_key(within(request, CALL)).await?;
    Ok(response.into_inner().public_key)
}

pub async fn sign(
    kms: &mut Kms,
    key_id: &str,
    algorithm: &str,
    message: &Presented,
) -> Result<Vec<u8>, Status> {
    let request = SignRequest {
        key_id: key_id.to_owned(),
        message: message.bytes.clone(),
        message_type: Some(message.message_type.to_owned()),
        signing_algorithm: algorithm.to_owned(),
        ..Default::default()
    };
    Ok(kms.sign(within(request, CALL)).await?.into_inner().signature)
}

pub async fn verify(
    kms: &mut Kms,
    key_id: &str,
    algorithm: &str,
    message: &Presented,
    signature: &[u8],
) -> Result<VerifyResponse, Status> {
    let request = VerifyRequest {
        key_id: key_id.to_owned(),
        message: message.bytes.clone(),
        message_type: Some(message.message_type.to_owned()),
        signature: signature.to_vec(),
        signing_algorithm: algorithm.to_owned(),
        ..Default::default()
    };
    Ok(kms.verify(within(request, CALL)).await?.into_inner())
}

pub async fn mac(kms: &mut Kms, key_id: &str, algorithm: &str, message: &[u8]) -> Result<Vec<u8>, Status> {
    let request = GenerateMacRequest {
        key_id: key_id.to_owned(),
        message: message.to_vec(),
        mac_algorithm: algorithm.to_owned(),
        ..Default::default()
    };
    Ok(kms.generate_mac(within(request, CALL)).await?.into_inner().mac)
}

pub async fn verify_mac(
    kms: &mut Kms,
    key_id: &str,
    algorithm: &str,
    message: &[u8],
    mac: &[u8],
) -> Result<VerifyMacResponse, Status> {
    let request = VerifyMacRequest {
        key_id: key_id.to_owned(),
        message: message.to_vec(),
        mac_algorithm: algorithm.to_owned(),
        mac: mac.to_vec(),
        ..Default::default()
    };
    Ok(kms.verify_mac(within(request, CALL)).await?.into_inner())
}

pub async fn encrypt_with(
    kms: &mut Kms,
    key_id: &str,
    algorithm: &str,
    plaintext: &[u8],
) -> Result<Vec<u8>, Status> {
    let request = EncryptRequest {
        key_id: key_id.to_owned(),
        plaintext: plaintext.to_vec(),
        encryption_algorithm: Some(algorithm.to_owned()),
        ..Default::default()
    };
    let response = kms.encrypt(within(request, CALL)).await?;
    Ok(response.into_inner().ciphertext_blob)
}

pub async fn decrypt_with(
    kms: &mut Kms,
    key_id: &str,
    algorithm: &str,
    ciphertext: &[u8],
) -> Result<DecryptResponse, Status> {
    let request = DecryptRequest {
        ciphertext_blob: Some(ciphertext.to_vec()),
        key_id: Some(key_id.to_owned()),
        encryption_algorithm: Some(algorithm.to_owned()),
        ..Default::default()
    };
    Ok(kms.decrypt(within(request, CALL)).await?.into_inner())
}

pub async fn derive(kms: &mut Kms, key_id: &str, public_key: &[u8]) -> Result<Vec<u8>, Status> {
    let request = DeriveSharedSecretRequest {
        key_id: key_id.to_owned(),
        key_agreement_algorithm: "ECDH".to_owned(),
        public_key: public_key.to_vec(),
        ..Default::default()
    };
    let response = kms.derive_shared_secret(within(request, CALL)).await?;
    Ok(response.into_inner().shared_secret)
}

pub async fn encapsulate(kms: &mut Kms, key_id: &str) -> Result<EncapsulateResponse, Status> {
    let request = EncapsulateRequest {
        key_id: key_id.to_owned(),
        encapsulation_algorithm: "ML_KEM".to_owned(),
        ..Default::default()
    };
    Ok(kms.encapsulate(within(request, CALL)).await?.into_inner())
}

pub async fn decapsulate(kms: &mut Kms, key_id: &str, ciphertext: &[u8]) -> Result<Vec<u8>, Status> {
    let request = DecapsulateRequest {
        key_id: key_id.to_owned(),
        shared_secret_ciphertext_blob: ciphertext.to_vec(),
        encapsulation_algorithm: "ML_KEM".to_owned(),
        ..Default::default()
    };
    let response = kms.decapsulate(within(request, CALL)).await?;
    Ok(response.into_inner().shared_secret)
}

pub fn random_bytes(length: usize) -> Vec<u8> {
    (0..length).map(|_| rand::random::<u8>()).collect()
}
