//! The mock node's `Kms` service. Its responses contain values that tests can recognize in the output.

use std::collections::BTreeMap;

use kms_proto::kms::v1::kms_server::Kms;
use kms_proto::kms::v1::{
    self as kms, DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, GenerateDataKeyRequest,
    GenerateDataKeyResponse, KeyListEntry, ListKeysRequest, ListKeysResponse,
};
use prost_types::Timestamp;
use tonic::{Request, Response, Status};

use crate::nodes::{Behaviour, Service};
use crate::plain::plain;

pub(crate) const ARN: &str = "arn:aws:kms:us-east-1:111122223333:key/1";

/// The value of every shared secret and private key in a response.
pub(crate) const SECRET: &[u8] = b"secret-canary";

/// A signature or MAC for which the mock succeeds but reports it as not valid. The real service never does
/// that.
pub(crate) const UNCONFIRMED: &[u8] = b"doubtful";

/// The value of every public key in a response: the Ed25519 key from RFC 8410, section 10.1.
pub(crate) const PUBLIC_KEY: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00\
    \x19\xbf\x44\x09\x69\x84\xcd\xfe\x85\x41\xba\xc1\x67\xdc\x3b\x96\
    \xc8\x50\x86\xaa\x30\xb6\xb6\xcb\x0c\x5c\x38\xad\x70\x31\x66\xe1";

/// [`PUBLIC_KEY`] as PEM.
pub(crate) const PUBLIC_KEY_PEM: &str = "-----BEGIN PUBLIC KEY-----\n\
    MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n\
    -----END PUBLIC KEY-----\n";

/// The number of items of each batch that a node with [`Behaviour::Throttle`] accepts.
pub(crate) const ADMITTED_ITEMS: usize = 700;

/// The mock's cipher, which is its own inverse.
fn scramble(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().map(|byte| byte ^ 0x5A).collect()
}

impl Service {
    /// Returns the error of the item at `index`. The context pair `fail` names an exception to fail with.
    fn item_error(&self, index: usize, context: &BTreeMap<String, String>) -> Option<String> {
        match self.0.behaviour {
            Behaviour::Throttle if index >= ADMITTED_ITEMS => Some("ThrottlingException".to_owned()),
            _ => context.get("fail").cloned(),
        }
    }
}

#[tonic::async_trait]
impl Kms for Service {
    async fn encrypt(&self, request: Request<EncryptRequest>) -> Result<Response<EncryptResponse>, Status> {
        let ciphertext_blob = scramble(&request.get_ref().plaintext);
        let key_id = ARN.to_owned();
        self.0
            .respond(
                "encrypt",
                &request,
                EncryptResponse {
                    ciphertext_blob,
                    key_id,
                    ..Default::default()
                },
            )
            .await
    }

    async fn decrypt(&self, request: Request<DecryptRequest>) -> Result<Response<DecryptResponse>, Status> {
        let plaintext = scramble(request.get_ref().ciphertext_blob());
        let key_id = ARN.to_owned();
        self.0
            .respond(
                "decrypt",
                &request,
                DecryptResponse {
                    plaintext,
                    key_id,
                    ..Default::default()
                },
            )
            .await
    }

    async fn generate_data_key(
        &self,
        request: Request<GenerateDataKeyRequest>,
    ) -> Result<Response<GenerateDataKeyResponse>, Status> {
        let response = GenerateDataKeyResponse {
            ciphertext_blob: b"wrapped".to_vec(),
            plaintext: b"data-key-canary".to_vec(),
            ..Default::default()
        };
        self.0.respond("generate_data_key", &request, response).await
    }

    async fn batch_encrypt(
        &self,
        request: Request<kms::BatchEncryptRequest>,
    ) -> Result<Response<kms::BatchEncryptResponse>, Status> {
        let items = request.get_ref().items.iter().enumerate();
        let results = items.map(|(index, item)| {
            let error_code = self.item_error(index, &item.encryption_context);
            kms::BatchEncryptResult {
                ciphertext_blob: error_code.is_none().then(|| scramble(&item.plaintext)),
                error_code,
                error_message: None,
            }
        });
        let response = kms::BatchEncryptResponse {
            results: results.collect(),
            key_id: Some(ARN.to_owned()),
        };
        self.0.respond("batch_encrypt", &request, response).await
    }

    async fn batch_decrypt(
        &self,
        request: Request<kms::BatchDecryptRequest>,
    ) -> Result<Response<kms::BatchDecryptResponse>, Status> {
        let items = request.get_ref().items.iter().enumerate();
        let results = items.map(|(index, item)| {
            let error_code = self.item_error(index, &item.encryption_context);
            kms::BatchDecryptResult {
                plaintext: error_code.is_none().then(|| scramble(&item.ciphertext_blob)),
                error_code,
                ..Default::default()
            }
        });
        let response = kms::BatchDecryptResponse {
            results: results.collect(),
        };
        self.0.respond("batch_decrypt", &request, response).await
    }

