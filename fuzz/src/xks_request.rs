//! Fuzzes the XKS proxy's parser of request bodies, and the decryption of their ciphertexts.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use kms_crypto::xks_proxy::{
    ProxyCiphertext, {self},
};
use kms_crypto::{KeyMaterial, MaterialName, SecretBytes, SymmetricMaterial};
use kms_domain::vocabulary::{KeyId, KeySpec, MaterialId};
use kms_xks::ErrorName;
use kms_xks::limits::{AAD_BYTES_MAX, PLAINTEXT_BYTES_MAX};
use kms_xks::messages::{AES_GCM, DecryptRequest, EncryptRequest, Operation, RequestMetadata, SHA_256};
use kms_xks::proxy::{KeyRequest, json_response};
use std::sync::LazyLock;

const AAD: &[u8] = b"project=nile";
const PLAINTEXT: &[u8] = b"attack at dawn";

static MATERIAL: LazyLock<KeyMaterial> = LazyLock::new(|| {
    KeyMaterial::from_bytes(KeySpec::SymmetricDefault, &SecretBytes::copy_of(&[0x42; 32]))
        .expect("symmetric material is 32 bytes")
});

/// Parses the input as the body of each operation. Checks that a rejection is one that the specification allows
/// for a body, that an accepted plaintext is within the limits and round-trips, and that only the seed's
/// ciphertext decrypts.
pub fn xks_request(bytes: &[u8]) -> bool {
    let mut is_accepted = false;
    for operation in [Operation::GetKeyMetadata, Operation::Encrypt, Operation::Decrypt] {
        let parsed = KeyRequest::parse(operation, bytes);
        match &parsed {
            Err(rejection) => assert!(matches!(
                rejection.name,
                ErrorName::Validation | ErrorName::UnsupportedOperation
            )),
            Ok(KeyRequest::Metadata(request)) => {
                assert!(request.request_metadata.aws_principal_arn.is_some())
            }
            Ok(KeyRequest::Encrypt(request)) => check_encrypt(request),
            Ok(KeyRequest::Decrypt(request)) => check_decrypt(request),
        }
        is_accepted |= parsed.is_ok();
    }
    is_accepted
}

fn check_encrypt(request: &EncryptRequest) {
    let aad = request
        .additional_authenticated_data
        .as_deref()
        .unwrap_or_default();
    assert!(request.plaintext.len() <= PLAINTEXT_BYTES_MAX && aad.len() <= AAD_BYTES_MAX);
    let decrypted = xks_proxy::decrypt(material(), &name(), aad, &encrypt(aad, &request.plaintext));
    assert_eq!(
        decrypted.expect("a new ciphertext decrypts").expose(),
        &*request.plaintext
    );
}

fn check_decrypt(request: &DecryptRequest) {
    let aad = request
        .additional_authenticated_data
        .as_deref()
        .unwrap_or_default();
    let metadata = request.ciphertext_metadata.as_deref().unwrap_or_default();
    let (iv, tag) = (&request.initialization_vector, &request.authentication_tag);
    if let Ok(message) = ProxyCiphertext::from_parts(metadata, iv, &request.ciphertext, tag) {
        let decrypts = xks_proxy::decrypt(material(), &name(), aad, &message).is_ok();
        assert_eq!(decrypts, aad == AAD && message == encrypt(AAD, PLAINTEXT));
    }
}

fn material() -> &'static SymmetricMaterial {
    MATERIAL.as_symmetric().expect("symmetric material")
}

fn name() -> MaterialName {
    MaterialName {
        account: "123456789012".parse().expect("an account"),
        key_id: KeyId::uuid([1; 16]),
        material_id: MaterialId([3; 32]),
    }
}

fn encrypt(aad: &[u8], plaintext: &[u8]) -> ProxyCiphertext {
    xks_proxy::encrypt(material(), &name(), aad, plaintext, &mut FixedRng(1))
        .expect("the input is within the limits")
}

/// An Encrypt and a Decrypt request. Both are also valid GetKeyMetadata requests.
pub fn seeds() -> Vec<Seed> {
    let request_metadata = RequestMetadata {
        aws_principal_arn: Some("arn:aws:iam::123456789012:user/Alice".to_owned()),
        kms_key_arn: Some("arn:aws:kms:us-east-2:123456789012:key/1".to_owned()),
        kms_operation: "ReEncrypt".to_owned(),
        kms_request_id: "1".to_owned(),
        ..RequestMetadata::default()
    };
    let message = encrypt(AAD, PLAINTEXT);
    let decrypt = DecryptRequest {
        request_metadata: request_metadata.clone(),
        ciphertext: message.body.into(),
        ciphertext_metadata: Some(message.metadata.as_slice().into()),
        encryption_algorithm: AES_GCM.to_owned(),
        additional_authenticated_data: Some(AAD.into()),
        initialization_vector: message.iv.as_slice().into(),
        authentication_tag: message.tag.as_slice().into(),
    };
    let encrypt = EncryptRequest {
        request_metadata,
        plaintext: PLAINTEXT.into(),
        encryption_algorithm: AES_GCM.to_owned(),
        additional_authenticated_data: Some(AAD.into()),
        ciphertext_data_integrity_value_algorithm: Some(SHA_256.to_owned()),
    };
    vec![
        Seed::new("encrypt", json_response(&encrypt).into_body()),
        Seed::new("decrypt", json_response(&decrypt).into_body()),
    ]
}
