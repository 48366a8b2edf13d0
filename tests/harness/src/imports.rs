//! Imports key material as a client does: gets the parameters, wraps the material with an independent
//! implementation, and calls ImportKeyMaterial.

use crate::calls::CALL;
use crate::client::Kms;
use crate::crypto_calls::retry_slow_rsa;
use crate::interop::Peer;
use crate::ledger::within;
use anyhow::Context;
use aws_lc_rs::rsa::{OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, PublicEncryptingKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_proto::kms::v1::*;
use serde_json::{Value, json};
use tonic::Status;

pub const WRAPPING_ALGORITHMS: [&str; 4] = [
    "RSAES_OAEP_SHA_1",
    "RSAES_OAEP_SHA_256",
    "RSA_AES_KEY_WRAP_SHA_1",
    "RSA_AES_KEY_WRAP_SHA_256",
];
/// A wrapping algorithm that supports material of every spec and length.
pub const USUAL_ALGORITHM: &str = "RSA_AES_KEY_WRAP_SHA_256";
/// The wrapping key that is fastest to generate.
pub const USUAL_WRAPPING_KEY: &str = "RSA_2048";
pub const NEW: &str = "NEW_KEY_MATERIAL";
pub const EXISTING: &str = "EXISTING_KEY_MATERIAL";
pub const NEVER_EXPIRES: &str = "KEY_MATERIAL_DOES_NOT_EXPIRE";

/// A GetParametersForImport response, with its wrapping algorithm.
pub struct Parameters {
    pub key_id: String,
    pub token: Vec<u8>,
    pub public_key: Vec<u8>,
    pub algorithm: String,
}

pub async fn get_parameters(
    kms: &mut Kms,
    key_id: &str,
    algorithm: &str,
    wrapping_key: &str,
) -> Result<Parameters, Status> {
    let request = GetParametersForImportRequest {
        key_id: key_id.to_owned(),
        wrapping_algorithm: algorithm.to_owned(),
        wrapping_key_spec: wrapping_key.to_owned(),
    };
    let pending = retry_slow_rsa(async || kms.get_parameters_for_import(within(request.clone(), CALL)).await);
    let response = pending.await?.into_inner();
    Ok(Parameters {
        key_id: key_id.to_owned(),
        token: response.import_token,
        public_key: response.public_key,
        algorithm: algorithm.to_owned(),
    })
}

pub async fn usual_parameters(kms: &mut Kms, key_id: &str) -> anyhow::Result<Parameters> {
    get_parameters(kms, key_id, USUAL_ALGORITHM, USUAL_WRAPPING_KEY)
        .await
        .context("GetParametersForImport")
}

impl Parameters {
    /// Wraps `material` and builds a request that imports it without expiry.
    pub async fn request(
        &self,
        peer: &mut Peer,
        material: &[u8],
    ) -> anyhow::Result<ImportKeyMaterialRequest> {
        let wrapped = peer.wrap(&self.public_key, &self.algorithm, material).await?;
        Ok(self.request_of(wrapped))
    }

    /// Builds a request that imports material that is already wrapped.
    pub fn request_of(&self, wrapped: Vec<u8>) -> ImportKeyMaterialRequest {
        ImportKeyMaterialRequest {
            key_id: self.key_id.clone(),
            import_token: self.token.clone(),
            encrypted_key_material: wrapped,
            expiration_model: Some(NEVER_EXPIRES.to_owned()),
            ..Default::default()
        }
    }
}

pub async fn import(
    kms: &mut Kms,
    request: ImportKeyMaterialRequest,
) -> Result<ImportKeyMaterialResponse, Status> {
    let response = kms.import_key_material(within(request, CALL)).await?;
    Ok(response.into_inner())
}

/// Gets new parameters and builds a request that imports `material`.
pub async fn import_request(
    kms: &mut Kms,
    peer: &mut Peer,
    key_id: &str,
    material: &[u8],
) -> anyhow::Result<ImportKeyMaterialRequest> {
    let parameters = usual_parameters(kms, key_id).await?;
    parameters.request(peer, material).await
}

/// Imports material without expiry, and returns its id.
pub async fn import_material(
    kms: &mut Kms,
    peer: &mut Peer,
    key_id: &str,
    material: &[u8],
) -> anyhow::Result<Option<String>> {
    let request = import_request(kms, peer, key_id, material).await?;
    Ok(import(kms, request).await?.key_material_id)
}

/// As [`import_material`], with an import type.
pub async fn import_as(
    kms: &mut Kms,
    peer: &mut Peer,
    key_id: &str,
    material: &[u8],
    import_type: &str,
) -> anyhow::Result<Result<ImportKeyMaterialResponse, Status>> {
    let request = ImportKeyMaterialRequest {
        import_type: Some(import_type.to_owned()),
        ..import_request(kms, peer, key_id, material).await?
    };
    Ok(import(kms, request).await)
}

/// Deletes the given material, or the current one if `material_id` is `None`.
pub async fn delete_material(
    kms: &mut Kms,
    key_id: &str,
    material_id: Option<&str>,
) -> Result<DeleteImportedKeyMaterialResponse, Status> {
    let request = DeleteImportedKeyMaterialRequest {
        key_id: key_id.to_owned(),
        key_material_id: material_id.map(str::to_owned),
    };
    let response = kms.delete_imported_key_material(within(request, CALL)).await?;
    Ok(response.into_inner())
}

/// Lists all materials of a key, oldest first.
pub async fn materials(kms: &mut Kms, key_id: &str) -> Result<Vec<RotationsListEntry>, Status> {
    let request = ListKeyRotationsRequest {
        key_id: key_id.to_owned(),
        include_key_material: Some("ALL_KEY_MATERIAL".to_owned()),
        ..Default::default()
    };
    let response = kms.list_key_rotations(within(request, CALL)).await?;
    Ok(response.into_inner().rotations)
}

pub async fn rotate_now(kms: &mut Kms, key_id: &str) -> Result<(), Status> {
    let request = RotateKeyOnDemandRequest {
        key_id: key_id.to_owned(),
    };
    kms.rotate_key_on_demand(within(request, CALL)).await.map(drop)
}

/// Creates a key without material, and the request that imports `material` into it.
pub async fn prepare_import(mut kms: Kms, material: &[u8]) -> anyhow::Result<ImportKeyMaterialRequest> {
    let request = CreateKeyRequest {
        origin: Some("EXTERNAL".to_owned()),
        ..Default::default()
    };
    let key = kms
        .create_key(within(request, CALL))
        .await?
        .into_inner()
        .key_metadata
        .context("no metadata")?;
    import_request_for(&mut kms, &key.key_id, material).await
}

/// Returns the request that imports symmetric material into an existing key. It needs no other program.
///
/// # Errors
/// If a call fails, or the material cannot be wrapped.
pub async fn import_request_for(
    kms: &mut Kms,
    key_id: &str,
    material: &[u8],
) -> anyhow::Result<ImportKeyMaterialRequest> {
    let parameters = get_parameters(kms, key_id, "RSAES_OAEP_SHA_256", USUAL_WRAPPING_KEY).await?;
    Ok(parameters.request_of(wrap_directly(&parameters.public_key, material)?))
}

/// Imports symmetric material without expiry through the AWS API. `call` sends an operation and its request.
///
/// # Errors
/// If a call fails, or the material cannot be wrapped.
pub async fn import_over_http(
    call: impl AsyncFn(&str, Value) -> anyhow::Result<Value>,
    key_id: &str,
    material: &[u8],
) -> anyhow::Result<Value> {
    let request = json!({
        "KeyId": key_id,
        "WrappingAlgorithm": "RSAES_OAEP_SHA_256",
        "WrappingKeySpec": USUAL_WRAPPING_KEY,
    });
    let parameters = call("GetParametersForImport", request).await?;
    let public_key = STANDARD.decode(parameters["PublicKey"].as_str().context("no public key")?)?;

    let request = json!({
        "KeyId": key_id,
        "ImportToken": parameters["ImportToken"],
        "EncryptedKeyMaterial": STANDARD.encode(wrap_directly(&public_key, material)?),
        "ExpirationModel": NEVER_EXPIRES,
    });
    call("ImportKeyMaterial", request).await
}

/// Wraps material with RSAES_OAEP_SHA_256.
fn wrap_directly(public_key: &[u8], material: &[u8]) -> anyhow::Result<Vec<u8>> {
    let public = OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(public_key)?)?;
    let mut wrapped = vec![0; public.ciphertext_size()];
    public.encrypt(&OAEP_SHA256_MGF1SHA256, material, &mut wrapped, None)?;
    Ok(wrapped)
}