    async fn list_keys(
        &self,
        request: Request<ListKeysRequest>,
    ) -> Result<Response<ListKeysResponse>, Status> {
        let first = request.get_ref().marker.is_none();
        let key_id = if first { "key-1" } else { "key-2" }.to_owned();
        let response = ListKeysResponse {
            keys: vec![KeyListEntry {
                key_id,
                key_arn: ARN.to_owned(),
                details: None,
            }],
            next_marker: first.then(|| "more".to_owned()),
            truncated: first,
            ..Default::default()
        };
        self.0.respond("list_keys", &request, response).await
    }

    async fn verify(
        &self,
        request: Request<kms::VerifyRequest>,
    ) -> Result<Response<kms::VerifyResponse>, Status> {
        let response = kms::VerifyResponse {
            key_id: ARN.to_owned(),
            signature_valid: request.get_ref().signature != UNCONFIRMED,
            ..Default::default()
        };
        self.0.respond("verify", &request, response).await
    }

    async fn verify_mac(
        &self,
        request: Request<kms::VerifyMacRequest>,
    ) -> Result<Response<kms::VerifyMacResponse>, Status> {
        let response = kms::VerifyMacResponse {
            key_id: ARN.to_owned(),
            mac_valid: request.get_ref().mac != UNCONFIRMED,
            ..Default::default()
        };
        self.0.respond("verify_mac", &request, response).await
    }

    plain! {
        batch_generate_data_key: kms::BatchGenerateDataKeyRequest => kms::BatchGenerateDataKeyResponse {
            results: vec![kms::BatchGenerateDataKeyResult {
                ciphertext_blob: Some(b"old".to_vec()),
                plaintext: Some(SECRET.to_vec()),
                ..Default::default()
            }],
        },
        batch_re_encrypt: kms::BatchReEncryptRequest => kms::BatchReEncryptResponse {
            results: vec![kms::BatchReEncryptResult {
                ciphertext_blob: Some(b"wrapped".to_vec()),
                ..Default::default()
            }],
        },
        create_key: kms::CreateKeyRequest => kms::CreateKeyResponse,
        describe_key: kms::DescribeKeyRequest => kms::DescribeKeyResponse,
        enable_key: kms::EnableKeyRequest => kms::EnableKeyResponse,
        disable_key: kms::DisableKeyRequest => kms::DisableKeyResponse,
        update_key_description: kms::UpdateKeyDescriptionRequest => kms::UpdateKeyDescriptionResponse,
        schedule_key_deletion: kms::ScheduleKeyDeletionRequest => kms::ScheduleKeyDeletionResponse,
        cancel_key_deletion: kms::CancelKeyDeletionRequest => kms::CancelKeyDeletionResponse,
        create_custom_key_store: kms::CreateCustomKeyStoreRequest => kms::CreateCustomKeyStoreResponse,
        describe_custom_key_stores:
            kms::DescribeCustomKeyStoresRequest => kms::DescribeCustomKeyStoresResponse,
        update_custom_key_store: kms::UpdateCustomKeyStoreRequest => kms::UpdateCustomKeyStoreResponse,
        delete_custom_key_store: kms::DeleteCustomKeyStoreRequest => kms::DeleteCustomKeyStoreResponse,
        connect_custom_key_store: kms::ConnectCustomKeyStoreRequest => kms::ConnectCustomKeyStoreResponse,
        disconnect_custom_key_store:
            kms::DisconnectCustomKeyStoreRequest => kms::DisconnectCustomKeyStoreResponse,
        re_encrypt: kms::ReEncryptRequest => kms::ReEncryptResponse {
            ciphertext_blob: b"re-encrypted".to_vec(),
            key_id: ARN.to_owned(),
        },
        generate_data_key_without_plaintext:
            kms::GenerateDataKeyWithoutPlaintextRequest => kms::GenerateDataKeyWithoutPlaintextResponse,
        generate_data_key_pair: kms::GenerateDataKeyPairRequest => kms::GenerateDataKeyPairResponse {
            private_key_ciphertext_blob: b"wrapped".to_vec(),
            private_key_plaintext: SECRET.to_vec(),
            public_key: PUBLIC_KEY.to_vec(),
            key_id: ARN.to_owned(),
            key_pair_spec: "ECC_NIST_P256".to_owned(),
        },
        generate_data_key_pair_without_plaintext: kms::GenerateDataKeyPairWithoutPlaintextRequest
            => kms::GenerateDataKeyPairWithoutPlaintextResponse {
            private_key_ciphertext_blob: b"wrapped".to_vec(),
            public_key: PUBLIC_KEY.to_vec(),
            key_id: ARN.to_owned(),
        },
        sign: kms::SignRequest => kms::SignResponse { key_id: ARN.to_owned(), signature: b"signature".to_vec() },
        generate_mac: kms::GenerateMacRequest => kms::GenerateMacResponse {
            mac: b"mac".to_vec(),
            key_id: ARN.to_owned(),
        },
        derive_shared_secret: kms::DeriveSharedSecretRequest => kms::DeriveSharedSecretResponse {
            key_id: ARN.to_owned(),
            shared_secret: SECRET.to_vec(),
        },
        encapsulate: kms::EncapsulateRequest => kms::EncapsulateResponse {
            key_id: ARN.to_owned(),
            shared_secret: SECRET.to_vec(),
            shared_secret_ciphertext_blob: b"encapsulated".to_vec(),
        },
        decapsulate: kms::DecapsulateRequest => kms::DecapsulateResponse {
            key_id: ARN.to_owned(),
            shared_secret: SECRET.to_vec(),
        },
        get_public_key: kms::GetPublicKeyRequest => kms::GetPublicKeyResponse {
            key_id: ARN.to_owned(),
            public_key: PUBLIC_KEY.to_vec(),
            signing_algorithms: vec!["ED25519_SHA_512".to_owned()],
        },
        get_key_last_usage: kms::GetKeyLastUsageRequest => kms::GetKeyLastUsageResponse {
            key_id: ARN.to_owned(),
            key_last_usage: Some(kms::KeyLastUsageData {
                operation: Some("Sign".to_owned()),
                timestamp: Some(Timestamp { seconds: 1_764_000_000, nanos: 0 }),
                ..Default::default()
            }),
        },
        get_parameters_for_import: kms::GetParametersForImportRequest => kms::GetParametersForImportResponse {
            key_id: ARN.to_owned(),
            import_token: b"token".to_vec(),
            public_key: PUBLIC_KEY.to_vec(),
        },
        import_key_material: kms::ImportKeyMaterialRequest => kms::ImportKeyMaterialResponse {
            key_id: ARN.to_owned(),
            key_material_id: Some("ab".repeat(32)),
        },
        delete_imported_key_material:
            kms::DeleteImportedKeyMaterialRequest => kms::DeleteImportedKeyMaterialResponse {
            key_id: ARN.to_owned(),
            key_material_id: Some("ab".repeat(32)),
        },
        generate_random: kms::GenerateRandomRequest => kms::GenerateRandomResponse,
        get_key_policy: kms::GetKeyPolicyRequest => kms::GetKeyPolicyResponse {
            policy: "{}".to_owned(),
            policy_name: "default".to_owned(),
        },
        put_key_policy: kms::PutKeyPolicyRequest => kms::PutKeyPolicyResponse,
        list_key_policies: kms::ListKeyPoliciesRequest => kms::ListKeyPoliciesResponse,
        create_grant: kms::CreateGrantRequest => kms::CreateGrantResponse,
        list_grants: kms::ListGrantsRequest => kms::ListGrantsResponse,
        list_retirable_grants: kms::ListRetirableGrantsRequest => kms::ListGrantsResponse,
        retire_grant: kms::RetireGrantRequest => kms::RetireGrantResponse,
        revoke_grant: kms::RevokeGrantRequest => kms::RevokeGrantResponse,
        create_alias: kms::CreateAliasRequest => kms::CreateAliasResponse,
        update_alias: kms::UpdateAliasRequest => kms::UpdateAliasResponse,
        delete_alias: kms::DeleteAliasRequest => kms::DeleteAliasResponse,
        list_aliases: kms::ListAliasesRequest => kms::ListAliasesResponse,
        tag_resource: kms::TagResourceRequest => kms::TagResourceResponse,
        untag_resource: kms::UntagResourceRequest => kms::UntagResourceResponse,
        list_resource_tags: kms::ListResourceTagsRequest => kms::ListResourceTagsResponse,
        enable_key_rotation: kms::EnableKeyRotationRequest => kms::EnableKeyRotationResponse,
        disable_key_rotation: kms::DisableKeyRotationRequest => kms::DisableKeyRotationResponse,
        get_key_rotation_status: kms::GetKeyRotationStatusRequest => kms::GetKeyRotationStatusResponse,
        rotate_key_on_demand: kms::RotateKeyOnDemandRequest => kms::RotateKeyOnDemandResponse,
        list_key_rotations: kms::ListKeyRotationsRequest => kms::ListKeyRotationsResponse,
        replicate_key: kms::ReplicateKeyRequest => kms::ReplicateKeyResponse,
        update_primary_region: kms::UpdatePrimaryRegionRequest => kms::UpdatePrimaryRegionResponse,
    }
}
